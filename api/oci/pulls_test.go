package oci

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pullRig is a rig that runs in simulated time without sockets. It has the image a:v.
type pullRig struct {
	*rig
	digest   string
	noQuorum atomic.Bool
	stop     func()
}

func countPulls(t *testing.T, test func(*testing.T, *pullRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &pullRig{rig: &rig{t: t, url: "http://127.0.0.1", ledger: &countedLedger{}}, stop: func() {}}
		r.ledger.Ledger, r.client = r.newLedger(), &http.Client{Transport: r}
		r.ledger.reject = func(*metav1.Command) error {
			if r.noQuorum.Load() {
				return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum")
			}
			return nil
		}
		r.config = Config{Ledger: r.ledger, Store: mem.New(0), StoreName: "test", Access: staleAccess{},
			PullsIgnore: []string{Scanners, "user:mirror", "agent:*Nightly*"}, PullsMarker: filepath.Join(t.TempDir(), "marker")}
		r.restart()
		defer func() { r.stop() }()
		r.allow("user:mirror", "user:mirror2")
		r.digest = r.putManifest("a", "v", r.image("a", nil))
		test(t, r)
	})
}

func (r *pullRig) RoundTrip(req *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	r.handler.ServeHTTP(w, req)
	res := w.Result()
	res.Request = req
	return res, nil
}

func (r *pullRig) restart() {
	r.stop()
	h, err := New(r.config)
	r.must(err)
	ctx, cancel := context.WithCancel(r.t.Context())
	var run sync.WaitGroup
	run.Go(func() { h.Run(ctx) })
	r.handler, r.stop = h, func() { cancel(); run.Wait() }
	synctest.Wait()
}

func (r *pullRig) pull() { r.want(r.do("GET", "/v2/a/manifests/v", nil), 200) }

// pullState is the pull statistics in the ledger, and whether the marker file exists.
type pullState struct {
	pulls        int64
	lost, marked bool
}

func (r *pullRig) wantAfter(d time.Duration, want pullState) {
	r.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	_, err := os.Stat(r.config.PullsMarker)
	got := pullState{marked: err == nil}
	r.view(func(v *meta.View) error {
		row, err := v.Pulls("a", r.parse(r.digest))
		r.must(err)
		retention, err := v.Retention()
		got.pulls, got.lost = row.GetCount(), retention.State.GetPullsLost() != nil
		return err
	})
	if got != want {
		r.t.Fatalf("got %+v, want %+v", got, want)
	}
}

func TestUsersCountAsPullsAndMirrorsDoNot(t *testing.T) {
	countPulls(t, func(t *testing.T, r *pullRig) {
		var want pullState
		for _, c := range []struct {
			method, ref, header, value string
			status                     int
			counts                     int64
		}{
			{"GET", "v", "User-Agent", "docker/28.0.1 go/go1.23", 200, 1},
			{"GET", r.digest, "User-Agent", "", 200, 1},
			{"HEAD", "v", "User-Agent", "containerd/v2.0.0", 200, 1},
			{"HEAD", r.digest, "User-Agent", "buildkit/v0.20", 200, 0},
			{"GET", "v", "If-None-Match", `"` + r.digest + `"`, 304, 1},
			{"GET", "v", "User-Agent", "harbor-registry-client", 200, 1},
			{"GET", "v", "User-Agent", "Trivy/0.60.0", 200, 0},
			{"HEAD", "v", "User-Agent", "regclient/regsync (v0.8.2)", 200, 0},
			{"GET", "v", "User-Agent", "regclient/regctl (v0.8.2)", 200, 1},
			{"GET", "v", "User-Agent", "our nightly copy", 200, 0},
			{"GET", "v", "As", "user:mirror", 200, 0},
			{"GET", "v", "As", "user:mirror2", 200, 1},
			{"GET", "v", "As", "user:stranger", 403, 0},
		} {
			t.Log(c)
			r.want(r.do(c.method, "/v2/a/manifests/"+c.ref, nil, c.header, c.value), c.status)
			want.pulls += c.counts
			r.wantAfter(2*time.Minute, want)
		}
	})
}

func TestFirstPullIsReportedQuicklyAndRepeatsAreBatched(t *testing.T) {
	countPulls(t, func(t *testing.T, r *pullRig) {
		before := r.ledger.proposals.Load()
		r.pull()
		r.wantAfter(0, pullState{marked: true})
		r.wantAfter(2*time.Second, pullState{pulls: 1})
		for range 20 {
			r.pull()
			r.wantAfter(2*time.Second, pullState{pulls: 1, marked: true})
		}
		r.wantAfter(21*time.Second, pullState{pulls: 21})
		r.wantAfter(time.Hour, pullState{pulls: 21})
		if n := r.ledger.proposals.Load() - before; n != 2 {
			t.Errorf("%d proposals, want 2", n)
		}
		r.pull()
		r.wantAfter(2*time.Second, pullState{pulls: 22})
		r.digest = r.putManifest("a", "v", r.index())
		r.pull()
		r.wantAfter(2*time.Second, pullState{pulls: 1})
	})
}

func TestPullCountsSurviveQuorumLossAndRestart(t *testing.T) {
	countPulls(t, func(_ *testing.T, r *pullRig) {
		r.noQuorum.Store(true)
		r.pull()
		r.wantAfter(90*time.Second, pullState{marked: true})
		r.noQuorum.Store(false)
		r.wantAfter(2*time.Second, pullState{pulls: 1})
		r.pull()
		r.restart()
		r.wantAfter(time.Minute, pullState{pulls: 2})
	})
}

func TestUnreportedPullsAreMarkedLostAfterRestart(t *testing.T) {
	countPulls(t, func(_ *testing.T, r *pullRig) {
		r.noQuorum.Store(true)
		r.pull()
		for range 2 {
			r.restart()
			r.wantAfter(time.Minute, pullState{marked: true})
		}
		r.noQuorum.Store(false)
		r.wantAfter(2*time.Second, pullState{lost: true})
	})
}

func TestPullsOverLimitAreReportedAsLost(t *testing.T) {
	countPulls(t, func(_ *testing.T, r *pullRig) {
		r.pull()
		d := r.parse(r.digest)
		for i := range maxPulls {
			r.handler.pulls.add(strconv.Itoa(i), d)
		}
		r.pull()
		r.wantAfter(2*time.Second, pullState{pulls: 2, lost: true})
	})
}

func TestPullsAreReportedInSmallCommandsUnlessTimeIsShort(t *testing.T) {
	const manifests = 5000
	for _, c := range []struct {
		name        string
		latency     time.Duration
		shutdown    bool
		wantLargest int
	}{
		{"nearby leader", 5 * time.Millisecond, false, 100},
		{"distant leader", 250 * time.Millisecond, false, 1000},
		{"shutdown", 5 * time.Millisecond, true, 1000},
	} {
		t.Run(c.name, func(t *testing.T) {
			countPulls(t, func(t *testing.T, r *pullRig) {
				var total, largest int
				r.ledger.reject = func(command *metav1.Command) error {
					time.Sleep(c.latency)
					rows := len(command.GetAddPulls().GetPulls())
					total += rows
					largest = max(largest, rows)
					return nil
				}
				for i := range manifests {
					r.handler.pulls.add(strconv.Itoa(i), r.parse(r.digest))
				}
				if c.shutdown {
					r.stop()
				}
				r.wantAfter(4*time.Second, pullState{})
				if total != manifests || largest != c.wantLargest {
					t.Errorf("reported %d manifests, up to %d in a command; want %d and %d", total, largest, manifests, c.wantLargest)
				}
			})
		})
	}
}

func TestPullsAreNotBatchedWithoutMarkerFile(t *testing.T) {
	countPulls(t, func(_ *testing.T, r *pullRig) {
		r.must(os.Remove(filepath.Dir(r.config.PullsMarker)))
		for n := range int64(3) {
			r.pull()
			r.wantAfter(2*time.Second, pullState{pulls: n + 1})
		}
	})
}

func BenchmarkCountingAPull(b *testing.B) {
	h, err := New(Config{Ledger: &countedLedger{}, Store: mem.New(0), StoreName: "s", Access: staleAccess{}, PullsIgnore: []string{Scanners}})
	if err != nil {
		b.Fatal(err)
	}
	c := &call{Handler: h, route: route{name: "team/app"}, r: &http.Request{Header: http.Header{"User-Agent": {"containerd/v2.0.0"}}}}
	b.ReportAllocs()
	for b.Loop() {
		c.notePull("digest")
	}
}
