package fleet

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// fillInterval is how often a preheat gets its progress from the leader.
	fillInterval = 500 * time.Millisecond
	// keepAliveInterval is the time between messages while a pull-through cache fetches the image.
	keepAliveInterval = 2 * time.Second
)

// preheat is one preheat, on the node that runs it.
type preheat struct {
	*Fleet
	caller policy.Identity
	req    *adminv1.PreheatRequest
	// digest is the image's digest.
	digest string
	// hosts holds the selected hosts in the order of their names. byID has the same values.
	hosts []*adminv1.PreheatHost
	byID  map[string]*adminv1.PreheatHost
	// groups holds the unfinished hosts and their layers, by platform.
	groups map[string]*agentv1.FillGroup
}

// Preheat downloads an image's large layers to the selected hosts, and passes the progress to send. Failed hosts are not an
// error; the last message lists them. It authorizes the pull for caller, but not the use of the hosts.
func (f *Fleet) Preheat(
	ctx context.Context, caller policy.Identity, req *adminv1.PreheatRequest, send func(*adminv1.PreheatResponse) error,
) error {
	if f.cfg.Allowed != nil {
		if err := f.cfg.Allowed(); err != nil {
			return err
		}
	}
	p := f.newPreheat(caller, req)
	err := keepAlive(ctx, send, func(ctx context.Context) error { return p.prepare(ctx, req.GetHosts()) })
	if err == nil {
		err = p.run(ctx, send)
	}
	p.count(err)
	return err
}

func (f *Fleet) newPreheat(caller policy.Identity, req *adminv1.PreheatRequest) *preheat {
	return &preheat{Fleet: f, caller: caller, req: req, byID: map[string]*adminv1.PreheatHost{}, groups: map[string]*agentv1.FillGroup{}}
}

// count adds the result of the preheat to the metrics.
func (p *preheat) count(err error) {
	if err == nil && p.progress().GetFailedHosts() == 0 {
		p.succeeded.Add(1)
	} else {
		p.failed.Add(1)
	}
}

// keepAlive calls work, and meanwhile sends empty messages so that a load balancer does not close the stream.
func keepAlive(ctx context.Context, send func(*adminv1.PreheatResponse) error, work func(context.Context) error) error {
	done := make(chan error, 1)
	go func() { done <- work(ctx) }()
	for {
		select {
		case err := <-done:
			return err
		case <-time.After(keepAliveInterval):
			_ = send(&adminv1.PreheatResponse{}) // if the client has disconnected, ctx ends the work
		}
	}
}

// prepare selects the hosts that match any of the selectors, and pulls the manifests of their platforms.
func (p *preheat) prepare(ctx context.Context, selectors ...string) error {
	if _, ok := parsePlatform(p.req.GetPlatform()); !ok && p.req.GetPlatform() != "" {
		return meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_UNSPECIFIED,
			"platform: got %.80q, expected OS/ARCHITECTURE[/VARIANT], such as linux/amd64", p.req.GetPlatform())
	}
	for _, hosts := range selectors {
		if err := p.addHosts(ctx, hosts); err != nil {
			return err
		}
	}
	if len(p.groups) == 0 {
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_NODE,
			"no selected host has an agent that is online: see `pontoon agent list`; to select hosts by name, write 'name=host-1|host-2'")
	}
	image, err := p.cfg.Pull(ctx, p.caller, p.req.GetRepository(), cmp.Or(p.req.GetDigest(), p.req.GetTag()))
	if err != nil {
		return err
	}
	p.digest = image.Digest
	for _, platform := range slices.Sorted(maps.Keys(p.groups)) {
		if err := p.addLayers(ctx, image, platform); err != nil {
			return err
		}
	}
	return nil
}

func (p *preheat) addHosts(ctx context.Context, hosts string) error {
	for req := (&adminv1.ListAgentsRequest{Hosts: hosts, PageSize: maxBatch}); ; {
		page, err := p.List(ctx, req)
		if err != nil {
			return err
		}
		for _, a := range page.GetAgents() {
			if p.byID[a.GetId()] != nil {
				continue
			}
			h := &adminv1.PreheatHost{
				Id:       a.GetId(),
				Name:     a.GetName(),
				Platform: cmp.Or(p.req.GetPlatform(), a.GetPlatform()),
				State:    StateOffline,
			}
			p.hosts, p.byID[h.GetId()] = append(p.hosts, h), h
			if a.GetOnline() {
				group := cmp.Or(p.groups[h.GetPlatform()], &agentv1.FillGroup{})
				h.State, group.Agents, p.groups[h.GetPlatform()] = stateRunning, append(group.Agents, h.GetId()), group
			}
		}
		req.PageToken = page.GetNextPageToken()
		if req.GetPageToken() == "" {
			return nil
		}
	}
}

// addLayers adds the large layers of a platform to its group. If the image lacks the platform, the group's hosts fail.
func (p *preheat) addLayers(ctx context.Context, image oci.Image, platform string) error {
	layers, problem, err := p.layersOf(ctx, image, platform)
	if err != nil {
		return err
	}
	group, size := p.groups[platform], int64(0)
	for _, layer := range layers {
		if layer.Size >= max(p.cfg.MinSize, 1) {
			group.Layers, size = append(group.Layers, &agentv1.FillLayer{Digest: layer.Digest, Size: layer.Size}), size+layer.Size
		}
	}
	for _, id := range group.GetAgents() {
		h := p.byID[id]
		h.TotalBytes = size
		if problem != "" {
			h.State, h.Error = StateFailed, problem
		}
	}
	return nil
}

// run has the leader assign the layers, until all hosts have finished. Each call describes all remaining work, so a new leader
// can continue.
func (p *preheat) run(ctx context.Context, send func(*adminv1.PreheatResponse) error) error {
	id := rand.Text()
	fill := func(ctx context.Context, groups []*agentv1.FillGroup) (*agentv1.FillResponse, error) {
		return callLeader(ctx, p.Fleet, &agentv1.FillRequest{Preheat: id, Groups: groups}, p.roster.Fill, agentv1.RosterServiceClient.Fill)
	}
	defer func() { _, _ = fill(context.WithoutCancel(ctx), nil) }() // after an error, the lease expires
	for p.removeFinished(); len(p.groups) > 0; {
		err := p.retry(ctx, func() error {
			res, err := fill(ctx, slices.Collect(maps.Values(p.groups)))
			for _, result := range res.GetHosts() {
				if h := p.byID[result.GetId()]; h != nil {
					h.State, h.Error, h.DoneBytes = result.GetState(), result.GetError(), result.GetDoneBytes()
				}
			}
			return err
		})
		p.removeFinished()
		if err == nil && len(p.groups) > 0 {
			if err = send(p.progress()); err == nil {
				err = p.sleep(ctx, fillInterval)
			}
		}
		if err != nil {
			return err
		}
	}
	last := p.progress()
	last.Finished, last.Hosts = true, p.hosts
	return send(last)
}

func (p *preheat) removeFinished() {
	maps.DeleteFunc(p.groups, func(_ string, group *agentv1.FillGroup) bool {
		group.Agents = slices.DeleteFunc(group.Agents, func(id string) bool { return p.byID[id].GetState() != stateRunning })
		return len(group.GetAgents()) == 0
	})
}

func (p *preheat) progress() *adminv1.PreheatResponse {
	out := &adminv1.PreheatResponse{Digest: p.digest}
	for _, h := range p.hosts {
		switch h.GetState() {
		case StateOffline:
			continue
		case StateDone:
			out.DoneHosts++
		case StateFailed:
			out.FailedHosts++
		}
		out.TotalHosts++
		out.TotalBytes += h.GetTotalBytes()
		out.DoneBytes += h.GetDoneBytes()
	}
	return out
}
