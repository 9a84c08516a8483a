package agent

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/tracker"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

// leaveTimeout limits the last call of an agent that stops.
const leaveTimeout = 2 * time.Second

// holding is the data that is needed to relay a cached layer. It is stored in a file with the name of the digest.
type holding struct {
	Layer grant.Layer `json:"layer"`
	// Ticket is that of the latest pull or preheat, which ended at the time Used.
	Ticket     string    `json:"ticket"`
	Used       time.Time `json:"used"`
	Signatures []byte    `json:"signatures"`
}

func (a *Agent) holdingsDir() string { return a.cfg.Cache.Dir + "-signatures" }

// recordUse makes the agent relay a cached layer for tracker.HolderLifetime from now. It does nothing if the queue is full.
func (a *Agent) recordUse(layer grant.Layer, ticket string) {
	select {
	case a.uses <- holding{Layer: layer, Ticket: ticket, Used: time.Now()}:
	default:
	}
}

// offerLayers keeps the cached layers in the trackers until ctx is done (AGENT-5).
func (a *Agent) offerLayers(ctx context.Context) {
	warn := func(err error) {
		if err != nil {
			a.cfg.Log.WarnContext(ctx, "cannot access the signatures of cached layers; some may not be relayed", "error", err)
		}
	}
	warn(a.loadHoldings())
	renew, prune := time.Tick(tracker.RenewInterval), time.Tick(10*time.Minute)
	for {
		select {
		case h := <-a.uses:
			warn(a.saveHolding(h))
			pace.Signal(a.renewNow)
		case <-a.renewNow:
			a.renew(ctx)
		case <-renew:
			a.renew(ctx)
		case <-prune:
			_, err := a.pruneHoldings()
			warn(err)
		case <-ctx.Done():
			a.leave(ctx)
			return
		}
	}
}

// pruneHoldings removes the files of evicted layers, and returns the paths of the others.
func (a *Agent) pruneHoldings() (kept []string, _ error) {
	files, err := os.ReadDir(a.holdingsDir())
	if errors.Is(err, fs.ErrNotExist) || !a.cache.Loaded() {
		return nil, nil
	}
	for _, file := range files {
		path := filepath.Join(a.holdingsDir(), file.Name())
		if _, complete := a.cache.Has(file.Name()); complete {
			kept = append(kept, path)
		} else {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return kept, err
}

// loadHoldings continues to relay the layers that the agent relayed before its restart.
func (a *Agent) loadHoldings() error {
	paths, err := a.pruneHoldings()
	for _, path := range paths {
		var h holding
		err = errors.Join(err, disk.ReadJSON(path, &h))
		if time.Since(h.Used) < tracker.HolderLifetime {
			a.hold(h)
		}
	}
	return err
}

// saveHolding adds the layer's signatures to h, relays the layer and stores h. It does nothing if the agent has no signatures.
func (a *Agent) saveHolding(h holding) error {
	path := filepath.Join(a.holdingsDir(), h.Layer.Digest)
	a.locked(func() {
		if t := a.transfers[h.Layer]; t != nil && !t.finished.IsZero() {
			h.Signatures = t.signatures
		}
	})
	if h.Signatures == nil {
		var stored holding
		err := disk.ReadJSON(path, &stored)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		h.Signatures = stored.Signatures
	}
	if !a.hold(h) {
		return nil
	}
	if err := os.MkdirAll(a.holdingsDir(), 0o700); err != nil {
		return err
	}
	return disk.WriteJSON(path, h)
}

// hold adds or replaces the completed transfer of a layer, and reports whether it did.
func (a *Agent) hold(h holding) bool {
	if len(h.Signatures) == 0 || int64(len(h.Signatures)) != h.Layer.Chunks()*grant.SignatureSize {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	old := a.transfers[h.Layer]
	downloading, full := old != nil && old.finished.IsZero(), old == nil && len(a.transfers) >= maxTransfers
	if downloading || full {
		return false
	}
	released := newWindow(h.Layer, h.Layer.Chunks())
	released.frames = nil
	a.transfers[h.Layer] = &transfer{a: a, layer: h.Layer, ticket: h.Ticket, window: released, signatures: h.Signatures, finished: h.Used}
	return true
}

// renew confirms the agent's complete copies, and announces those that a tracker does not have.
func (a *Agent) renew(ctx context.Context) {
	e := a.enrolled()
	if e == nil {
		return
	}
	req, held := &agentv1.RenewRequest{}, map[string]*transfer{}
	a.locked(func() {
		for layer, t := range a.transfers {
			if time.Since(t.finished) < tracker.HolderLifetime && e.keys.HasKeyOf(t.signatures) {
				held[layer.Digest] = t
				req.Layers = append(req.Layers, &agentv1.HeldLayer{Digest: layer.Digest, Size: layer.Size})
			}
		}
	})
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	unknown := a.callRenew(ctx, req)
	for _, layer := range unknown {
		if t := held[layer.GetDigest()]; t != nil {
			t.announceEnd(ctx, true)
		}
	}
	a.callRenew(ctx, &agentv1.RenewRequest{Layers: unknown}) // starts their leases
}

// leave removes the agent from the trackers. It works although ctx is done.
func (a *Agent) leave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	req := &agentv1.RenewRequest{Leaving: true}
	a.locked(func() {
		for layer := range a.transfers {
			req.Layers = append(req.Layers, &agentv1.HeldLayer{Digest: layer.Digest, Size: layer.Size})
		}
	})
	a.callRenew(ctx, req)
}

// callRenew returns the layers to announce again. After a failure, the leases expire unless a later call succeeds.
func (a *Agent) callRenew(ctx context.Context, req *agentv1.RenewRequest) []*agentv1.HeldLayer {
	if len(req.GetLayers()) == 0 {
		return nil
	}
	res, err := a.holders.Renew(ctx, req)
	if err != nil && connect.CodeOf(err) != connect.CodeUnimplemented { // older nodes need no renewals
		a.locked(func() { a.stats.TrackerFailures++ })
	}
	return res.GetUnknown()
}
