package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agentapi"
	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1/agentv1connect"
)

const (
	// pollTimeout is how long a report waits for tasks. It is below the idle timeouts of common load balancers.
	pollTimeout = 15 * time.Second
	// syncInterval is how often a node with waiting reports calls the leader.
	syncInterval = 250 * time.Millisecond
	// maxBatch limits the agents in one message between nodes, which must stay below 8 MiB.
	maxBatch = 500

	// The limits of a report. maxLabelBytes applies to all keys and values together.
	maxReportBytes           = 32 << 10
	maxLabels, maxLabelBytes = 200, 8 << 10
	maxWordBytes             = 80
	maxTextBytes             = 400
	// maxCount keeps the sum of a counter over all agents from overflowing.
	maxCount = 1 << 50
)

// poll is a report that waits for its response.
type poll struct {
	report *agentv1.ReportRequest
	// delivered is true if the leader has the report. polls.mu guards it.
	delivered bool
	// response has capacity 1. The code that removes the poll from polls.byAgent may send to it.
	response chan *agentv1.ReportResponse
}

// polls holds the reports that wait at this node.
type polls struct {
	mu      sync.Mutex // guards byAgent
	byAgent map[string]*poll
}

// Handler returns the path and the handler of FleetService. It must be placed behind agentapi.API.RequireCredential.
func (f *Fleet) Handler() (string, http.Handler) {
	return agentv1connect.NewFleetServiceHandler(fleetService{f},
		connect.WithReadMaxBytes(maxReportBytes), connect.WithCompressMinBytes(maxReportBytes))
}

// fleetService implements agentv1connect.FleetServiceHandler.
type fleetService struct{ *Fleet }

func (s fleetService) Report(ctx context.Context, req *agentv1.ReportRequest) (*agentv1.ReportResponse, error) {
	return s.report(ctx, agentapi.Caller(ctx), req)
}

func (f *Fleet) report(ctx context.Context, caller *agentv1.Agent, req *agentv1.ReportRequest) (*agentv1.ReportResponse, error) {
	p := &poll{report: cleanReport(req), response: make(chan *agentv1.ReportResponse, 1)}
	s := p.report.GetStatus()
	s.Id, s.Name, s.Address, s.Zone = caller.GetId(), caller.GetName(), caller.GetAddress(), caller.GetZone() // validated at enrollment
	if !f.polls.add(p) {
		return nil, connect.NewError(connect.CodeResourceExhausted, fmt.Errorf("this node has reports of %d agents already", maxAgents))
	}
	defer f.polls.remove(p)
	select {
	case res, ok := <-p.response:
		if !ok {
			return nil, connect.NewError(connect.CodeAborted,
				errors.New("a newer report has the same agent ID: hosts must not share a key"))
		}
		return res, nil
	case <-time.After(pollTimeout):
	case <-f.cfg.Draining:
		return nil, connect.NewError(connect.CodeUnavailable, errors.New("this node is shutting down"))
	case <-ctx.Done():
	}
	if !f.polls.remove(p) {
		return nil, connect.NewError(connect.CodeUnavailable,
			errors.New("the leader is unavailable, has agents disabled, or has too many agents"))
	}
	return &agentv1.ReportResponse{}, nil
}

// add replaces the agent's earlier poll. It returns false if the node has too many.
func (ps *polls) add(p *poll) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	id := p.report.GetStatus().GetId()
	if old := ps.byAgent[id]; old != nil {
		close(old.response)
	} else if len(ps.byAgent) >= maxAgents {
		return false
	}
	ps.byAgent[id] = p
	return true
}

// remove removes a poll, and reports whether the leader has its report.
func (ps *polls) remove(p *poll) (delivered bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if id := p.report.GetStatus().GetId(); ps.byAgent[id] == p {
		delete(ps.byAgent, id)
	}
	return p.delivered
}

// Run delivers this node's reports to the leader and responds to them, until ctx is done. It always returns nil.
func (f *Fleet) Run(ctx context.Context) error {
	for f.sleep(ctx, syncInterval) == nil {
		req, batch := f.polls.nextBatch()
		if len(batch) == 0 {
			health.Done(ctx, nil, time.Now().Add(syncInterval))
			continue
		}
		// After an error, the next call repeats the reports. Agents log the error if it lasts.
		res, err := callLeader(ctx, f, req, f.roster.Sync, agentv1.RosterServiceClient.Sync)
		health.Done(ctx, err, time.Now().Add(syncInterval))
		if err == nil {
			f.polls.respond(batch, res)
		}
	}
	health.Suspend(ctx) // The node is draining.
	<-ctx.Done()
	return nil
}

func (ps *polls) nextBatch() (req *agentv1.SyncRequest, batch []*poll) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	req = &agentv1.SyncRequest{}
	for id, p := range ps.byAgent {
		switch {
		case p.delivered:
			req.Waiting = append(req.Waiting, id)
		case len(req.GetReports()) < maxBatch:
			req.Reports = append(req.Reports, p.report)
		default:
			continue
		}
		batch = append(batch, p)
	}
	return req, batch
}

// respond ends the polls of a batch whose agents have old or new tasks. The others keep waiting.
func (ps *polls) respond(batch []*poll, res *agentv1.SyncResponse) {
	unknown := slices.Sorted(slices.Values(res.GetUnknown()))
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range batch {
		id := p.report.GetStatus().GetId()
		_, missing := slices.BinarySearch(unknown, id)
		p.delivered = !missing
		if response := res.GetResponses()[id]; p.delivered && ps.byAgent[id] == p && (response != nil || len(p.report.GetTasks()) > 0) {
			delete(ps.byAgent, id)
			p.response <- cmp.Or(response, &agentv1.ReportResponse{})
		}
	}
}

// cleanReport returns a copy of the fields that an agent may set, with printable text and within the limits.
func cleanReport(req *agentv1.ReportRequest) *agentv1.ReportRequest {
	count := func(n int64) int64 { return min(max(n, 0), maxCount) }
	in, traffic := req.GetStatus(), req.GetStatus().GetTraffic()
	s := &adminv1.AgentStatus{
		Platform:   cleanText(in.GetPlatform(), maxWordBytes),
		Release:    cleanText(in.GetRelease(), maxWordBytes),
		Problem:    cleanText(in.GetProblem(), maxTextBytes),
		CacheBytes: count(in.GetCacheBytes()),
		CacheLimit: count(in.GetCacheLimit()),
		Labels:     map[string]string{},
		Traffic: &adminv1.AgentTraffic{
			FromPeers:    count(traffic.GetFromPeers()),
			FromRegistry: count(traffic.GetFromRegistry()),
			FromCache:    count(traffic.GetFromCache()),
		},
	}
	size := 0
	for _, key := range slices.Sorted(maps.Keys(in.GetLabels())) {
		value := in.GetLabels()[key]
		size += len(key) + len(value)
		if size > maxLabelBytes || len(s.GetLabels()) == maxLabels {
			s.Problem = cmp.Or(s.GetProblem(), fmt.Sprintf("some labels are ignored: the limits are %d labels and %d bytes",
				maxLabels, maxLabelBytes))
			break
		}
		s.Labels[cleanText(key, len(key))] = cleanText(value, len(value))
	}
	out := &agentv1.ReportRequest{Status: s}
	for _, t := range req.GetTasks()[:min(len(req.GetTasks()), maxTasks)] {
		out.Tasks = append(out.Tasks, &agentv1.Task{
			Preheat:   cleanText(t.GetPreheat(), maxWordBytes),
			Digest:    cleanText(t.GetDigest(), maxTextBytes),
			DoneBytes: count(t.GetDoneBytes()),
			Finished:  t.GetFinished(),
			Error:     cleanText(t.GetError(), maxTextBytes),
			Permanent: t.GetPermanent(),
		})
	}
	return out
}

// cleanText returns the first limit bytes of s, with spaces in place of unprintable characters.
func cleanText(s string, limit int) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, strings.Clone(strings.ToValidUTF8(s[:min(len(s), limit)], "")))
}
