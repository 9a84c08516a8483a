package proxy_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const viewer = "user:ann"

// pullCase is a viewer's pull of hub/app:v1, which is an index with one platform.
type pullCase struct {
	*testCluster
	index, platform remotetest.Image
}

// gets reports whether a node serves or redirects a request of the viewer.
func (c pullCase) gets(node int, method, path string, header ...string) bool {
	return c.nodes[node].do(method, path, append(header, "As", viewer)...).StatusCode < http.StatusBadRequest
}

// resolves reports whether a HEAD of the tag returns the index, as containerd's first request does.
func (c pullCase) resolves() bool {
	return c.nodes[0].do(http.MethodHead, v1, "As", viewer, "User-Agent", "containerd/v2").digest() == c.index.Digest.String()
}

func (c pullCase) preheats(reference string) bool {
	_, err := c.nodes[1].oci.PullImage(c.Context(), policy.Identity{Name: viewer, Subject: viewer}, "hub/app", reference)
	return err == nil
}

// pullRoutes are the ways to get the image. Requests by digest follow a HEAD of the tag on another node.
var pullRoutes = []struct {
	name string
	// noPolicy is true for HEAD requests and layers, which signature and vulnerability policies do not deny.
	noPolicy bool
	pull     func(pullCase) bool
}{
	{"HEAD by tag", true, pullCase.resolves},
	{"conditional HEAD by tag", true, func(c pullCase) bool { return c.gets(0, http.MethodHead, v1, "If-None-Match", "*") }},
	{"GET by tag", false, func(c pullCase) bool { return c.gets(0, http.MethodGet, v1) }},
	{"conditional GET by tag", false, func(c pullCase) bool { return c.gets(0, http.MethodGet, v1, "If-None-Match", "*") }},
	{"GET as a mirror", false, func(c pullCase) bool { return c.gets(0, http.MethodGet, v1+"?ns=docker.io") }},
	{"HEAD by digest", true, func(c pullCase) bool {
		return c.resolves() && c.gets(1, http.MethodHead, manifestPath(c.index.Descriptor))
	}},
	{"GET by digest", false, func(c pullCase) bool {
		return c.resolves() && c.gets(1, http.MethodGet, manifestPath(c.index.Descriptor))
	}},
	{"conditional GET by digest", false, func(c pullCase) bool {
		return c.resolves() && c.gets(1, http.MethodGet, manifestPath(c.index.Descriptor), "If-None-Match", "*")
	}},
	{"GET of the platform", false, func(c pullCase) bool {
		return c.resolves() && c.gets(2, http.MethodGet, manifestPath(c.platform.Descriptor))
	}},
	{"layer", true, func(c pullCase) bool {
		return c.resolves() && c.gets(1, http.MethodGet, blobPath("hub/app", c.platform.Layers[0]))
	}},
	{"layer through an agent", true, func(c pullCase) bool {
		return c.resolves() && c.gets(1, http.MethodGet, blobPath("hub/app", c.platform.Layers[0]), "Agent", "/agent")
	}},
	{"preheat by tag", false, func(c pullCase) bool { return c.preheats("v1") }},
	{"preheat by digest", false, func(c pullCase) bool { return c.resolves() && c.preheats(c.index.Digest.String()) }},
}

// denialReasons are the reasons to deny the pull. arrange runs before the upstream tags the image.
var denialReasons = []struct {
	name string
	// policy is true for a signature or vulnerability policy. message is a part of the error, or empty if the pull is allowed.
	policy  bool
	message string
	arrange func(pullCase)
}{
	{"no rule", false, "", func(pullCase) {}},
	{"rules for other tags", false, "", func(c pullCase) { c.requireSignatures("prod-*") }},
	{"valid signature", false, "", func(c pullCase) {
		c.requireSignatures("v*")
		c.signWithCosign(c.index.Descriptor)
	}},
	{"no permission", false, "may not pull", func(c pullCase) { c.setAccess("other/**") }},
	{"allow list", false, "not allowed to fetch", func(c pullCase) {
		c.must(c.setProxy(func(p *metav1.Proxy) { p.Allow = []string{"other"} }))
	}},
	{"unsigned", true, "signature policy", func(c pullCase) { c.requireSignatures() }},
	{"unsigned tag", true, "signature policy", func(c pullCase) { c.requireSignatures("v*") }},
	{"vulnerable tag", true, "vulnerability policy", func(c pullCase) {
		c.nodes[0].get(manifestPath(c.platform.Descriptor))
		c.requireScans()
		c.must(c.propose(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
			Repository: "hub/app", Digest: c.packed(c.platform.Descriptor).Bytes(), Scanner: "s",
			Add:    []*metav1.Finding{{Id: "CVE-1", Severity: metav1.Severity_SEVERITY_HIGH}},
			Report: &metav1.Report{Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE},
		}}}))
	}},
	{"tombstone", false, "is protected", func(c pullCase) {
		c.setAccess("hub/**", immutableReleases())
		c.nodes[0].pull("v1", c.up.AddImage("app", "v1", []byte("original")))
		c.must(c.propose(&metav1.Command{Kind: &metav1.Command_DeleteTag{DeleteTag: &metav1.DeleteTag{Repository: "hub/app", Tag: "v1"}}}))
	}},
	{"minimum age", false, "minimum age", func(c pullCase) { c.setMinAge(minAge) }},
	{"upstream's policy", false, "denies it", func(c pullCase) {
		c.up.Fail("", "/app/manifests/", 0, errorResponse(http.StatusPreconditionFailed, "DENIED", "vulnerable"))
	}},
}

// cacheStates are the states of the cache at the time of the pull.
var cacheStates = []struct {
	name string
	// filled is true if the image was requested before. Otherwise each route makes the first request, in a new cluster.
	filled  bool
	arrange func(pullCase)
}{
	{"uncached", false, func(pullCase) {}},
	{"cached", true, pullCase.fill},
	{"tag quota full", false, func(c pullCase) { c.setQuota(&metav1.Quota{Tags: 1}) }},
	{"storage quota full", false, func(c pullCase) { c.setQuota(&metav1.Quota{Bytes: 1}) }},
	{"upstream down", true, func(c pullCase) {
		c.fill()
		c.up.Fail("", "", 0, remotetest.Down())
		time.Sleep(fresh)
	}},
	{"frozen", true, func(c pullCase) {
		c.fill()
		freeze := &metav1.SetFreeze{Repositories: "**", Reason: "audit", Ttl: int64(time.Hour)}
		c.must(c.propose(&metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: freeze}}))
		time.Sleep(fresh)
	}},
	{"stored without a cache", true, func(c pullCase) {
		c.fill()
		c.must(c.propose(&metav1.Command{Kind: &metav1.Command_RemoveProxy{RemoveProxy: &metav1.RemoveProxy{Repositories: "hub/**"}}}))
	}},
}

// fill caches as much of the image as the rules allow.
func (c pullCase) fill() {
	for _, path := range []string{v1, manifestPath(c.platform.Descriptor), blobPath("hub/app", c.platform.Layers[0])} {
		c.nodes[0].do(http.MethodGet, path)
	}
	synctest.Wait()
}

// setQuota caches one tag, and then sets the quota of the project hub.
func (w *testCluster) setQuota(q *metav1.Quota) {
	w.up.AddImage("other", "filler")
	w.nodes[0].do(http.MethodGet, "hub/other/manifests/filler")
	w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetQuota{SetQuota: &metav1.SetQuota{Project: "hub", Quota: q}}}))
}

// setAccess replaces the access rules, so that the viewer may pull from one pattern.
func (w *testCluster) setAccess(repositories string, protections ...*metav1.Protection) {
	rule := &metav1.Rule{Name: "viewers", Who: []string{viewer}, Role: "viewer", Repositories: []string{repositories}}
	w.applyPolicy(&metav1.Policy{Rules: []*metav1.Rule{rule}, Protections: protections})
}

func immutableReleases() *metav1.Protection {
	return &metav1.Protection{Name: "releases", Repositories: []string{"**"}, Tags: []string{"v*"}, Move: []string{policy.Nobody}}
}

func (w *testCluster) requireScans() {
	scanners := &metav1.SetScanners{Scanners: []*metav1.Scanner{{Name: "s"}}}
	w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: scanners}}))
	w.setVerdictPolicy(&metav1.VerdictPolicy{Gates: []*metav1.Gate{
		{Name: "clean", Repositories: []string{"hub/**"}, Tags: []string{"v*"}, Severity: metav1.Severity_SEVERITY_HIGH, RefusePulls: true},
	}})
}

func newPullCase(w *testCluster) pullCase {
	w.setAccess("hub/**")
	w.must(w.setProxy(func(p *metav1.Proxy) { p.Namespaces = []string{"docker.io"} }))
	platform := w.up.AddImage("app", "", []byte("layer"))
	return pullCase{w, w.up.AddIndex("app", "", platform.Descriptor), platform}
}

func (c pullCase) publish() { c.up.AddIndex("app", "v1", c.platform.Descriptor) }

//test:no-replay
func TestEveryRouteAppliesEveryReasonForDenial(t *testing.T) {
	for _, reason := range denialReasons {
		for _, state := range cacheStates {
			routesPerCluster := 1
			if state.filled {
				routesPerCluster = len(pullRoutes)
			}
			t.Run(reason.name+"/"+state.name, func(t *testing.T) {
				for routes := range slices.Chunk(pullRoutes, routesPerCluster) {
					run(t, func(w *testCluster) {
						c := newPullCase(w)
						reason.arrange(c)
						c.publish()
						state.arrange(c)
						for _, route := range routes {
							w.equal(route.name, route.pull(c), reason.message == "" || (reason.policy && route.noPolicy))
						}
						body := string(w.nodes[2].do(http.MethodGet, v1, "As", viewer).body)
						if !state.filled && !strings.Contains(body, reason.message) { // an outage or a freeze has its own error
							w.Errorf("got %s, want an error with %q", body, reason.message)
						}
					})
				}
			})
		}
	}
}

func TestAnImmutableTagOverTheQuotaNeverGetsOtherContent(t *testing.T) {
	run(t, func(w *testCluster) {
		c := newPullCase(w)
		w.setAccess("hub/**", immutableReleases())
		w.setQuota(&metav1.Quota{Tags: 1})
		w.serves("over the quota", w.up.AddImage("app", "v1", []byte("original")))
		c.publish()
		for _, route := range pullRoutes {
			w.equal(route.name, route.pull(c), false)
		}
		w.setQuota(&metav1.Quota{Tags: 10})
		time.Sleep(fresh)
		w.equal("with room", c.resolves(), false)
		time.Sleep(fresh)
		w.serves("after the upstream has moved back", w.up.AddImage("app", "v1", []byte("original")))
	})
}

func TestThePolicyOfAnUncachedTagAppliesWhileANewerImageWaits(t *testing.T) {
	run(t, func(w *testCluster) {
		c := newPullCase(w)
		w.setQuota(&metav1.Quota{Tags: 1})
		w.setMinAge(minAge)
		w.requireSignatures("v*")
		c.publish()
		w.denies(v1)
		w.release(c.index)
		w.up.AddImage("app", "v1", []byte("newer"))
		for _, route := range pullRoutes {
			w.equal(route.name, route.pull(c), route.noPolicy)
		}
	})
}

func TestATagThatCannotBeRecordedIsServedOnlyWithoutRules(t *testing.T) {
	run(t, func(w *testCluster) {
		w.setAccess("hub/**", immutableReleases())
		w.requireSignatures("prod-*")
		reject := func(c *metav1.Command) error {
			if c.GetFollowTag() != nil || c.GetNoteUpstreamTag() != nil {
				return errNoQuorum
			}
			return nil
		}
		w.reject.Store(&reject)
		for tag, status := range map[string]int{"dev": 200, "prod-1": 503, "v1": 503} {
			w.up.AddImage("app", tag, []byte(tag))
			w.nodes[0].want(status, http.MethodHead, "hub/app/manifests/"+tag)
		}
	})
}

func TestOnlyARequestedPreheatCountsAsAPull(t *testing.T) {
	for method, want := range map[string]int{"system": 0, "password": 1} {
		run(t, func(w *testCluster) {
			c, n := newPullCase(w), w.nodes[0]
			c.publish()
			for reference, image := range map[string]remotetest.Image{"v1": c.index, c.platform.Digest.String(): c.platform} {
				_, err := n.oci.PullImage(w.Context(), policy.Identity{Method: method}, "hub/app", reference)
				w.must(err)
				time.Sleep(2 * time.Minute)
				w.view(func(v *meta.View) {
					pulls, err := v.Pulls("hub/app", w.packed(image.Descriptor))
					w.must(err)
					w.equal(method+" pulls", pulls.GetCount(), want)
				})
			}
			w.equal(method+" misses", n.proxy.Figures().Manifests.Misses, 2*want)
		})
	}
}

func TestARuntimeWaitsForTheSignaturesOfASlowUpstream(t *testing.T) {
	run(t, func(w *testCluster) {
		c := newPullCase(w)
		w.requireSignatures()
		w.signWithCosign(c.index.Descriptor)
		c.publish()
		w.up.Fail("", ".sig", 0, remotetest.Slow(3*time.Second))
		accept := c.index.MediaType + ", " + c.platform.MediaType
		w.nodes[0].want(200, http.MethodHead, v1, "As", viewer, "User-Agent", "containerd/v2", "Accept", accept)
	})
}
