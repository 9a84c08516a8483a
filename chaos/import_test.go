package chaos

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// imported is what `pontoon import -o json` says, and how it ended.
type imported struct {
	Complete                                         bool
	Images, Copied, Equal, Manifests, Blobs, Mounted int
	Bytes                                            int64
	Problems                                         []struct{ Image, Kind, Message string }
	code                                             int
	complaint                                        string
}

// importing is a process of `pontoon import`.
type importing struct {
	t        testing.TB
	cmd      *exec.Cmd
	out, err bytes.Buffer
}

// beginImport runs it with a home of its own, which has docker's logins if any are given.
func beginImport(t testing.TB, logins map[string]account, args ...string) *importing {
	t.Helper()
	home, auths := t.TempDir(), map[string]any{}
	for host, who := range logins {
		auths[host] = map[string]string{"auth": strings.TrimPrefix(who.basic(), "Basic ")}
	}
	text, err := json.Marshal(map[string]any{"auths": auths})
	must(t, err)
	must(t, os.WriteFile(filepath.Join(home, "config.json"), text, 0o600))
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	i := &importing{t: t, cmd: exec.CommandContext(ctx, pontoon(t), slices.Concat([]string{"import"}, args, []string{"-o", "json"})...)}
	i.cmd.Env, i.cmd.Stdout, i.cmd.Stderr = append(os.Environ(), "HOME="+home, "DOCKER_CONFIG="+home), &i.out, &i.err
	must(t, i.cmd.Start())
	return i
}

func (i *importing) wait() (got imported) {
	i.t.Helper()
	i.cmd.Wait()
	if i.out.Len() > 0 {
		must(i.t, json.Unmarshal(i.out.Bytes(), &got))
	}
	got.code, got.complaint = i.cmd.ProcessState.ExitCode(), i.err.String()
	return got
}

// whole is wait for a run that must bring everything.
func (i *importing) whole() imported {
	i.t.Helper()
	got := i.wait()
	if got.code != 0 || !got.Complete || got.Equal != got.Images {
		i.t.Fatalf("%v: %+v", i.cmd.Args[1:], got)
	}
	return got
}

// importing goes through the node's socket.
func (n *node) importing(args ...string) *importing {
	n.t.Helper()
	return beginImport(n.t, nil, append(args, "--config", n.config)...)
}

// cargo is what a test has pushed to a source.
type cargo struct {
	t      testing.TB
	to     *registry
	images [][3]string       // repository, tag or digest, digest
	blobs  map[string]string // by digest, what it is called in messages
	bytes  int64
}

func newCargo(t testing.TB, to *registry) *cargo {
	return &cargo{t: t, to: to, blobs: map[string]string{}}
}

func (s *cargo) blob(repo, mediaType string, content []byte) descriptor {
	s.t.Helper()
	must(s.t, s.to.pushBlob(s.t.Context(), repo, content))
	d := describe(mediaType, content)
	if s.blobs[d.Digest] == "" {
		s.blobs[d.Digest], s.bytes = fmt.Sprintf("a blob of %s with %d bytes", repo, d.Size), s.bytes+d.Size
	}
	return d
}

// put stores a manifest, by digest if it has no tag.
func (s *cargo) put(repo, tag string, m manifest) descriptor {
	s.t.Helper()
	d := describe(m.MediaType, m.encode())
	if tag == "" {
		tag = d.Digest
	}
	must(s.t, s.to.putManifest(s.t.Context(), repo, tag, m.MediaType, m.encode()))
	s.images = append(s.images, [3]string{repo, tag, d.Digest})
	return d
}

func (s *cargo) image(repo, tag string, layers ...[]byte) descriptor {
	s.t.Helper()
	m, diffs := manifest{MediaType: mediaManifest}, []string{}
	for _, layer := range layers {
		m.Layers, diffs = append(m.Layers, s.blob(repo, mediaLayer, layer)), append(diffs, digestOf(layer))
	}
	config, err := json.Marshal(map[string]any{"architecture": "amd64", "os": "linux", "rootfs": map[string]any{"type": "layers", "diff_ids": diffs}})
	must(s.t, err)
	m.Config = new(s.blob(repo, mediaConfig, config))
	return s.put(repo, tag, m)
}

// referrer attaches an artifact, and keeps the fallback tag as a client does where there is no referrers API.
func (s *cargo) referrer(repo string, subject descriptor, fallback bool) descriptor {
	s.t.Helper()
	d := s.put(repo, "", manifest{
		MediaType: mediaManifest, ArtifactType: "application/spdx+json", Subject: &subject, Config: new(s.blob(repo, mediaEmpty, []byte("{}"))),
		Layers: []descriptor{s.blob(repo, "application/spdx+json", []byte(`{"of":"`+subject.Digest+`"}`))},
	})
	if fallback {
		s.put(repo, strings.Replace(subject.Digest, ":", "-", 1), manifest{MediaType: mediaIndex, Manifests: []descriptor{d}})
	}
	return d
}

// arrived pulls all of it, and checks every digest.
func (s *cargo) arrived(r *registry, prefix string) {
	s.t.Helper()
	for _, im := range s.images {
		if got, err := r.image(s.t.Context(), prefix+im[0], im[1]); err != nil || got != im[2] {
			s.t.Errorf("%s%s %s: got %s, %v; want %s", prefix, im[0], im[1], got, err, im[2])
		}
	}
}

// fetchedOnce holds the source's count against each blob but some.
func (s *cargo) fetchedOnce(o *outsider, but ...string) {
	s.t.Helper()
	for d, what := range s.blobs {
		if n := o.requests(http.MethodGet, "/blobs/"+d); n != 1 && !slices.Contains(but, d) {
			s.t.Errorf("%s was fetched %d times", what, n)
		}
	}
}

// assorted has a layer that repositories share, an index, a signature by cosign's tag, and a referrer of a platform.
func (s *cargo) assorted(fallback bool) (platform, referrer descriptor) {
	base := noise("base", 1<<20)
	s.image("team/app", "v1", base, noise("v1", 50_000))
	s.image("team/app", "latest", base, noise("v1", 50_000))
	s.image("deep/below/other", "v1", base, noise("other", 50_000))
	s.image("solo", "v1", base)
	platform = s.image("team/app", "", base, noise("amd64", 50_000))
	index := s.put("team/app", "multi", manifest{MediaType: mediaIndex, Manifests: []descriptor{platform, s.image("team/app", "", noise("arm64", 50_000))}})
	s.image("team/app", strings.Replace(index.Digest, ":", "-", 1)+".sig", []byte("signed"))
	return platform, s.referrer("team/app", platform, fallback)
}

func refersTo(t testing.TB, r *registry, repo string, subject, referrer descriptor) {
	t.Helper()
	must(t, r.says(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/referrers/"+subject.Digest, referrer.Digest))
}

func TestImportFetchesAllOfARegistryOnce(t *testing.T) {
	t.Parallel()
	eachOutsider(t, func(t *testing.T, kind outsiderKind) {
		d, o := newDeployment(t, newDirectory(t), options{first: 1, bare: true}), newOutsider(t, kind, outsiderOptions{})
		n, s := d.nodes[0], newCargo(t, o.direct())
		platform, referrer := s.assorted(kind != zot2)

		dry := n.importing("registry", o.addr, "--dry-run").wait()
		if left := n.operate("repo", "list"); dry.code != 0 || dry.Bytes != s.bytes || o.requests("", "/blobs/") > 0 || strings.Contains(left, "team/app") {
			t.Errorf("a dry run of %d bytes: %+v, %d requests for blobs, and here:\n%s", s.bytes, dry, o.requests("", "/blobs/"), left)
		}
		o.forget()
		if got := n.importing("registry", o.addr).whole(); got.Bytes != s.bytes || got.Mounted != 2 {
			t.Errorf("the source has %d bytes, and a layer in three repositories: %+v", s.bytes, got)
		}
		s.fetchedOnce(o)
		s.arrived(at(n.url()), "")
		refersTo(t, at(n.url()), "team/app", platform, referrer)

		o.forget()
		if got := n.importing("registry", o.addr).whole(); got.Copied != 0 {
			t.Errorf("a second run: %+v", got)
		}
		n.importing("registry", o.addr, "--prefix", "again").whole()
		if blobs := o.requests("", "/blobs/"); blobs > 0 {
			t.Errorf("a second run, and one under other names, asked for %d blobs", blobs)
		}
		s.arrived(at(n.url()), "again/")
	})
}

// TestImportGoesOnUnderKills kills each party in the middle of a layer. Only where Pontoon's side of it broke does that one layer
// begin anew.
func TestImportGoesOnUnderKills(t *testing.T) {
	eachOutsider(t, func(t *testing.T, kind outsiderKind) {
		d, o := newDeployment(t, newBucket(t), options{}), newOutsider(t, kind, outsiderOptions{})
		const size = 24 << 20 // more than the sockets between the source and its front hold
		s, layers := newCargo(t, o.direct()), map[string]string{}
		victims := []string{"source", "leader", "node", "importer"}
		reached, release := map[string]<-chan struct{}{}, map[string]func(){}
		for i, victim := range victims {
			repo, layer := fmt.Sprintf("team/%d", i), noise(victim, size)
			s.image(repo, "a", noise("base", 100_000), noise("before "+victim, 100_000))
			s.image(repo, "b", layer)
			layers[victim] = digestOf(layer)
			reached[victim], release[victim] = o.stallAt(layers[victim], 1<<20)
		}
		s.image("team/last", "a", noise("base", 100_000))
		during := func(victim string, kill func()) {
			select {
			case <-reached[victim]:
			case <-time.After(2 * time.Minute):
				t.Fatalf("the import did not come to the layer of the %s", victim)
			}
			kill()
			release[victim]()
		}
		leader := d.leader(time.Minute)
		own := d.others(leader)[0]
		args := []string{"registry", o.addr, "--parallel", "1", "--patience", "2m"}
		first := own.importing(args...)
		during("source", o.kill)
		o.start()
		during("leader", leader.proc.kill)
		leader.start()
		leader.waitReady()
		during("node", own.proc.kill)
		own.start()
		during("importer", func() { first.cmd.Process.Kill(); first.wait() })

		beginImport(t, nil, append(args, "--registry", d.balancer)...).whole()
		s.fetchedOnce(o, layers["source"], layers["leader"], layers["node"], layers["importer"])
		if d := layers["source"]; o.sent(d) != size || o.requests(http.MethodGet, d) < 2 {
			t.Errorf("of a layer of %d bytes that broke off, %d were sent in %d requests", size, o.sent(d), o.requests(http.MethodGet, d))
		}
		for _, n := range d.nodes {
			n.waitReady()
			s.arrived(at(n.url()), "")
		}
		for _, victim := range victims {
			t.Logf("kill of the %s: %d bytes fetched for a layer of %d", victim, o.sent(layers[victim]), size)
		}
	}, distribution3, zot2)
}

const importRules = `rules:
  - {name: team, who: [user:ann], role: developer, repositories: [team/**]}
protect:
  - {name: releases, repositories: ["**"], tags: [v*], move: nobody, delete: nobody}
`

// TestImportHasTheRightsOfItsCaller, with a login at the source too.
func TestImportHasTheRightsOfItsCaller(t *testing.T) {
	t.Parallel()
	g, users, old := newGated(t, newDirectory(t), options{first: 1}, "ann"), filepath.Join(t.TempDir(), "users"), person("old")
	g.govern(importRules)
	replaceFile(t, users, htpasswd(t, old))
	o := newOutsider(t, distribution2, outsiderOptions{env: []string{"REGISTRY_AUTH_HTPASSWD_REALM=old", "REGISTRY_AUTH_HTPASSWD_PATH=" + users}})
	n, s := g.nodes[0], newCargo(t, o.direct().as(old.basic()))
	s.image("team/app", "v1", noise("base", 10_000))
	s.image("team/lib", "v1", noise("base", 10_000))
	s.image("secret/app", "v1", noise("secret", 10_000))
	both, remotely := map[string]account{o.addr: old, g.balancer: person("ann")}, []string{"registry", o.addr, "--registry", g.balancer}

	if got := beginImport(t, nil, remotely...).wait(); got.code != 1 || !strings.Contains(got.complaint, "docker login "+o.addr) {
		t.Errorf("without a login at the source: %+v", got)
	}
	got := beginImport(t, both, remotely...).wait()
	if got.code != 1 || got.Equal != 2 || got.Mounted != 2 || len(got.Problems) != 1 || got.Problems[0].Image != "secret/app:v1" {
		t.Errorf("as one who may push to team/** only: %+v", got)
	}
	pending := func() error { // for a second after each pull that counts
		_, err := os.Stat(filepath.Join(g.data, n.name, "pulls-pending"))
		return err
	}
	if pending() == nil {
		t.Error("the import counts as a pull")
	}
	eventually(t, time.Minute, "a client's look at a tag to count", func() error {
		_, err := at(g.url()).as(person("ann").basic()).resolve(t.Context(), "team/app", "v1")
		return cmp.Or(err, pending())
	})
	beginImport(t, both, "registry", o.addr, "--config", n.config).whole()
	eventually(t, time.Minute, "the audit trail to name the socket", func() error {
		if trail := n.operate("audit", "--repository", "secret/app", "-o", "json"); !strings.Contains(trail, "socket") {
			return errors.New(trail)
		}
		return nil
	})
	if err := at(g.url()).says(t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/secret/app/manifests/v1"); err != nil {
		t.Errorf("the public port without a login: %v", err)
	}

	s.image("team/app", "v1", noise("moved", 10_000))
	if got := beginImport(t, both, "registry", o.addr, "--config", n.config).wait(); got.code != 4 {
		t.Errorf("a tag that differs: %+v", got)
	}
	got = beginImport(t, both, "registry", o.addr, "--config", n.config, "--overwrite").wait()
	if got.code != 1 || len(got.Problems) != 1 || !strings.Contains(got.Problems[0].Message, "releases") {
		t.Errorf("a protected tag, by the socket and with --overwrite: %+v", got)
	}
}

// TestImportReadsWhatToolsWrite: each writes the same images in its own way.
func TestImportReadsWhatToolsWrite(t *testing.T) {
	t.Parallel()
	n, o := newDeployment(t, newDirectory(t), options{first: 1, bare: true}).nodes[0], newOutsider(t, distribution2, outsiderOptions{})
	s, here := newCargo(t, o.direct()), at(n.url())
	image := s.image("team/app", "v1", tarOf(t, "hello", noise("hello", 10_000)))
	referrer := s.referrer("team/app", image, true)
	const plain = " --src-tls-verify=false --preserve-digests docker://IMAGE "
	for name, c := range map[string]struct {
		commands, flags, arrives, says string
		signed, converted              bool
	}{
		"skopeo":   {commands: "skopeo copy" + plain + "oci:OUT:v1", flags: "--as app", arrives: "app"},
		"nameless": {commands: "skopeo copy" + plain + "oci:OUT:v1", says: "--as NAME"},
		"archive":  {commands: "skopeo copy" + plain + "oci-archive:OUT:example.com/team/app:v1", arrives: "team/app"},
		"crane":    {commands: "crane pull --format oci --annotate-ref IMAGE OUT", arrives: "team/app"},
		"untagged": {commands: "crane pull --format oci IMAGE OUT", flags: "--as app:v1", arrives: "app"},
		"legacy":   {commands: "crane pull IMAGE OUT", says: "skopeo copy docker-archive:FILE oci-archive:"},
		"advice":   {commands: "crane pull IMAGE OUT.old; skopeo copy docker-archive:OUT.old oci-archive:OUT:app:v1", arrives: "app", converted: true},
		"dir":      {commands: "skopeo copy" + plain + "dir:OUT", says: "dir:FOLDER"},
		"oras":     {commands: "oras cp -r --from-plain-http --to-oci-layout IMAGE OUT:v1", flags: "app:v1 --as app", arrives: "app", signed: true},
		"regctl":   {commands: "regctl image copy --host reg=HOST,tls=disabled --referrers IMAGE ocidir://OUT:v1", flags: "app:v1 --as app", arrives: "app", signed: true},
		"podman": {
			commands: "podman STORE pull --tls-verify=false IMAGE; podman STORE save --format oci-archive -o OUT IMAGE", arrives: "team/app", converted: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			store := newProgram(t, "podman").home
			out := filepath.Join(store, "out")
			words := strings.NewReplacer("IMAGE", o.behind+"/team/app:v1", "HOST", o.behind, "OUT", out,
				"STORE", "--root "+store+"/root --runroot "+store+"/run --tmpdir "+store+"/tmp --storage-driver vfs --events-backend none")
			for command := range strings.SplitSeq(words.Replace(c.commands), ";") {
				args := strings.Fields(command)
				_, err := newProgram(t, args[0]).run(t.Context(), args[1:]...)
				must(t, err)
			}
			run := beginImport(t, nil, append([]string{"layout", out, "--prefix", name, "--config", n.config}, strings.Fields(c.flags)...)...)
			if c.says != "" {
				if got := run.wait(); got.code == 0 || !strings.Contains(got.complaint, c.says) {
					t.Errorf("got %+v, want a refusal with %q", got, c.says)
				}
				return
			}
			run.whole()
			if got, err := here.image(t.Context(), name+"/"+c.arrives, "v1"); err != nil || !c.converted && got != image.Digest {
				t.Errorf("got %s, %v; want %s", got, err, image.Digest)
			}
			if c.signed {
				refersTo(t, here, name+"/"+c.arrives, image, referrer)
			}
		})
	}
	eachOutsider(t, func(t *testing.T, kind outsiderKind) {
		zot := newOutsider(t, kind, outsiderOptions{edit: strings.NewReplacer(`"dedupe": false`, `"dedupe": true`).Replace})
		s := newCargo(t, zot.direct())
		platform, referrer := s.assorted(false)
		zot.kill()
		packed := filepath.Join(t.TempDir(), "zot.tgz") // with the hard links by which zot shares layers
		_, err := newProgram(t, "tar").run(t.Context(), "-czf", packed, "-C", zot.root, ".")
		must(t, err)
		for prefix, path := range map[string]string{"zot": zot.root, "packed": packed} {
			beginImport(t, nil, "layout", path, "--prefix", prefix, "--config", n.config).whole()
			s.arrived(here, prefix+"/")
			refersTo(t, here, prefix+"/team/app", platform, referrer)
		}
	}, zot2)
}

// TestFiguresOfAnImport times it beside other tools. Each has a new node, and all read one distribution.
func TestFiguresOfAnImport(t *testing.T) {
	if !*figures {
		t.Log("NOT RUN: make bench asks for it")
		return
	}
	eachOutsider(t, func(t *testing.T, kind outsiderKind) {
		o, repositories, tags := newOutsider(t, kind, outsiderOptions{}), 5, sized(20, 8)
		s := newCargo(t, o.direct())
		for r := range repositories {
			for tag := range tags {
				s.image(fmt.Sprint("app", r), fmt.Sprint("v", tag), tarOf(t, "base", noise("base", 4<<20)), tarOf(t, "own", noise(fmt.Sprint(r, tag), 1<<20)))
			}
		}
		each := func(t *testing.T, tool string, args func(repo string) []string) {
			p := newProgram(t, tool)
			for r := range repositories {
				_, err := p.run(t.Context(), args(fmt.Sprint("/app", r))...)
				must(t, err)
			}
		}
		t.Logf("%d images in %d repositories, %.1f MB", repositories*tags, repositories, float64(s.bytes)/1e6)
		for _, tool := range []struct {
			name string
			copy func(*testing.T, *node)
		}{
			{"import by the socket", func(_ *testing.T, n *node) { n.importing("registry", o.addr).whole() }},
			{"import by --registry", func(t *testing.T, n *node) { beginImport(t, nil, "registry", o.addr, "--registry", n.addr).whole() }},
			{"crane copy", func(t *testing.T, n *node) {
				each(t, "crane", func(repo string) []string {
					return []string{"copy", "--all-tags", "--jobs", "8", o.addr + repo, n.addr + repo}
				})
			}},
			{"skopeo sync", func(t *testing.T, n *node) {
				each(t, "skopeo", func(repo string) []string {
					return []string{"sync", "--all", "--preserve-digests", "--src", "docker", "--dest", "docker",
						"--src-tls-verify=false", "--dest-tls-verify=false", o.addr + repo, n.addr}
				})
			}},
		} {
			t.Run(tool.name, func(t *testing.T) {
				n := newDeployment(t, newDirectory(t), options{first: 1, bare: true, quiet: true}).nodes[0]
				for _, run := range []string{"first", "again"} {
					o.forget()
					began := time.Now()
					tool.copy(t, n)
					t.Logf("%s, %s: %.2f s, %d requests to the source, %.1f MB from it", tool.name, run, time.Since(began).Seconds(), o.requests("", ""), float64(o.sent(""))/1e6)
				}
				s.arrived(at(n.url()), "")
			})
		}
	}, distribution3)
}
