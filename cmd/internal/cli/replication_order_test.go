package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	appRepository = "team/app"
	// helmConfig is from https://helm.sh/docs/topics/registries/#helm-chart-manifest.
	helmConfig = "application/vnd.cncf.helm.config.v1+json"

	pushMirror = "create team/dr team/** team/far:"
	pullMirror = "create team/dr team/far:team/** team/**"
)

// inPair runs a test with two registries that have each other as their remote, and that record pulls.
func inPair(t *testing.T, skew time.Duration, test func(source, target *mirrorRig)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC))) // later than the dates in images
		source, target := newMirrorRig(t, plainRegistry, 0), newMirrorRig(t, plainRegistry, skew)
		source.setRemote(target.v2)
		target.setRemote(source.v2)
		var reporters sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		reporters.Go(func() { _ = source.v2.Run(ctx) })
		reporters.Go(func() { _ = target.v2.Run(ctx) })
		defer func() { cancel(); reporters.Wait() }()
		test(source, target)
	})
}

// inBothDirections runs a test once with a mirror that pushes and once with a mirror that pulls. owner has the paused mirror.
func inBothDirections(t *testing.T, test func(source, target, owner *mirrorRig)) {
	for name, rule := range map[string]string{"push": pushMirror, "pull": pullMirror} {
		t.Run(name, func(t *testing.T) {
			inPair(t, 0, func(source, target *mirrorRig) {
				owner := source
				if rule == pullMirror {
					owner = target
				}
				owner.wantOutput(rule + " --paused")
				test(source, target, owner)
			})
		})
	}
}

func (rig *mirrorRig) runMirror() {
	rig.t.Helper()
	_, _ = rig.cli("resume team/dr") // it may be running already
	rig.wantOutput("run team/dr")
}

// awaitPullReports lets simulated time pass until the registries have recorded all pulls.
func awaitPullReports() { time.Sleep(65 * time.Second) }

// pushBuilds pushes build-1 to build-n. Their order by name differs from their order by time.
func (rig *mirrorRig) pushBuilds(n int) {
	for i := 1; i <= n; i++ {
		time.Sleep(time.Second)
		rig.push(fmt.Sprint(appRepository, ":build-", i), fmt.Sprint(i))
	}
}

// addWithConfig adds a manifest without layers to a registry.
func addWithConfig(r *remotetest.Registry, repository, tag, configType, config string) remotetest.Image {
	r.AddBlob(repository, []byte(config))
	body := []byte(metatest.Artifact(configType, config))
	return remotetest.Image{Descriptor: r.AddManifest(repository, tag, v1.MediaTypeImageManifest, body), Body: body}
}

// addBuiltOn adds an image that was built on a day of 2025.
func addBuiltOn(r *remotetest.Registry, tag string, day int) remotetest.Image {
	created := time.Date(2025, time.January, day, 0, 0, 0, 0, time.UTC).Format(time.RFC3339)
	return addWithConfig(r, appRepository, tag, v1.MediaTypeImageConfig, fmt.Sprintf(`{"created":%q}`, created))
}

func (rig *mirrorRig) pushChart(tag string) {
	rig.publish(addWithConfig(rig.builder, "studio", "", helmConfig, fmt.Sprintf(`{"version":%q}`, tag)), appRepository, tag)
}

func (rig *mirrorRig) pull(tag string) {
	rig.t.Helper()
	_, err := rig.registry.GetManifest(rig.t.Context(), appRepository, tag)
	rig.must(err)
}

// runImport runs `pontoon import` against this registry.
func (rig *mirrorRig) runImport(args ...string) {
	rig.t.Helper()
	server := httptest.NewServer(rig.v2)
	defer server.Close()
	a := newTestApp(io.Discard)
	rig.must(a.execute(rig.t.Context(), slices.Concat([]string{"import"}, args, []string{"--patience=0", "--registry", server.URL})))
}

func (rig *mirrorRig) importFrom(source http.Handler) {
	rig.t.Helper()
	server := httptest.NewServer(source)
	defer server.Close()
	rig.runImport("registry", server.URL, appRepository, "--overwrite")
}

// exportLayout writes one tag to an OCI layout, and returns its folder.
func (rig *mirrorRig) exportLayout(tag string) string {
	ctx, dir := rig.t.Context(), rig.t.TempDir()
	rig.must(os.MkdirAll(filepath.Join(dir, "blobs", "sha256"), 0o700))
	write := func(d digest.Digest, content []byte) {
		rig.must(os.WriteFile(filepath.Join(dir, "blobs", "sha256", d.Encoded()), content, 0o600))
	}
	m, err := rig.registry.GetManifest(ctx, appRepository, tag)
	var image v1.Manifest
	rig.must(errors.Join(err, json.Unmarshal(m.Body, &image)))
	write(m.Digest, m.Body)
	for _, blob := range append(image.Layers, image.Config) {
		in, _, err := rig.registry.OpenBlob(ctx, appRepository, blob.Digest, 0)
		rig.must(err)
		content, err := io.ReadAll(in)
		rig.must(errors.Join(err, in.Close()))
		write(blob.Digest, content)
	}
	index := fmt.Appendf(nil, `{"manifests":[{"digest":%q,"annotations":{%q:%q}}]}`, m.Digest, v1.AnnotationRefName, appRepository+":"+tag)
	rig.must(os.WriteFile(filepath.Join(dir, v1.ImageIndexFile), index, 0o600))
	return dir
}

func keepRule(newest, lastPulled int) *metav1.RetentionRule {
	return &metav1.RetentionRule{
		Name: "keep", Repositories: []string{"team/**"}, Tags: []string{"*"},
		KeepNewest: int32(newest), KeepLastPulled: int32(lastPulled), DeleteAfter: new(int64(0)),
	}
}

// plan returns the tags that a rule keeps, and the warnings of its plan.
func (rig *mirrorRig) plan(rule *metav1.RetentionRule) (kept, warnings string) {
	rig.t.Helper()
	services, err := admin.New(admin.Config{Ledger: rig, Members: unusedServices{}, Membership: unusedServices{}, Trust: unusedServices{}, Collector: unusedServices{}, Backups: unusedServices{}})
	rig.must(err)
	hc := &http.Client{Transport: remotetest.Transport(admin.Remote(services, trustedUser(func() string { return "root" })))}
	stream, err := adminv1connect.NewRetentionServiceClient(hc, remotetest.URL).PlanRetention(rig.t.Context(),
		&adminv1.PlanRetentionRequest{Policy: &metav1.RetentionPolicy{Rules: []*metav1.RetentionRule{rule}}})
	rig.must(err)
	var tags []string
	for stream.Receive() {
		for _, v := range stream.Msg().GetVerdicts() {
			if !v.GetRemove() {
				tags = append(tags, v.GetTag())
			}
		}
		warnings += strings.Join(stream.Msg().GetSummary().GetWarnings(), "\n")
	}
	rig.must(errors.Join(stream.Err(), stream.Close()))
	return strings.Join(tags, " "), warnings
}

func (rig *mirrorRig) newest(n int) string {
	rig.t.Helper()
	kept, _ := rig.plan(keepRule(n, 0))
	return kept
}

func (rig *mirrorRig) lastPulled(n int) string {
	rig.t.Helper()
	kept, _ := rig.plan(keepRule(0, n))
	return kept
}

// newestFirst lists the tags as the console does.
func (rig *mirrorRig) newestFirst(n int) string {
	v := rig.State().View()
	defer v.Close()
	page, err := meta.TagPage(v, appRepository, meta.Query{Order: meta.NewestFirst, Size: n}, func(it meta.TagItem) string { return it.Name })
	rig.must(err)
	return strings.Join(page.Items, " ")
}

// developer authenticates like trustedUser, but has no permission to delete.
type developer struct{ trustedUser }

func (developer) Allows(_ policy.Identity, a policy.Access) bool { return a.Verb != policy.Delete }

// asDeveloper returns the registry's handler for a user who may push but not delete.
func (rig *mirrorRig) asDeveloper() http.Handler {
	rig.do(`apply_policy {sections: "rules" revision: %d policy {
		rules {name: "root" who: "user:root" role: "admin" repositories: "**"}
		rules {name: "dev" who: "user:dev" role: "developer" repositories: "team/**"}}}`, 1)
	h, err := oci.New(oci.Config{Ledger: rig, Store: rig.store, StoreName: "main", Access: developer{func() string { return "dev" }}})
	rig.must(err)
	return h
}

func TestAMirrorKeepsTheOrderOfTags(t *testing.T) {
	inBothDirections(t, func(source, target, owner *mirrorRig) {
		source.pushBuilds(12)
		for range 2 {
			source.pushAgain("build-2")
			owner.runMirror()
			for _, w := range []*mirrorRig{source, target} {
				w.wantEqual(w.newest(3), "build-10 build-11 build-12")
				w.wantEqual(w.lastPulled(3), "build-10 build-11 build-12")
				w.wantEqual(w.newestFirst(4), "build-12 build-11 build-10 build-9")
			}
		}
		// The age counts from the arrival.
		rule := keepRule(0, 0)
		rule.DeleteAfter = new(int64(10 * time.Second))
		kept, _ := target.plan(rule)
		target.wantContains(kept, "build-1 ")
	})
}

func TestAMirrorCorrectsThePushTimesOfASeededTarget(t *testing.T) {
	inBothDirections(t, func(source, target, owner *mirrorRig) {
		source.pushBuilds(4)
		target.runImport("layout", source.exportLayout("build-1")) // it has no date
		for _, i := range []string{"4", "3", "2"} {
			target.push(appRepository+":build-"+i, i)
		}
		target.wantEqual(target.newest(1), "build-1 build-2")
		owner.runMirror()
		target.wantEqual(target.newest(1), "build-4")

		writes := target.revisionOf("build-4")
		owner.runMirror()
		target.wantEqual(target.revisionOf("build-4"), writes)
	})
}

func (rig *mirrorRig) revisionOf(tag string) uint64 {
	v := rig.State().View()
	defer v.Close()
	row, err := v.Tag(appRepository, tag)
	rig.must(err)
	return row.GetRevision()
}

func TestAMirrorReplacesTheImportedTagOfAStandby(t *testing.T) {
	for _, config := range []string{`{}`, `{"created":"2025-06-01T00:00:00Z"}`} {
		inBothDirections(t, func(source, target, owner *mirrorRig) {
			source.publish(addWithConfig(source.builder, "studio", "", v1.MediaTypeImageConfig, config), appRepository, "latest")
			export := source.exportLayout("latest")
			time.Sleep(time.Second)
			current := source.push(appRepository+":latest", "current")
			time.Sleep(time.Second)
			target.runImport("layout", export)
			owner.runMirror()
			target.wantEqual(target.tag(appRepository, "latest"), current.Digest)
		})
	}
}

func TestCopiesFromOtherRegistriesAreOrderedByTheirBuildDates(t *testing.T) {
	for name, copyAll := range map[string]func(*mirrorRig){
		"import": func(w *mirrorRig) { w.importFrom(w.remote) },
		"mirror": func(w *mirrorRig) {
			w.setRemote(w.remote)
			w.wantOutput("create team/dr team/far:team/app team/app")
			w.runMirror()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPair(t, 0, func(_, w *mirrorRig) {
				for i := 1; i <= 11; i++ {
					addBuiltOn(w.remote, fmt.Sprint("build-", i), i)
				}
				w.remote.AddIndex(appRepository, "build-12", addBuiltOn(w.remote, "", 12).Descriptor)
				addWithConfig(w.remote, appRepository, "reproducible", v1.MediaTypeImageConfig, `{"created":"1980-01-01T00:00:01Z"}`)
				addWithConfig(w.remote, appRepository, "future", v1.MediaTypeImageConfig, `{"created":"2099-01-01T00:00:00Z"}`)
				addWithConfig(w.remote, appRepository, "undated", v1.MediaTypeImageConfig, `{}`)
				copyAll(w)
				kept, warnings := w.plan(keepRule(3, 0))
				w.wantEqual(kept, "build-10 build-11 build-12 future reproducible undated")
				w.wantContains(warnings, "push time is unknown (3)")
			})
		})
	}
}

func TestAPusherWithoutDeletePermissionCannotReorderTags(t *testing.T) {
	inPair(t, 0, func(_, w *mirrorRig) {
		w.pushBuilds(4)
		dev := w.clientOf(w.asDeveloper())
		claim := func(tag, layers string, at time.Time) {
			im := w.publish(w.image(layers), appRepository, "")
			pushed := &metav1.PushTime{Time: at.UnixNano(), Basis: metav1.PushBasis_PUSH_BASIS_RECORDED}
			header := http.Header{meta.HeaderPushed: {meta.FormatPushed(pushed)}, meta.HeaderWritten: {fmt.Sprint(pushed.GetTime())}}
			w.must(dev.With(header).PutManifest(w.t.Context(), appRepository, tag, remote.Manifest{MediaType: im.MediaType, Body: im.Body}))
		}
		past, future := time.Now().AddDate(-1, 0, 0), time.Now().Add(time.Minute)
		claim("build-4", "4", past)
		claim("build-1", "1", future)
		w.wantEqual(w.newest(2), "build-3 build-4")

		claim("build-4", "other", past)
		w.wantEqual(w.newestFirst(1), "build-4")
		w.wantContains(w.newest(2), "build-3 build-4")

		claim("junk", "junk", future)
		w.push(appRepository+":build-5", "5")
		w.wantEqual(w.newest(1), "build-5")
	})
}

func TestAMirrorWithoutDeletePermissionLosesNoneOfTheNewestTags(t *testing.T) {
	inPair(t, 0, func(source, target *mirrorRig) {
		source.pushBuilds(12)
		source.setRemote(target.asDeveloper())
		source.wantOutput(pushMirror)
		source.runMirror()
		kept, warnings := target.plan(keepRule(3, 0))
		target.wantContains(kept, "build-10 build-11 build-12")
		target.wantContains(warnings, "unverified (12)")

		written := target.revisionOf("build-1")
		source.runMirror()
		target.wantEqual(target.revisionOf("build-1"), written)

		source.setRemote(target.v2)
		source.runMirror()
		target.wantEqual(target.newest(3), "build-10 build-11 build-12")
	})
}

func TestMirrorsAndImportsDoNotCountAsPulls(t *testing.T) {
	inBothDirections(t, func(source, target, owner *mirrorRig) {
		source.pushBuilds(3)
		source.pull("build-1")
		awaitPullReports()
		target.importFrom(source.v2)
		source.push(appRepository+":build-2", "changed")
		owner.runMirror()
		owner.wantOutput("verify team/dr")
		awaitPullReports()
		source.wantEqual(source.lastPulled(1), "build-1 build-2")
		target.wantEqual(target.lastPulled(1), "build-1 build-2 build-3") // a pull would displace the imported tags

		// A pull-through cache uses the same client as the mirror.
		_, err := target.client.HeadManifest(target.t.Context(), appRepository, "build-3")
		target.must(err)
		awaitPullReports()
		source.wantEqual(source.lastPulled(1), "build-3")
	})
}

func TestRetentionCountsArtifactTypesSeparately(t *testing.T) {
	inPair(t, 0, func(w, _ *mirrorRig) {
		w.push(appRepository+":oci", "oci")
		w.publish(addWithConfig(w.builder, "studio", "", "application/vnd.docker.container.image.v1+json", `{}`), appRepository, "docker")
		w.publish(w.builder.AddIndex("studio", "", w.image("platform").Descriptor), appRepository, "index")
		for _, tag := range []string{"0.1", "0.2", "0.3"} {
			w.pushChart(tag)
		}
		for _, rule := range []*metav1.RetentionRule{keepRule(2, 0), keepRule(0, 2)} {
			for _, rule.CountImages = range []bool{false, true} {
				kept, _ := w.plan(rule)
				w.wantEqual(kept, "0.2 0.3 docker index")
			}
		}
	})
}
