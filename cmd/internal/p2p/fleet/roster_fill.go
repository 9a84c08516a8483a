package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

const (
	// maxFills limits the preheats that run at once.
	maxFills = 32
	// fillLease is how long a preheat continues without a call of Fill.
	fillLease = 5 * time.Second
	// maxTasks limits the layers that an agent preheats at once. It leaves half of the agent's downloads for pulls.
	maxTasks = 3
	// maxAttempts limits the attempts of one agent to download one layer.
	maxAttempts = 3
)

// The values of PreheatHost.state.
const (
	stateRunning = "running"
	StateDone    = "done"
	StateFailed  = "failed"
	StateOffline = "offline"
)

// fill is the leader's state of one preheat.
type fill struct {
	id               string
	started, renewed time.Time
	// hosts is keyed by agent ID.
	hosts map[string]*hostFill
}

// hostFill is the progress of one preheat on one host. All hosts download the layers in the same order, so that they share them.
type hostFill struct {
	// queued holds the layers that were not assigned yet. Hosts share its array.
	queued []*agentv1.FillLayer
	active []*activeLayer
	// doneBytes is the size of the finished layers.
	doneBytes int64
	// problem is the first reason why the host will not have all layers.
	problem string
}

type activeLayer struct {
	grant.Layer
	doneBytes int64
	failures  int
}

func (p *hostFill) isFinished() bool { return len(p.queued) == 0 && len(p.active) == 0 }

// Fill implements agentv1.RosterServiceServer. A request without groups ends the preheat.
func (r *roster) Fill(_ context.Context, req *agentv1.FillRequest) (*agentv1.FillResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	res, now := &agentv1.FillResponse{}, time.Now()
	isRequested := func(f *fill) bool { return f.id == req.GetPreheat() }
	i := slices.IndexFunc(r.fills, isRequested)
	switch {
	case r.hosts == nil:
		return nil, errNoLeader
	case len(req.GetGroups()) == 0:
		r.fills = slices.DeleteFunc(r.fills, isRequested)
		return res, nil
	case i < 0 && len(r.fills) >= maxFills:
		return nil, status.Errorf(codes.ResourceExhausted, "%d preheats are running already: try again later", maxFills)
	case i < 0:
		i, r.fills = len(r.fills), append(r.fills, &fill{id: req.GetPreheat(), started: now, hosts: map[string]*hostFill{}})
	}
	f := r.fills[i]
	f.renewed = now
	for _, group := range req.GetGroups() {
		for _, id := range group.GetAgents() {
			h, p := r.hosts[id], f.hosts[id]
			if p == nil {
				p = newHostFill(h, group.GetLayers())
				f.hosts[id] = p
			}
			// A new leader waits for the agents that it does not have yet.
			lost := (h != nil && !h.isOnline(now)) || (h == nil && now.Sub(f.started) > offlineAfter)
			if lost && !p.isFinished() {
				p.queued, p.active, p.problem = nil, nil, "the agent went offline"
			}
			if h != nil { // only one of the hosts that share a key gets each layer
				p.problem = cmp.Or(p.problem, h.clones.problem(now))
			}
			res.Hosts = append(res.Hosts, p.result(id))
		}
	}
	return res, nil
}

// newHostFill returns the initial progress of a host, which may be nil. It fails if the layers would evict each other.
func newHostFill(h *host, layers []*agentv1.FillLayer) *hostFill {
	if h == nil {
		return &hostFill{queued: layers}
	}
	size, limit := int64(0), h.report.GetStatus().GetCacheLimit()
	for _, layer := range layers {
		if layer.GetSize() <= limit/2 { // the agent rejects larger layers
			size += layer.GetSize()
		}
	}
	if size > limit {
		return &hostFill{problem: fmt.Sprintf("the image needs %s, but the agent's cache holds %s: "+
			"free disk space, or raise the limit with `pontoon agent --cache-size SIZE`",
			units.Bytes(size), units.Bytes(limit))}
	}
	return &hostFill{queued: layers}
}

func (p *hostFill) result(id string) *adminv1.PreheatHost {
	out := &adminv1.PreheatHost{Id: id, State: stateRunning, Error: p.problem, DoneBytes: p.doneBytes}
	for _, layer := range p.active {
		out.DoneBytes += layer.doneBytes
	}
	if p.isFinished() {
		out.State = StateDone
		if p.problem != "" {
			out.State = StateFailed
		}
	}
	return out
}

// update applies the tasks of an agent's report.
func (p *hostFill) update(preheat string, tasks []*agentv1.Task) {
	p.active = slices.DeleteFunc(p.active, func(layer *activeLayer) bool {
		t := findTask(tasks, preheat, layer.Digest)
		layer.doneBytes = min(t.GetDoneBytes(), layer.Size)
		if !t.GetFinished() {
			return false
		}
		if t.GetError() == "" {
			p.doneBytes += layer.Size
			return true
		}
		layer.failures++
		if layer.failures < maxAttempts && !t.GetPermanent() {
			return false
		}
		p.problem = cmp.Or(p.problem, fmt.Sprintf("layer %.19s (%s): %s", layer.Digest, units.Bytes(layer.Size), t.GetError()))
		return true
	})
}

// assign returns the tasks that an agent should start, from its oldest unfinished preheat. reported holds its last report's tasks.
// Tasks are assigned again until a report shows them, so a lost response or a restart of the agent does no harm.
func (r *roster) assign(id string, reported []*agentv1.Task) (tasks []*agentv1.Task, err error) {
	i := slices.IndexFunc(r.fills, func(f *fill) bool { return f.hosts[id] != nil && !f.hosts[id].isFinished() })
	if i < 0 {
		return nil, nil
	}
	f, p := r.fills[i], r.fills[i].hosts[id]
	for ; len(p.active) < maxTasks && len(p.queued) > 0; p.queued = p.queued[1:] {
		p.active = append(p.active, &activeLayer{Layer: grant.Layer{Digest: p.queued[0].GetDigest(), Size: p.queued[0].GetSize()}})
	}
	for _, layer := range p.active {
		if t := findTask(reported, f.id, layer.Digest); t == nil || t.GetFinished() {
			ticket, err := r.ticket(id, layer.Layer)
			if err != nil {
				return nil, err
			}
			tasks = append(tasks, &agentv1.Task{Preheat: f.id, Digest: layer.Digest, Ticket: ticket})
		}
	}
	return tasks, nil
}
