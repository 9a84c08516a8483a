package agent

import (
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agentapi"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

// startHolder returns a host that has pulled the layer and has stored its signatures.
func (f *fixture) startHolder(dir string) *host {
	h := f.startHostIn(dir, roomy)
	f.pull(h)()
	f.await("the signatures", func() bool {
		_, err := os.Stat(filepath.Join(h.holdingsDir(), f.layer.Digest))
		return err == nil
	})
	return h
}

func TestAHolderIsOfferedAfterTheNodeRestarts(t *testing.T) {
	f := newFixture(t, 1<<20)
	close(f.secondHalf)
	var node atomic.Pointer[agentapi.API]
	node.Store(f.api)
	f.serveWith(func(w http.ResponseWriter, r *http.Request) { node.Load().ServeHTTP(w, r) })
	holder := f.startHolder(t.TempDir())
	node.Store(f.newAPI())
	holder.renew(t.Context())
	f.pull(f.startHost(roomy))()
	f.checkCopies(1)
}

func TestAHolderIsWithdrawnWhenItStopsAndOfferedAfterItsRestart(t *testing.T) {
	f, dir := newFixture(t, 1<<20), t.TempDir()
	close(f.secondHalf)
	f.startHolder(dir).stop()
	if f.api.Tracked() != 0 {
		t.Fatal("the stopped agent is still offered")
	}
	f.startHostIn(dir, roomy)
	f.await("the offer", func() bool { return f.api.Tracked() == 1 })
	f.pull(f.startHost(roomy))()
	f.checkCopies(1)
}

func TestAPullOrPreheatOffersAnExpiredCopyAgain(t *testing.T) {
	for _, preheat := range []bool{false, true} {
		f := newFixture(t, 1<<20)
		close(f.secondHalf)
		h := f.startHolder(t.TempDir())
		h.leave(t.Context())
		h.locked(func() { clear(h.transfers) })
		if !preheat {
			f.pull(h)()
		} else if err := h.Preheat(t.Context(), f.ticket(h), func(int64) {}); err != nil {
			t.Fatal(err)
		}
		f.await("the offer", func() (held bool) {
			h.locked(func() { held = len(h.transfers) == 1 })
			return held && f.api.Tracked() == 1
		})
		f.pull(f.startHost(roomy))()
		f.checkCopies(1)
	}
}

func TestAnExpiredTicketOnlyAnnouncesACompleteCopy(t *testing.T) {
	f := newFixture(t, 1<<20)
	h, other := f.startHost(0), f.startHost(0)
	for name, c := range map[string]struct {
		owner    *host
		age      time.Duration
		next     int64
		accepted bool
	}{
		"complete":      {h, time.Hour, f.layer.Chunks(), true},
		"incomplete":    {h, time.Hour, 1, false},
		"too old":       {h, 2 * time.Hour, f.layer.Chunks(), false},
		"another agent": {other, time.Hour, f.layer.Chunks(), false},
	} {
		ticket, _ := f.signer.Sign(grant.Ticket, &agentv1.Grant{
			Agent: &agentv1.Agent{Id: c.owner.ID()}, Digest: f.layer.Digest, Size: f.layer.Size, Issued: time.Now().Add(-c.age).Unix(),
		})
		progress := &agentv1.Progress{Stripes: []*agentv1.Stripe{{Next: f.layer.Chunks()}, {Next: c.next}}}
		res, err := h.swarm.Announce(t.Context(), &agentv1.AnnounceRequest{Ticket: ticket, Progress: progress})
		if (err == nil) != c.accepted || res.GetPass() != "" || len(res.GetAssignments()) > 0 {
			t.Errorf("%s: got %v and %v", name, res, err)
		}
	}
}
