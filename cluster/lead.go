package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/pulse"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// leading is one term of leadership after the other: it opens a term, runs the duties, and ends them with it.
type leading struct {
	id        string
	cfg       *Config
	log       *slog.Logger
	dir       *directory
	raft      *handle
	state     *meta.State
	turns     *turns
	pulse     *pulse.Pulse
	elections *elections
	term      *leaderTerm
	duties    []Duty
}

const (
	// openRetry is the pause before a term is opened again where that failed and this node still leads.
	openRetry = 50 * time.Millisecond
	// A duty that fails is run again after dutyRetry, doubling up to dutyRetryMax.
	dutyRetry    = 500 * time.Millisecond
	dutyRetryMax = 30 * time.Second
)

// Leadership is one term of this node as leader.
type Leadership struct {
	// Term is Raft's.
	Term uint64
}

// Duty is leader-only work. Run is called after the term-opening command is
// applied, and must return soon after ctx ends, which it does with the leadership.
// It goes on from what the ledger says, and all its effects are proposals
// (CLUSTER-3). An error or a panic is logged, and Run called again in a while; nil
// ends the duty for this term.
type Duty struct {
	Name string
	Run  func(ctx context.Context, l Leadership) error
}

// errDeposed ends the context of duties.
var errDeposed = errors.New("this node is no longer the leader")

// run waits for leadership, and is the stack under it:
//
//	follower ─elected─► reign(term): open the term ─► duties ─ term over ─► duties end ─► follower
func (l *leading) run(ctx context.Context) error {
	if err := l.elections.load(l.cfg.DataDir); err != nil {
		l.log.Warn("failed to load the election history; the status omits elections that this node won before it started", "error", err)
	}
	for ctx.Err() == nil {
		next := l.turns.next()
		if term, leads := l.raft.leads(); leads {
			if err := l.reign(ctx, term); err != nil && ctx.Err() == nil {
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

// reign is one term of leadership, from opening it to the end of all duties.
func (l *leading) reign(ctx context.Context, term uint64) error {
	o, err := l.open(term)
	if err != nil {
		return fmt.Errorf("open term: %w", err)
	}
	l.term.opened.Store(o)

	cause, silent := l.pulse.Elected(term)
	l.elections.add(Election{Term: term, At: time.Now(), NodeID: l.id, Cause: cause, Silence: silent})
	l.log.Info("this node is now the leader", "term", term, "cause", cause, "before", l.pulse.Before(), "silence", silent.Round(time.Millisecond))
	defer l.log.Info("this node is no longer the leader", "term", term)

	ctx, end := context.WithCancelCause(ctx)
	defer end(errDeposed)
	var g errgroup.Group
	g.Go(func() error {
		if err := l.elections.save(l.cfg.DataDir); err != nil {
			l.log.Warn("failed to save the election history; the status will omit this election after a restart", "error", err)
		}
		return nil
	})
	for _, d := range l.duties {
		g.Go(func() error { l.perform(ctx, d, Leadership{Term: term}); return nil })
	}
	l.awaitDeposition(ctx, term)
	l.term.opened.Store(nil) // at once: no duty may hold up the next term's stamps
	end(errDeposed)
	return g.Wait()
}

func (l *leading) awaitDeposition(ctx context.Context, term uint64) {
	for {
		next := l.turns.next()
		if now, leads := l.raft.leads(); !leads || now != term {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-next:
		}
	}
}

// open commits the term-opening command, and before it the very first
// command of a cluster when this node founds one. It answers once both are applied.
func (l *leading) open(term uint64) (*opened, error) {
	if err := l.cfg.Step("term is opened"); err != nil {
		return nil, err
	}
	clock, fresh, err := clusterClock(l.state)
	if err != nil {
		return nil, err
	}
	commands := []*metav1.Command{systemCommand(l.id, &metav1.Command{Kind: &metav1.Command_OpenTerm{
		OpenTerm: &metav1.OpenTerm{Term: term, NodeId: l.id, Settings: l.cfg.Settings}}})}
	if f := l.dir.who().Founding; fresh && f != nil {
		commands = append([]*metav1.Command{l.initCluster(f)}, commands...)
	}
	entry, err := ledger.EncodeEntry(clock, l.cfg.Now().UnixNano(), commands...)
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
	return &opened{term: term, index: results[len(results)-1].GetIndex(), base: clock, since: since}, nil
}

// clusterClock is the state's, and whether the state knows no cluster yet.
func clusterClock(state *meta.State) (clock int64, fresh bool, err error) {
	v := state.View()
	defer v.Close()
	system, err := v.System()
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return 0, false, err
	}
	return v.ClusterTime(), system.GetClusterId() == "", nil
}

// perform runs a duty until it is done or ctx ends.
func (l *leading) perform(ctx context.Context, d Duty, in Leadership) {
	backoff := job.Backoff{Initial: l.cfg.brisk(dutyRetry), Max: dutyRetryMax}
	for wait := backoff.Initial; ; wait = backoff.Next(wait) {
		err := guarded(ctx, d, in)
		if err == nil || ctx.Err() != nil {
			return
		}
		l.log.Warn("a leader job failed; retrying", "duty", d.Name, "term", in.Term, "after", wait, "error", err)
		if !pace.Sleep(ctx, wait) {
			return
		}
	}
}

func guarded(ctx context.Context, d Duty, l Leadership) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return d.Run(ctx, l)
}

// initCluster is the very first command.
func (l *leading) initCluster(f *founding) *metav1.Command {
	return systemCommand(l.id, &metav1.Command{Kind: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{
		ClusterId: f.ClusterID, Epoch: f.Epoch, Incarnation: 1, Version: l.cfg.newest, Name: l.cfg.ClusterName,
	}}})
}
