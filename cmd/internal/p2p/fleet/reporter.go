package fleet

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agent"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1/agentv1connect"
)

const (
	// progressInterval is the time between reports while tasks are running.
	progressInterval = time.Second
	// The delay after a failed report doubles from minReportDelay to maxReportDelay.
	minReportDelay, maxReportDelay = 100 * time.Millisecond, 5 * time.Second
	// taskRetryDelay delays the report of a temporary failure, and thereby the next attempt.
	taskRetryDelay = 3 * time.Second
)

// ReporterConfig configures RunReporter. Agent and Log are required.
type ReporterConfig struct {
	Agent *agent.Agent
	// Labels describe the host for selectors.
	Labels map[string]string
	// Version is the agent's release.
	Version string
	// Problem returns a description of a fault of the host's setup, or "". It is called up to four times a second.
	Problem func() string
	Log     *slog.Logger
}

// reporter is the agent's side of FleetService.
type reporter struct {
	ReporterConfig
	// taskFinished has capacity 1.
	taskFinished chan struct{}
	running      sync.WaitGroup

	mu    sync.Mutex // guards tasks and their fields
	tasks []*agentv1.Task
}

// RunReporter reports the agent's state to the registry and runs the preheat tasks that it gets, until ctx is done.
func RunReporter(ctx context.Context, cfg ReporterConfig) {
	r := &reporter{ReporterConfig: cfg, taskFinished: make(chan struct{}, 1)}
	defer r.running.Wait()
	client := agentv1connect.NewFleetServiceClient(cfg.Agent.Client(), cfg.Agent.Status().Registry,
		connect.WithReadMaxBytes(maxReportBytes))
	for delay, warned := minReportDelay, false; ctx.Err() == nil; {
		req := r.newReport()
		callCtx, cancel := context.WithTimeout(ctx, pollTimeout+2*callTimeout)
		res, err := client.Report(callCtx, req)
		cancel()
		if err != nil {
			// The agent logs failed logins itself.
			if delay == maxReportDelay && !warned && ctx.Err() == nil && cfg.Agent.Status().Enrolled {
				cfg.Log.WarnContext(ctx, "cannot report to the registry; retrying", "error", err)
				warned = true
			}
			agent.Sleep(ctx, delay/2+rand.N(delay/2), nil)
			delay = min(2*delay, maxReportDelay)
			continue
		}
		delay, warned = minReportDelay, false
		if r.updateTasks(ctx, req.GetTasks(), res.GetTasks()) {
			agent.Sleep(ctx, progressInterval, r.taskFinished)
		}
	}
}

func (r *reporter) newReport() *agentv1.ReportRequest {
	req := &agentv1.ReportRequest{}
	r.mu.Lock()
	for _, t := range r.tasks {
		req.Tasks = append(req.Tasks, proto.CloneOf(t))
	}
	r.mu.Unlock()
	s := r.Agent.Status() // after the tasks, so that it includes the bytes of the finished tasks
	status := &adminv1.AgentStatus{
		Platform:   runtime.GOOS + "/" + runtime.GOARCH,
		Release:    r.Version,
		Labels:     r.Labels,
		CacheBytes: s.CacheBytes,
		CacheLimit: s.CacheLimit,
		Traffic:    &adminv1.AgentTraffic{FromPeers: s.FromPeers, FromRegistry: s.FromRegistry, FromCache: s.FromCache},
	}
	if r.Problem != nil {
		status.Problem = r.Problem()
	}
	if s.CacheFailing {
		status.Problem = cmp.Or(status.GetProblem(), "the cache's disk has errors")
	}
	if s.EnrollError != "" {
		status.Problem = cmp.Or(status.GetProblem(), "cannot renew its login: "+s.EnrollError)
	}
	req.Status = status
	return cleanReport(req)
}

// updateTasks removes the tasks that were reported as finished, and starts the assigned tasks. It reports whether any remain.
func (r *reporter) updateTasks(ctx context.Context, reported, assigned []*agentv1.Task) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tasks = slices.DeleteFunc(r.tasks, func(t *agentv1.Task) bool {
		return findTask(reported, t.GetPreheat(), t.GetDigest()).GetFinished()
	})
	for _, a := range assigned {
		if len(r.tasks) < maxTasks && findTask(r.tasks, a.GetPreheat(), a.GetDigest()) == nil {
			t := &agentv1.Task{Preheat: a.GetPreheat(), Digest: a.GetDigest()}
			r.tasks = append(r.tasks, t)
			r.running.Go(func() { r.runTask(ctx, t, a.GetTicket()) })
		}
	}
	return len(r.tasks) > 0
}

func (r *reporter) runTask(ctx context.Context, t *agentv1.Task, ticket string) {
	err := r.Agent.Preheat(ctx, ticket, func(bytes int64) {
		r.mu.Lock()
		defer r.mu.Unlock()
		t.DoneBytes = bytes
	})
	permanent := errors.Is(err, agent.ErrNotCached)
	if err != nil && ctx.Err() == nil {
		r.Log.WarnContext(ctx, "cannot preheat a layer", "digest", t.GetDigest(), "error", err)
		if !permanent {
			agent.Sleep(ctx, taskRetryDelay, nil)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	t.Finished, t.Permanent = true, permanent
	if err != nil {
		t.Error = err.Error()
	}
	pace.Signal(r.taskFinished)
}

// findTask returns the task for one layer of a preheat, or nil.
func findTask(tasks []*agentv1.Task, preheat, digest string) *agentv1.Task {
	for _, t := range tasks {
		if t.GetPreheat() == preheat && t.GetDigest() == digest {
			return t
		}
	}
	return nil
}
