package oci

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// emptyRegion is a usable regional store that has no blob.
type emptyRegion struct{ push.Regions }

func (emptyRegion) Usable(context.Context) []push.RegionStore {
	return []push.RegionStore{{Accepts: true}}
}

func (emptyRegion) Reachable(context.Context, *metav1.Blob) bool { return false }

func TestUnreachableBlobIsUnknownOnlyToPushers(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Regions = emptyRegion{} })
	d := r.pushBlob("a", []byte("layer"))
	r.want(r.do("HEAD", "/v2/a/blobs/"+d, nil), http.StatusNotFound)
	r.want(r.do("POST", "/v2/b/blobs/uploads/?from=a&mount="+d, nil), http.StatusAccepted)
	r.pullOnly()
	r.want(r.do("HEAD", "/v2/a/blobs/"+d, nil), http.StatusOK)
}

// outdatedLedger is a recentLedger whose local reads include the node's own commands.
type outdatedLedger struct{ recentLedger }

func (l *outdatedLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	if read.Local {
		return l.Ledger.View(ctx, read, fn)
	}
	return l.recentLedger.View(ctx, read, fn)
}

func TestSmallPutOnAnOutdatedNode(t *testing.T) {
	patch := func(r *rig, upload, chunk string) {
		r.want(r.do("PATCH", upload, strings.NewReader(chunk)), http.StatusAccepted)
	}
	cancel := func(r *rig, upload string) { r.want(r.do("DELETE", upload, nil), http.StatusNoContent) }
	revoke := func(r *rig, _ string) {
		rule := &metav1.Rule{Name: "admin", Who: []string{"user:admin"}, Role: "admin", Repositories: []string{"**"}}
		apply := &metav1.ApplyPolicy{Policy: &metav1.Policy{Rules: []*metav1.Rule{rule}}, Sections: []string{"rules"}, Revision: 1}
		if _, err := r.ledger.Propose(t.Context(), &metav1.Command{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: apply}}); err != nil {
			r.t.Fatal(err)
		}
	}
	// The blob is "ab". The node has seen the chunk known, but neither the chunk missed nor the event.
	for name, c := range map[string]struct {
		known, missed, body string
		event               func(*rig, string)
		status              int
		trips               int64
	}{
		"whole":             {body: "ab", status: http.StatusCreated},
		"after a chunk":     {known: "ab", status: http.StatusCreated},
		"missed the start":  {missed: "a", body: "b", status: http.StatusCreated, trips: 1},
		"missed the end":    {known: "a", missed: "b", status: http.StatusCreated, trips: 1},
		"repeats the chunk": {missed: "ab", body: "ab", status: http.StatusCreated, trips: 2},
		"has more bytes":    {known: "ab", missed: "c", status: http.StatusBadRequest, trips: 2},
		"canceled":          {event: cancel, body: "ab", status: http.StatusNotFound, trips: 2},
		"revoked":           {event: revoke, body: "ab", status: http.StatusForbidden},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigWithRules(t)
			upload := r.begin("team/a")
			patch(r, upload, c.known)
			err := r.ledger.View(t.Context(), meta.Read{}, func(old *meta.View) error {
				patch(r, upload, c.missed)
				if c.event != nil {
					c.event(r, upload)
				}
				l := &outdatedLedger{recentLedger{Ledger: r.ledger, old: old}}
				r.config.Ledger = l
				_, url := r.node()
				r.want(r.do("PUT", url+upload+"&digest="+sha([]byte("ab")), strings.NewReader(c.body), "As", "user:developer"), c.status)
				if got := l.trips.Load(); got != c.trips {
					t.Errorf("%d linearizable reads, expected %d", got, c.trips)
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}
