package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/pulse"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// leaderLoop opens each term that this node wins, and runs the leader jobs until the term ends.
type leaderLoop struct {
	id            string
	cfg           *Config
	log           *slog.Logger
	dir           *directory
	raft          *raftHandle
	state         *meta.State
	leaderChanges *notifier
	pulse         *pulse.Pulse
	elections     *elections
	term          *leaderTerm
	jobs          []Duty
	// running has the jobs of all terms.
	running sync.WaitGroup
}

const (
	// openRetry is the delay before a failed attempt to open a term is retried.
	openRetry = 50 * time.Millisecond
	// A failed leader job is retried after jobRetryInitial, doubling up to jobRetryMax.
	jobRetryInitial = 500 * time.Millisecond
	jobRetryMax     = 30 * time.Second
)

// Leadership describes one term in which this node is the leader.
type Leadership struct {
	// Term is the Raft term.
	Term uint64
}

// Duty is a job that runs only on the leader. Run is called after the term's OpenTerm command is applied. It must return
// promptly when ctx ends, which happens when the leadership ends. A job resumes from the replicated state, and all its
// effects are proposals (CLUSTER-3). An error or panic is logged, and Run is retried with backoff. Returning nil ends the
// job for this term. On one node, calls of Run never overlap, but another job of an earlier term may still be returning.
type Duty struct {
	Name string
	Run  func(ctx context.Context, l Leadership) error
}

// errLeadershipLost is the cause with which the context of leader jobs is canceled.
var errLeadershipLost = errors.New("this node is no longer the leader")

// run waits for this node to be elected and leads each term that it wins:
//
//	follower ─elected─► open the term ─► run jobs ─term ends─► cancel jobs ─► follower
func (l *leaderLoop) run(ctx context.Context) error {
	if err := l.elections.load(l.cfg.DataDir); err != nil {
		l.log.Warn("failed to load the election history; the status omits elections that this node won before it started", "error", err)
	}
	defer l.running.Wait()
	for i, d := range l.jobs {
		l.jobs[i] = serialize(d)
	}
	for ctx.Err() == nil {
		next := l.leaderChanges.next()
		if term, isLeader := l.raft.isLeader(); isLeader {
			if err := l.leadTerm(ctx, term); err != nil && ctx.Err() == nil {
				l.log.Warn("failed to act as leader", "term", term, "error", err)
				pace.Sleep(ctx, openRetry)
			}
			continue
		}
		select {
		case <-ctx.Done():
		case <-next:
		}
	}
	return nil
}

// serialize makes each run of a job wait until the previous run has returned. A job that waits for long is reported as overdue.
func serialize(d Duty) Duty {
	turn := make(chan struct{}, 1)
	return Duty{Name: d.Name, Run: func(ctx context.Context, l Leadership) error {
		select {
		case turn <- struct{}{}:
			defer func() { <-turn }()
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return d.Run(ctx, l)
	}}
}

// leadTerm opens the term, starts the leader jobs, and cancels them when the term ends. It does not wait for them, because a job
// that is blocked in a system call would keep this node from opening its next term.
func (l *leaderLoop) leadTerm(ctx context.Context, term uint64) error {
	o, err := l.openTerm(term)
	if err != nil {
		return fmt.Errorf("open term: %w", err)
	}
	l.term.opened.Store(o)

	cause, silent := l.pulse.Elected(term)
	l.elections.add(Election{Term: term, At: time.Now(), NodeID: l.id, Cause: cause, Silence: silent})
	l.log.Info("this node is now the leader",
		"term", term, "cause", cause, "before", l.pulse.Before(), "silence", silent.Round(time.Millisecond))
	defer l.log.Info("this node is no longer the leader", "term", term)

	var saving sync.WaitGroup
	defer saving.Wait()
	ctx, end := context.WithCancelCause(ctx)
	defer end(errLeadershipLost)
	saving.Go(func() {
		if err := l.elections.save(l.cfg.DataDir); err != nil {
			l.log.Warn("failed to save the election history; the status will omit this election after a restart", "error", err)
		}
	})
	for _, d := range l.jobs {
		l.running.Go(func() { l.runJob(ctx, d, Leadership{Term: term}) })
	}
	l.awaitTermEnd(ctx, term)
	l.term.opened.Store(nil)
	return nil
}

func (l *leaderLoop) awaitTermEnd(ctx context.Context, term uint64) {
	for {
		next := l.leaderChanges.next()
		if current, isLeader := l.raft.isLeader(); !isLeader || current != term {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-next:
		}
	}
}

// openTerm commits OpenTerm, preceded by InitCluster if this node is bootstrapping the cluster. It returns once they are
// applied.
func (l *leaderLoop) openTerm(term uint64) (*openedTerm, error) {
	if err := l.cfg.Step("term is opened"); err != nil {
		return nil, err
	}
	clock, fresh, err := clusterClock(l.state)
	if err != nil {
		return nil, err
	}
	commands := []*metav1.Command{systemCommand(l.id, &metav1.Command{Kind: &metav1.Command_OpenTerm{
		OpenTerm: &metav1.OpenTerm{Term: term, NodeId: l.id, Settings: l.cfg.Settings}}})}
	if f := l.dir.currentIdentity().Founding; fresh && f != nil {
		commands = append([]*metav1.Command{l.initCluster(f)}, commands...)
	}
	entry, err := ledger.EncodeEntry(clock+int64(l.cfg.Skip), l.cfg.Now().UnixNano(), commands...)
	if err != nil {
		return nil, err
	}
	future := l.raft.apply(entry, ledger.EnqueueTimeout)
	if err := future.Error(); err != nil {
		return nil, err
	}
	results, ok := future.Response().([]*metav1.Result)
	if !ok || len(results) != len(commands) {
		return nil, errors.New("the state machine returned no result")
	}
	if err := meta.FromRefusal(results[len(results)-1].GetRefusal()); err != nil {
		return nil, err
	}
	since := time.Now()
	if clock, _, err = clusterClock(l.state); err != nil {
		return nil, err
	}
	return &openedTerm{term: term, index: results[len(results)-1].GetIndex(), base: clock, since: since}, nil
}

// clusterClock returns the state's cluster time. fresh is true if the state has no cluster ID yet.
func clusterClock(state *meta.State) (clock int64, fresh bool, err error) {
	v := state.View()
	defer v.Close()
	system, err := v.System()
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return 0, false, err
	}
	return v.ClusterTime(), system.GetClusterId() == "", nil
}

// runJob runs a leader job, with retries, until it succeeds or ctx ends.
func (l *leaderLoop) runJob(ctx context.Context, d Duty, leadership Leadership) {
	backoff := job.Backoff{Initial: l.cfg.scaleInterval(jobRetryInitial), Max: jobRetryMax}
	for wait := backoff.Initial; ctx.Err() == nil; wait = backoff.Next(wait) {
		err := l.cfg.Jobs.Run(ctx, d.Name, true, func(ctx context.Context) error { return runRecovering(ctx, d, leadership) })
		if err == nil || ctx.Err() != nil {
			return
		}
		l.log.Warn("a leader job failed; retrying", "duty", d.Name, "term", leadership.Term, "after", wait, "error", err)
		if !pace.Sleep(ctx, wait) {
			return
		}
	}
}

func runRecovering(ctx context.Context, d Duty, l Leadership) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return d.Run(ctx, l)
}

// initCluster returns the first command of a new cluster.
func (l *leaderLoop) initCluster(f *founding) *metav1.Command {
	return systemCommand(l.id, &metav1.Command{Kind: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{
		ClusterId: f.ClusterID, Epoch: f.Epoch, Incarnation: 1, Version: l.cfg.maxVersion, Name: l.cfg.ClusterName, Scrub: true,
		Policy: l.cfg.FirstPolicy, User: l.cfg.FirstUser,
	}}})
}
