package replication

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// pushReferrer attaches an artifact. With fallback, it also writes the fallback tag, as clients do without the referrers
// API.
func pushReferrer(s *peerregistry.Source, repo string, subject harness.Descriptor, fallback bool) harness.Descriptor {
	s.T.Helper()
	d := s.PutManifest(repo, "", harness.Manifest{
		MediaType: harness.MediaManifest, ArtifactType: "application/spdx+json", Subject: &subject, Config: new(s.PushBlob(repo, harness.MediaEmpty, []byte("{}"))),
		Layers: []harness.Descriptor{s.PushBlob(repo, "application/spdx+json", []byte(`{"of":"`+subject.Digest+`"}`))},
	})
	if fallback {
		s.PutManifest(repo, strings.Replace(subject.Digest, ":", "-", 1), harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{d}})
	}
	return d
}

// expectFetchedOnce verifies that the source served each blob once, except for the listed digests.
func expectFetchedOnce(s *peerregistry.Source, o *peerregistry.Registry, but ...string) {
	s.T.Helper()
	for d, what := range s.Blobs {
		if n := o.Requests(http.MethodGet, "/blobs/"+d); n != 1 && !slices.Contains(but, d) {
			s.T.Errorf("%s was fetched %d times", what, n)
		}
	}
}

// pushAssortedImages pushes a layer shared between repositories, an index, a cosign signature tag, and a referrer of one
// platform.
func pushAssortedImages(s *peerregistry.Source, fallback bool) (platform, referrer harness.Descriptor) {
	base := harness.RandomBytes("base", 1<<20)
	s.PushImage("team/app", "v1", base, harness.RandomBytes("v1", 50_000))
	s.PushImage("team/app", "latest", base, harness.RandomBytes("v1", 50_000))
	s.PushImage("deep/below/other", "v1", base, harness.RandomBytes("other", 50_000))
	s.PushImage("solo", "v1", base)
	platform = s.PushImage("team/app", "", base, harness.RandomBytes("amd64", 50_000))
	index := s.PutManifest("team/app", "multi", harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{platform, s.PushImage("team/app", "", harness.RandomBytes("arm64", 50_000))}})
	s.PushImage("team/app", strings.Replace(index.Digest, ":", "-", 1)+".sig", []byte("signed"))
	return platform, pushReferrer(s, "team/app", platform, fallback)
}

func refersTo(t testing.TB, r *harness.Client, repo string, subject, referrer harness.Descriptor) {
	t.Helper()
	harness.Must(t, r.Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/referrers/"+subject.Digest, referrer.Digest))
}

func TestImportFetchesEachBlobOnce(t *testing.T) {
	t.Parallel()
	peerregistry.ForEachKind(t, func(t *testing.T, kind peerregistry.Kind) {
		d, o := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true}), peerregistry.Start(t, kind, peerregistry.Options{})
		n, s := d.Nodes[0], peerregistry.NewSource(t, o.DirectClient())
		platform, referrer := pushAssortedImages(s, kind != peerregistry.Zot2)

		dry := peerregistry.StartImportOn(n, "registry", o.Addr, "--dry-run").Wait()
		if left := n.MustCLI("repo", "list"); dry.ExitCode != 0 || dry.Bytes != s.Bytes || o.Requests("", "/blobs/") > 0 || strings.Contains(left, "team/app") {
			t.Errorf("dry run for %d bytes: got %+v, %d blob requests and the repositories:\n%s",
				s.Bytes, dry, o.Requests("", "/blobs/"), left)
		}
		o.ResetCounts()
		if got := peerregistry.StartImportOn(n, "registry", o.Addr).MustComplete(); got.Bytes != s.Bytes || got.Mounted != 2 {
			t.Errorf("want %d bytes and two mounts, got %+v", s.Bytes, got)
		}
		expectFetchedOnce(s, o)
		s.ExpectCopied(harness.NewClient(n.URL()), "")
		refersTo(t, harness.NewClient(n.URL()), "team/app", platform, referrer)

		o.ResetCounts()
		if got := peerregistry.StartImportOn(n, "registry", o.Addr).MustComplete(); got.Copied != 0 {
			t.Errorf("second import: got %+v", got)
		}
		peerregistry.StartImportOn(n, "registry", o.Addr, "--prefix", "again").MustComplete()
		if blobs := o.Requests("", "/blobs/"); blobs > 0 {
			t.Errorf("a second import and an import under other names requested %d blobs", blobs)
		}
		s.ExpectCopied(harness.NewClient(n.URL()), "again/")
	})
}

// TestImportSurvivesKills kills the source, the leader, the importing node and the importer, each in the middle of a
// layer. Only a failure on Pontoon's side may cause that layer to be fetched again from the start.
func TestImportSurvivesKills(t *testing.T) {
	peerregistry.ForEachKind(t, func(t *testing.T, kind peerregistry.Kind) {
		d, o := harness.NewCluster(t, harness.NewBucket(t), harness.Options{}), peerregistry.Start(t, kind, peerregistry.Options{})
		const size = 24 << 20 // more than the socket buffers between the source and its proxy hold
		s, layers := peerregistry.NewSource(t, o.DirectClient()), map[string]string{}
		victims := []string{"source", "leader", "node", "importer"}
		reached, release := map[string]<-chan struct{}{}, map[string]func(){}
		for i, victim := range victims {
			repo, layer := fmt.Sprintf("team/%d", i), harness.RandomBytes(victim, size)
			s.PushImage(repo, "a", harness.RandomBytes("base", 100_000), harness.RandomBytes("before "+victim, 100_000))
			s.PushImage(repo, "b", layer)
			layers[victim] = harness.DigestOf(layer)
			reached[victim], release[victim] = o.StallAt(layers[victim], 1<<20)
		}
		s.PushImage("team/last", "a", harness.RandomBytes("base", 100_000))
		during := func(victim string, kill func()) {
			select {
			case <-reached[victim]:
			case <-time.After(2 * time.Minute):
				t.Fatalf("the import did not reach the layer at which the %s is killed", victim)
			}
			kill()
			release[victim]()
		}
		leader := d.Leader(time.Minute)
		own := d.Others(leader)[0]
		args := []string{"registry", o.Addr, "--parallel", "1", "--patience", "2m"}
		first := peerregistry.StartImportOn(own, args...)
		during("source", o.Kill)
		o.Start()
		during("leader", leader.Proc.Kill)
		leader.Start()
		leader.WaitReady()
		during("node", own.Proc.Kill)
		own.Start()
		during("importer", func() { first.Cmd.Process.Kill(); first.Wait() })

		peerregistry.StartImport(t, nil, append(args, "--registry", d.BalancerAddr)...).MustComplete()
		expectFetchedOnce(s, o, layers["source"], layers["leader"], layers["node"], layers["importer"])
		if d := layers["source"]; o.BytesSent(d) != size || o.Requests(http.MethodGet, d) < 2 {
			t.Errorf("interrupted layer of %d bytes: the source sent %d bytes in %d requests",
				size, o.BytesSent(d), o.Requests(http.MethodGet, d))
		}
		for _, n := range d.Nodes {
			n.WaitReady()
			s.ExpectCopied(harness.NewClient(n.URL()), "")
		}
		for _, victim := range victims {
			t.Logf("kill of the %s: %d bytes fetched for a layer of %d", victim, o.BytesSent(layers[victim]), size)
		}
	}, peerregistry.Distribution3, peerregistry.Zot2)
}

const importRules = `rules:
  - {name: team, who: [user:ann], role: developer, repositories: [team/**]}
protect:
  - {name: releases, repositories: ["**"], tags: [v*], move: nobody, delete: nobody}
`

// TestImportUsesCallerPermissions verifies that an import is subject to the caller's permissions and to tag protection.
// The source also requires a login.
func TestImportUsesCallerPermissions(t *testing.T) {
	t.Parallel()
	g, users, old := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1}, "ann"), filepath.Join(t.TempDir(), "users"), harness.User("old")
	g.MustApplyRules(importRules)
	harness.ReplaceFile(t, users, harness.Htpasswd(t, old))
	o := peerregistry.Start(t, peerregistry.Distribution2, peerregistry.Options{Env: []string{"REGISTRY_AUTH_HTPASSWD_REALM=old", "REGISTRY_AUTH_HTPASSWD_PATH=" + users}})
	n, s := g.Nodes[0], peerregistry.NewSource(t, o.DirectClient().WithAuth(old.BasicAuth()))
	s.PushImage("team/app", "v1", harness.RandomBytes("base", 10_000))
	s.PushImage("team/lib", "v1", harness.RandomBytes("base", 10_000))
	s.PushImage("secret/app", "v1", harness.RandomBytes("secret", 10_000))
	both, remotely := map[string]harness.Account{o.Addr: old, g.BalancerAddr: harness.User("ann")}, []string{"registry", o.Addr, "--registry", g.BalancerAddr}

	if got := peerregistry.StartImport(t, nil, remotely...).Wait(); got.ExitCode != 1 || !strings.Contains(got.Stderr, "docker login "+o.Addr) {
		t.Errorf("import without credentials for the source: got %+v", got)
	}
	got := peerregistry.StartImport(t, both, remotely...).Wait()
	if got.ExitCode != 1 || got.Equal != 2 || got.Mounted != 2 || len(got.Problems) != 1 || got.Problems[0].Image != "secret/app:v1" {
		t.Errorf("import with push permission for team/** only: got %+v", got)
	}
	pending := func() error { // the file exists for a second after each counted pull
		_, err := os.Stat(filepath.Join(g.DataDir, n.Name, "pulls-pending"))
		return err
	}
	if pending() == nil {
		t.Error("the import was recorded as a pull")
	}
	harness.Eventually(t, time.Minute, "a client's tag request to be recorded as a pull", func() error {
		_, err := harness.NewClient(g.URL()).WithAuth(harness.User("ann").BasicAuth()).Resolve(t.Context(), "team/app", "v1")
		return cmp.Or(err, pending())
	})
	peerregistry.StartImport(t, both, "registry", o.Addr, "--config", n.ConfigFile).MustComplete()
	harness.Eventually(t, time.Minute, "the audit trail to name the socket", func() error {
		if trail := n.MustCLI("audit", "--repository", "secret/app", "-o", "json"); !strings.Contains(trail, "socket") {
			return errors.New(trail)
		}
		return nil
	})
	if err := harness.NewClient(g.URL()).Check(t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/secret/app/manifests/v1"); err != nil {
		t.Errorf("anonymous request to the public port: %v", err)
	}

	s.PushImage("team/app", "v1", harness.RandomBytes("moved", 10_000))
	if got := peerregistry.StartImport(t, both, "registry", o.Addr, "--config", n.ConfigFile).Wait(); got.ExitCode != 4 {
		t.Errorf("import of a conflicting tag: got %+v, want exit code 4", got)
	}
	got = peerregistry.StartImport(t, both, "registry", o.Addr, "--config", n.ConfigFile, "--overwrite").Wait()
	if got.ExitCode != 1 || len(got.Problems) != 1 || !strings.Contains(got.Problems[0].Message, "releases") {
		t.Errorf("local import of a protected tag with --overwrite: got %+v", got)
	}
}

// TestImportLayoutsAndArchives verifies that import reads, or explains why it rejects, the layouts and archives of each
// tool.
func TestImportLayoutsAndArchives(t *testing.T) {
	t.Parallel()
	n, o := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true}).Nodes[0], peerregistry.Start(t, peerregistry.Distribution2, peerregistry.Options{})
	s, here := peerregistry.NewSource(t, o.DirectClient()), harness.NewClient(n.URL())
	image := s.PushImage("team/app", "v1", harness.TarOf(t, "hello", harness.RandomBytes("hello", 10_000)))
	referrer := pushReferrer(s, "team/app", image, true)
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
			store := clienttools.NewProgram(t, "podman").Home
			out := filepath.Join(store, "out")
			words := strings.NewReplacer("IMAGE", o.DirectAddr+"/team/app:v1", "HOST", o.DirectAddr, "OUT", out,
				"STORE", "--root "+store+"/root --runroot "+store+"/run --tmpdir "+store+"/tmp --storage-driver vfs --events-backend none")
			for command := range strings.SplitSeq(words.Replace(c.commands), ";") {
				args := strings.Fields(command)
				_, err := clienttools.NewProgram(t, args[0]).Run(t.Context(), args[1:]...)
				harness.Must(t, err)
			}
			run := peerregistry.StartImport(t, nil, append([]string{"layout", out, "--prefix", name, "--config", n.ConfigFile}, strings.Fields(c.flags)...)...)
			if c.says != "" {
				if got := run.Wait(); got.ExitCode == 0 || !strings.Contains(got.Stderr, c.says) {
					t.Errorf("got %+v, want an error that contains %q", got, c.says)
				}
				return
			}
			run.MustComplete()
			if got, err := here.PullImage(t.Context(), name+"/"+c.arrives, "v1"); err != nil || !c.converted && got != image.Digest {
				t.Errorf("got %s, %v; want %s", got, err, image.Digest)
			}
			if c.signed {
				refersTo(t, here, name+"/"+c.arrives, image, referrer)
			}
		})
	}
	peerregistry.ForEachKind(t, func(t *testing.T, kind peerregistry.Kind) {
		zot := peerregistry.Start(t, kind, peerregistry.Options{Edit: strings.NewReplacer(`"dedupe": false`, `"dedupe": true`).Replace})
		s := peerregistry.NewSource(t, zot.DirectClient())
		platform, referrer := pushAssortedImages(s, false)
		zot.Kill()
		packed := filepath.Join(t.TempDir(), "zot.tgz") // includes the hard links with which zot shares layers
		_, err := clienttools.NewProgram(t, "tar").Run(t.Context(), "-czf", packed, "-C", zot.Root, ".")
		harness.Must(t, err)
		for prefix, path := range map[string]string{"zot": zot.Root, "packed": packed} {
			peerregistry.StartImport(t, nil, "layout", path, "--prefix", prefix, "--config", n.ConfigFile).MustComplete()
			s.ExpectCopied(here, prefix+"/")
			refersTo(t, here, prefix+"/team/app", platform, referrer)
		}
	}, peerregistry.Zot2)
}
