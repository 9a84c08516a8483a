package fleet

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agent"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/cmd/internal/selector"
	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

const (
	// maxAgents limits the roster, and the reports that wait at one node.
	maxAgents = 5000
	// An agent is offline if no report of it has waited at a node for offlineAfter, and is removed after forgetAfter.
	offlineAfter, forgetAfter = 15 * time.Second, 10 * time.Minute
	// replacedAfter applies instead of forgetAfter while another agent has the same name. A replaced pod has a new key.
	replacedAfter = 3 * time.Second
	// rebuildTime is how long a new leader considers its roster incomplete. After an outage, agents are waiting to retry.
	rebuildTime = maxReportDelay + time.Second
)

var errNoLeader = status.Error(codes.Unavailable, "the cluster has no leader, or is changing its leader")

// roster implements agentv1.RosterServiceServer. Its methods fail unless this node is the leader.
type roster struct {
	agentv1.UnimplementedRosterServiceServer
	ticket func(agentID string, layer grant.Layer) (string, error)

	mu sync.Mutex // guards the fields below
	// hosts is keyed by agent ID. It is nil unless this node is the leader, which it has been since elected.
	hosts   map[string]*host
	elected time.Time
	// fills holds the running preheats, oldest first.
	fills []*fill
	// The counters sum the increases between consecutive reports, so that they continue if an agent restarts or is removed.
	fromPeers, fromRegistry, fromCache float64
}

// host is an entry of the roster.
type host struct {
	// report is replaced but never modified.
	report *agentv1.ReportRequest
	seen   time.Time
	clones cloneDetector
}

func (h *host) problem(now time.Time) string {
	return cmp.Or(h.clones.problem(now), h.report.GetStatus().GetProblem())
}

func (h *host) isOnline(now time.Time) bool { return now.Sub(h.seen) < offlineAfter }

// lookup returns the host's value for a key of a selector.
func (h *host) lookup(key string) (string, bool) {
	switch s := h.report.GetStatus(); key {
	case "name":
		return s.GetName(), true
	case "zone":
		return s.GetZone(), s.GetZone() != ""
	case "platform":
		return s.GetPlatform(), true
	default:
		value, ok := s.GetLabels()[key]
		return value, ok
	}
}

// sortKey orders hosts by name. It is also the page token.
func (h *host) sortKey() string {
	return h.report.GetStatus().GetName() + " " + h.report.GetStatus().GetId()
}

// Lead keeps the roster until ctx is done. It is a leader job, and always returns nil.
func (f *Fleet) Lead(ctx context.Context) error {
	f.roster.reset(map[string]*host{})
	defer f.roster.reset(nil)
	for ctx.Err() == nil {
		agent.Sleep(ctx, time.Second, nil)
		f.roster.expire()
		health.Done(ctx, nil, time.Now().Add(time.Second))
	}
	return nil
}

func (r *roster) reset(hosts map[string]*host) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hosts, r.fills, r.elected = hosts, nil, time.Now()
}

// expire removes abandoned preheats, and agents that have stopped or were replaced.
func (r *roster) expire() {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, full, reporting := time.Now(), len(r.hosts) >= maxAgents, map[string]bool{}
	for _, h := range r.hosts {
		if now.Sub(h.seen) <= replacedAfter {
			reporting[h.report.GetStatus().GetName()] = true
		}
	}
	maps.DeleteFunc(r.hosts, func(_ string, h *host) bool {
		silence := now.Sub(h.seen)
		evicted := full && !h.isOnline(now)
		replaced := silence > replacedAfter && reporting[h.report.GetStatus().GetName()]
		return silence > forgetAfter || evicted || replaced
	})
	r.fills = slices.DeleteFunc(r.fills, func(f *fill) bool { return now.Sub(f.renewed) > fillLease })
}

// Sync implements agentv1.RosterServiceServer.
func (r *roster) Sync(_ context.Context, req *agentv1.SyncRequest) (*agentv1.SyncResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hosts == nil {
		return nil, errNoLeader
	}
	ids := slices.Clone(req.GetWaiting())
	for _, report := range req.GetReports() {
		r.record(report)
		ids = append(ids, report.GetStatus().GetId())
	}
	res, now := &agentv1.SyncResponse{Responses: map[string]*agentv1.ReportResponse{}}, time.Now()
	for _, id := range ids {
		h := r.hosts[id]
		if h == nil {
			res.Unknown = append(res.Unknown, id)
			continue
		}
		h.seen = now
		if len(res.GetResponses()) == maxBatch { // the next call continues
			continue
		}
		tasks, err := r.assign(id, h.report.GetTasks())
		if err != nil {
			return nil, err
		}
		if len(tasks) > 0 {
			res.Responses[id] = &agentv1.ReportResponse{Tasks: tasks}
		}
	}
	return res, nil
}

// record stores a report, unless it is of a new agent and the roster is full.
func (r *roster) record(report *agentv1.ReportRequest) {
	id := report.GetStatus().GetId()
	h := &host{report: report}
	if old := r.hosts[id]; old != nil {
		h.clones = old.clones
		h.clones.observe(old.report.GetStatus(), report.GetStatus(), time.Now())
		before, after := old.report.GetStatus().GetTraffic(), report.GetStatus().GetTraffic()
		r.fromPeers += float64(max(0, after.GetFromPeers()-before.GetFromPeers()))
		r.fromRegistry += float64(max(0, after.GetFromRegistry()-before.GetFromRegistry()))
		r.fromCache += float64(max(0, after.GetFromCache()-before.GetFromCache()))
	} else if len(r.hosts) >= maxAgents {
		return
	}
	r.hosts[id] = h
	for _, f := range r.fills {
		if p := f.hosts[id]; p != nil {
			p.update(f.id, report.GetTasks())
		}
	}
}

// List implements agentv1.RosterServiceServer. With a page size of 0, it returns only the summary.
func (r *roster) List(_ context.Context, wrapped *agentv1.ListRequest) (*agentv1.ListResponse, error) {
	req := wrapped.GetRequest()
	selected, err := selector.Parse(req.GetHosts())
	if err != nil {
		return nil, err
	}
	hosts, summary := r.selectHosts(selected)
	if summary == nil {
		return nil, errNoLeader
	}
	out, size, now := &adminv1.ListAgentsResponse{Summary: summary}, min(int(req.GetPageSize()), maxBatch), time.Now()
	hosts = slices.DeleteFunc(hosts, func(h host) bool { return size <= 0 || h.sortKey() <= req.GetPageToken() })
	slices.SortFunc(hosts, func(a, b host) int { return cmp.Compare(a.sortKey(), b.sortKey()) })
	if size > 0 && len(hosts) > size {
		hosts, out.NextPageToken = hosts[:size], hosts[size-1].sortKey()
	}
	for _, h := range hosts {
		s := proto.CloneOf(h.report.GetStatus())
		s.Online, s.Seen, s.Problem = h.isOnline(now), timestamppb.New(h.seen), h.problem(now)
		out.Agents = append(out.Agents, s)
	}
	return &agentv1.ListResponse{Response: out}, nil
}

// selectHosts returns copies of the selected hosts, and their totals. The totals are nil unless this node is the leader.
func (r *roster) selectHosts(selected selector.Selector) (hosts []host, sum *adminv1.AgentSummary) {
	now := time.Now()
	r.mu.Lock()
	if r.hosts != nil {
		sum = &adminv1.AgentSummary{Traffic: &adminv1.AgentTraffic{}, Incomplete: now.Sub(r.elected) < rebuildTime}
	}
	for _, h := range r.hosts {
		hosts = append(hosts, *h)
	}
	r.mu.Unlock()
	hosts = slices.DeleteFunc(hosts, func(h host) bool { return !selected.Matches(h.lookup) })
	for _, h := range hosts {
		s := h.report.GetStatus()
		sum.Traffic.FromPeers += s.GetTraffic().GetFromPeers()
		sum.Traffic.FromRegistry += s.GetTraffic().GetFromRegistry()
		sum.Traffic.FromCache += s.GetTraffic().GetFromCache()
		if !h.isOnline(now) {
			sum.Offline++
			continue
		}
		sum.Online++
		if h.problem(now) != "" {
			sum.Problems++
		}
	}
	return hosts, sum
}

// Stats returns this node's values for the metrics.
func (f *Fleet) Stats() metrics.FleetStats {
	r := &f.roster
	_, sum := r.selectHosts(nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	return metrics.FleetStats{
		Online:       int(sum.GetOnline()),
		Offline:      int(sum.GetOffline()),
		Problems:     int(sum.GetProblems()),
		Preheating:   len(r.fills),
		FromPeers:    r.fromPeers,
		FromRegistry: r.fromRegistry,
		FromCache:    r.fromCache,
		Succeeded:    f.succeeded.Load(),
		Failed:       f.failed.Load(),
	}
}
