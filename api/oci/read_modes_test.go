package oci

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// recentLedger serves recent reads from an old View, and counts the reads that would contact the leader.
type recentLedger struct {
	meta.Ledger
	old   *meta.View
	trips atomic.Int64
}

func (l *recentLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	if read.Recent || read.Local {
		return fn(l.old)
	}
	l.trips.Add(1)
	return l.Ledger.View(ctx, read, fn)
}

func TestOnlySuccessfulPullsByDigestUseRecentState(t *testing.T) {
	for _, enabled := range []bool{false, true} {
		r := newRig(t, nil)
		blocked := r.runnable("blocked")
		r.putManifest("a", "prod", blocked)
		r.scanned(blocked, &metav1.Finding{Id: "CVE-1", Package: "xz", Fixed: "2", Severity: metav1.Severity_SEVERITY_HIGH})
		r.gate(0, true)
		known, layer := r.putManifest("b", "v", r.image("b", nil)), r.pushBlob("b", []byte("old"))
		err := r.ledger.View(t.Context(), meta.Read{}, func(old *meta.View) error {
			l := &recentLedger{Ledger: r.ledger, old: old}
			r.config.Ledger, r.config.RecentPulls = l, enabled
			_, url := r.node()
			expect := func(method, path string, status int, local bool) {
				t.Helper()
				r.want(r.do(method, url+"/v2/"+path, nil), status)
				if trips := l.trips.Swap(0); trips > 1 || (trips == 0) != (local && enabled) {
					t.Errorf("%s %s with RecentPulls %t: %d round trips", method, path, enabled, trips)
				}
			}
			newer := r.putManifest("b", "w", r.image("b", nil, []byte("new")))
			r.gate(1, false)
			expect("HEAD", "b/blobs/"+layer, http.StatusOK, false) // the caller may push
			r.pullOnly()
			expect("HEAD", "b/blobs/"+layer, http.StatusOK, true)
			expect("GET", "b/blobs/"+layer, http.StatusOK, true)
			expect("GET", "b/manifests/"+known, http.StatusOK, true)
			expect("GET", "b/manifests/v", http.StatusOK, false)
			expect("GET", "b/manifests/"+newer, http.StatusOK, false)
			expect("GET", "b/blobs/"+sha([]byte("new")), http.StatusOK, false)
			expect("GET", "b/blobs/"+sha([]byte("absent")), http.StatusNotFound, false)
			expect("GET", "a/manifests/"+sha(blocked), http.StatusOK, false)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// slowLeaderLedger simulates an election with cluster.reads.stale: only reads for a write wait for the new leader.
type slowLeaderLedger struct{ meta.Ledger }

func (l slowLeaderLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	return l.Ledger.View(ctx, read, func(v *meta.View) error {
		if !read.ForWrite && !read.Local {
			v.MarkStale()
		}
		return fn(v)
	})
}

func TestAPushWaitsForASlowLeaderDespiteStaleReads(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Ledger = slowLeaderLedger{c.Ledger} })
	r.want(r.do("HEAD", "/v2/a/blobs/"+sha(nil), nil), http.StatusNotFound)
	r.want(r.do("PUT", r.begin("a")+"?digest="+sha(nil), nil), http.StatusCreated)
	r.want(r.do("POST", "/v2/b/blobs/uploads/?from=a&mount="+sha(nil), nil), http.StatusCreated)
	r.putManifest("a", "v", r.image("a", nil))
}
