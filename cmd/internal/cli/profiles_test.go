package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// The tests in this file run import and replication against every simulated service, and api/proxy does the same for
// pull-through caches. They back the table in deploy/docs/reference/registry-compatibility.md.

var (
	profilesWithoutCatalog     = []*remotetest.Profile{remotetest.DockerHub, remotetest.GHCR, remotetest.GitLab}
	profilesWithoutTagDeletion = []*remotetest.Profile{remotetest.DockerHub, remotetest.GHCR, remotetest.Harbor27, remotetest.Harbor, remotetest.ACR}
	profilesWithoutResumption  = []*remotetest.Profile{remotetest.GHCR, remotetest.ECR, remotetest.ArtifactRegistry, remotetest.Artifactory}
)

// forEachProfile runs test for each service, with a user and without anonymous access. Listings have several pages.
func forEachProfile(t *testing.T, test func(*testing.T, remotetest.Options)) {
	for _, profile := range remotetest.Profiles() {
		t.Run(profile.Name, func(t *testing.T) {
			test(t, remotetest.Options{Profile: profile, User: "ada", Password: "secret", Private: true, PageSize: 3})
		})
	}
}

func anonymousAccess(o remotetest.Options) remotetest.Options {
	o.User, o.Password, o.Private = "", "", false
	return o
}

// profileClient returns a client for a simulated service. It logs in if o has a user.
func profileClient(t *testing.T, registry *remotetest.Registry, o remotetest.Options) *remote.Client {
	config := remote.Config{URL: remotetest.URL, Transport: registry.Transport()}
	if o.User != "" {
		config.Login = func(context.Context) (remote.Login, error) {
			return remote.Login{User: o.User, Password: o.Password}, nil
		}
	}
	client, err := remote.New(config)
	must(t, err)
	return client
}

func withProfileRig(t *testing.T, o remotetest.Options, test func(*mirrorRig)) {
	withMirrorRig(t, o, func(w *mirrorRig) {
		w.client = profileClient(w.t, w.remote, o)
		w.restartLeader()
		test(w)
	})
}

// sampleRelease is a repository with an image that is signed in both forms, an unsigned image, and an unsigned index.
type sampleRelease struct {
	source     *remotetest.Registry
	repository string
	tags       map[string]remotetest.Image
	referrer   remotetest.Image
}

func addRelease(source *remotetest.Registry, repository string) sampleRelease {
	signed := source.AddImage(repository, "v1", []byte("base"), []byte("signed"))
	return sampleRelease{source, repository, map[string]remotetest.Image{
		"v1":                 signed,
		"v2":                 source.AddImage(repository, "v2", []byte("base"), []byte("unsigned")),
		"multi":              source.AddIndex(repository, "multi", source.AddImage(repository, "", []byte("child")).Descriptor),
		signatureTag(signed): source.AddImage(repository, signatureTag(signed), []byte("signature in a tag")),
	}, source.AddReferrer(repository, signed.Descriptor, "application/example", []byte("signature in a referrer"))}
}

// wantAt checks that a repository of target has the release's tags and referrer, and all their bytes.
func (r sampleRelease) wantAt(t *testing.T, target *remote.Client, repository string) {
	t.Helper()
	for tag, image := range r.tags {
		r.wantManifest(t, target, repository, tag, image.Digest)
	}
	r.wantManifest(t, target, repository, r.referrer.Digest.String(), r.referrer.Digest)
	referrers, err := target.Referrers(t.Context(), repository, r.tags["v1"].Digest)
	if err != nil || len(referrers) != 1 || referrers[0].Digest != r.referrer.Digest {
		t.Errorf("got the referrers %v (%v), want %s", referrers, err, r.referrer.Digest)
	}
}

func (r sampleRelease) wantManifest(t *testing.T, target *remote.Client, repository, reference string, d digest.Digest) {
	t.Helper()
	m, err := target.GetManifest(t.Context(), repository, reference)
	if want := r.source.Content(r.repository, d); err != nil || !bytes.Equal(m.Body, want) {
		t.Errorf("%s: got the manifest %s (%v), want %s", reference, m.Digest, err, d)
		return
	}
	var parts struct {
		Config            *v1.Descriptor
		Layers, Manifests []v1.Descriptor
	}
	must(t, json.Unmarshal(m.Body, &parts))
	for _, child := range parts.Manifests {
		r.wantManifest(t, target, repository, child.Digest.String(), child.Digest)
	}
	if parts.Config != nil {
		parts.Layers = append(parts.Layers, *parts.Config)
	}
	for _, blob := range parts.Layers {
		body, _, err := target.OpenBlob(t.Context(), repository, blob.Digest, 0)
		must(t, err)
		got, err := io.ReadAll(body)
		if must(t, body.Close()); err != nil || !bytes.Equal(got, r.source.Content(r.repository, blob.Digest)) {
			t.Errorf("%s: the blob %s differs: got %d of %d bytes (%v)", reference, blob.Digest, len(got), blob.Size, err)
		}
	}
}

// newProfileImportRig disables Quay's rate limit, because an import would wait in real time. The mirror tests keep it.
func newProfileImportRig(t *testing.T, o remotetest.Options) *importRig {
	r := newImportRig(t, o)
	r.source.Fail(http.MethodGet, "/tags/list", 0, remotetest.Before(r.source.Refill))
	return r
}

// targetClient returns a client for the registry into which r imports.
func (r *importRig) targetClient() *remote.Client {
	transport := &http.Transport{Protocols: new(http.Protocols), DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", r.socket)
	}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	r.Cleanup(transport.CloseIdleConnections)
	client, err := remote.New(remote.Config{URL: "http://pontoon.test", Transport: transport})
	must(r, err)
	return client
}

func (r *importRig) wantImportError(got importResult, text string) {
	r.Helper()
	if got.err == nil || got.Complete || !strings.Contains(got.text+got.err.Error(), text) {
		r.Errorf("got %v with %s; want an error with %q", got.err, got.text, text)
	}
}

func TestImportFromEveryProfile(t *testing.T) {
	forEachProfile(t, func(t *testing.T, o remotetest.Options) {
		r := newProfileImportRig(t, o)
		app, lib := addRelease(r.source, "org/app"), addRelease(r.source, "org/lib")
		r.wantImportError(r.importRegistry("org/app"), "docker login "+r.address)

		login := fmt.Sprintf(`{"auths":{%q:{"username":%q,"password":%q}}}`, r.address, o.User, o.Password)
		must(t, os.WriteFile(filepath.Join(os.Getenv("DOCKER_CONFIG"), "config.json"), []byte(login), 0o600))
		r.wantResult(r.run(true, "registry", r.address, "org/app"), 0, "")
		app.wantAt(t, r.targetClient(), "org/app")

		all := r.run(true, "registry", r.address)
		if slices.Contains(profilesWithoutCatalog, o.Profile) {
			r.wantImportError(all, "list the repositories by name")
			return
		}
		r.wantResult(all, 0, "")
		lib.wantAt(t, r.targetClient(), "org/lib")
	})
}

func TestAnonymousImportFromEveryProfile(t *testing.T) {
	forEachProfile(t, func(t *testing.T, o remotetest.Options) {
		r := newProfileImportRig(t, anonymousAccess(o))
		app := addRelease(r.source, "org/app")
		got := r.run(true, "registry", r.address, "org/app")
		if o.Profile == remotetest.ECR {
			r.wantImportError(got, "docker login "+r.address)
			return
		}
		r.wantResult(got, 0, "")
		app.wantAt(t, r.targetClient(), "org/app")
		// No service shows its catalog without a login. That must not look like a complete import.
		r.wantImportError(r.importRegistry(), "")
	})
}

func TestPullMirrorFromEveryProfile(t *testing.T) {
	forEachProfile(t, func(t *testing.T, o remotetest.Options) {
		withProfileRig(t, o, func(w *mirrorRig) {
			pullRelease(w)
			lib := addRelease(w.remote, "org/lib")
			w.wantOutput("create team/all far:org/** team/all/**")
			if slices.Contains(profilesWithoutCatalog, o.Profile) {
				w.wantFailure("run team/all", "specify one repository instead")
				return
			}
			runMirror(w, "team/all")
			lib.wantAt(w.t, w.registry, "team/all/lib")
		})
	})
}

func TestAnonymousPullMirrorFromEveryProfile(t *testing.T) {
	forEachProfile(t, func(t *testing.T, o remotetest.Options) {
		withProfileRig(t, anonymousAccess(o), func(w *mirrorRig) {
			if o.Profile != remotetest.ECR {
				pullRelease(w)
				return
			}
			addRelease(w.remote, "org/app")
			w.wantOutput("create team/in far:org/app team/app")
			w.wantFailure("run team/in")
			w.wantOutput("status team/in", "denied")
		})
	})
}

// runMirror runs a mirror that must succeed and print all the texts. If it fails, the test shows the mirror's failures.
func runMirror(w *mirrorRig, name string, texts ...string) {
	w.t.Helper()
	out, err := w.cli("run " + name)
	if err != nil {
		status, _ := w.cli("status " + name)
		w.t.Fatalf("%v\n%s", err, status)
	}
	w.wantContains(out, texts...)
}

// pullRelease mirrors a release from the remote, and then a moved tag after the remote's tokens have expired.
func pullRelease(w *mirrorRig) {
	app := addRelease(w.remote, "org/app")
	w.wantOutput("create team/in far:org/app team/app")
	runMirror(w, "team/in")
	app.wantAt(w.t, w.registry, "team/app")

	app.tags["v2"] = w.remote.AddImage("org/app", "v2", []byte("moved"))
	w.remote.ExpireTokens()
	waitForMirrors()
	runMirror(w, "team/in", "1 copied")
	app.wantAt(w.t, w.registry, "team/app")
	w.wantOutput("verify team/in", "0 different")
}

// publishRelease pushes a release to the local repository team/app.
func publishRelease(w *mirrorRig, app sampleRelease) {
	for _, tag := range slices.Sorted(maps.Keys(app.tags)) {
		w.publish(app.tags[tag], "team/app", tag)
	}
	w.publish(app.referrer, "team/app", "")
}

// chunkedLayer returns a layer that is uploaded in two chunks, or in three for ECR, whose Range is wrong from the second
// PATCH on. Its period does not divide a chunk size, so misplaced chunks change the bytes.
func chunkedLayer(profile *remotetest.Profile) []byte {
	size := 9 << 20
	if profile == remotetest.ECR {
		size = 25 << 20
	}
	return bytes.Repeat([]byte("0123456"), size/7)
}

// breakFirstCommit aborts the first request that would complete the upload of a blob. It returns a counter of the bytes in
// all upload requests.
func breakFirstCommit(registry *remotetest.Registry, blob digest.Digest) *atomic.Int64 {
	var uploaded atomic.Int64
	var broken atomic.Bool
	registry.Fail("", "/uploads/", 0, func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		uploaded.Add(req.ContentLength)
		if req.URL.Query().Get("digest") == blob.String() && !broken.Swap(true) {
			remotetest.Down()(w, req, next)
		}
		next.ServeHTTP(w, req)
	})
	return &uploaded
}

func TestPushMirrorToEveryProfile(t *testing.T) {
	forEachProfile(t, func(t *testing.T, o remotetest.Options) {
		withProfileRig(t, o, func(w *mirrorRig) {
			if o.Profile == remotetest.ECR {
				w.remote.AddRepository("org/app")
				w.remote.AddRepository("org/lib")
			}
			w.wantOutput("create team/dr team/** far:org/** --delete")
			app := addRelease(w.builder, "studio")
			publishRelease(w, app)
			waitForMirrors()
			app.wantAt(w.t, profileClient(w.t, w.remote, o), "org/app")

			w.remote.ExpireTokens()
			large := chunkedLayer(o.Profile)
			uploaded := breakFirstCommit(w.remote, digest.FromBytes(large))
			app.tags["v2"] = w.publish(w.builder.AddImage("studio", "", large), "team/app", "v2")
			shared := w.publish(app.tags["v1"], "team/lib", "v1") // its layers can be mounted from org/app
			waitForMirrors()
			reader := profileClient(w.t, w.remote, o)
			app.wantAt(w.t, reader, "org/app")
			app.wantManifest(w.t, reader, "org/lib", "v1", shared.Digest)
			if resumed := uploaded.Load() < int64(len(large))*3/2; resumed == slices.Contains(profilesWithoutResumption, o.Profile) {
				w.t.Errorf("uploaded %d bytes for a layer of %d: the list of profiles that cannot resume is wrong", uploaded.Load(), len(large))
			}
			w.wantOutput("verify team/dr", "0 different")
			w.wantEqual(w.status("team/dr").GetFailed(), 0)

			w.remove("team/app", "v2")
			waitForMirrors()
			if slices.Contains(profilesWithoutTagDeletion, o.Profile) {
				w.wantOutput("status team/dr", "v2 (deletion)", "does not support deleting a tag by name")
			} else {
				delete(app.tags, "v2")
				w.wantEqual(w.status("team/dr").GetFailed(), 0)
			}
			w.wantEqual(w.remote.Tag("org/app", "v2"), app.tags["v2"].Digest)
			w.wantEqual(w.remote.Tag("org/app", "v1"), app.tags["v1"].Digest)
		})
	})
}

func TestPushMirrorReportsImmutableTagOfProfile(t *testing.T) {
	for _, profile := range []*remotetest.Profile{remotetest.Quay, remotetest.Harbor27, remotetest.Harbor, remotetest.ECR} {
		t.Run(profile.Name, func(t *testing.T) {
			withProfileRig(t, remotetest.Options{Profile: profile, User: "ada", Password: "secret", ImmutableTags: true}, func(w *mirrorRig) {
				w.remote.AddRepository("org/app")
				w.wantOutput("create team/dr team/** far:org/**")
				first := w.push("team/app:v1", "first")
				waitForMirrors()
				w.push("team/app:v1", "second")
				w.push("team/app:v2", "third")
				w.wantRemoteTags("org/app", "v1 v2")
				w.wantEqual(w.remote.Tag("org/app", "v1"), first.Digest)
				w.wantOutput("status team/dr", "immutable")
			})
		})
	}
}

func TestPushMirrorReportsMissingECRRepository(t *testing.T) {
	withProfileRig(t, remotetest.Options{Profile: remotetest.ECR, User: "AWS", Password: "secret"}, func(w *mirrorRig) {
		w.wantOutput("create team/dr team/** far:org/**")
		w.push("team/app:v1", "first")
		waitForMirrors()
		w.wantOutput("status team/dr", "The repository with name 'org/app' does not exist")
		w.remote.AddRepository("org/app")
		w.wantOutput("run team/dr")
		w.wantRemoteTags("org/app", "v1")
	})
}

func TestMirrorsAndImageThatHarborBlocks(t *testing.T) {
	withProfileRig(t, remotetest.Options{Profile: remotetest.Harbor, User: "ada", Password: "secret"}, func(w *mirrorRig) {
		w.wantOutput("create team/dr team/** far:org/**")
		w.remote.Block(w.push("team/app:latest", "vulnerable").Digest)
		w.wantRemoteTags("org/app", "latest")
		w.wantOutput("create copy/in far:org/app copy/app")
		w.wantFailure("run copy/in")
		w.wantOutput("status copy/in", "configured policy")

		fixed := w.push("team/app:latest", "fixed")
		waitForMirrors()
		w.wantEqual(w.remote.Tag("org/app", "latest"), fixed.Digest)
	})
}
