package outdated

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// pollInterval is how often a node reads the pause from its own state, and startInterval how often it looks for a quorum.
	pollInterval, startInterval = time.Second, 50 * time.Millisecond
	// firstTimeout limits the first reading of a location, for which the jobs wait. readTimeout limits later ones.
	firstTimeout, readTimeout = 5 * time.Second, 20 * time.Second
	// compareInterval is how often the leader reads each location. retryInterval replaces it while jobs wait for the result.
	compareInterval, retryInterval = 10 * time.Second, 2 * time.Second
)

// Run compares the locations, and follows the pause until ctx is canceled. Every node runs it.
func (g *Guard) Run(ctx context.Context) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	health.Schedule(ctx, time.Time{}, time.Time{})
	workers.Go(func() {
		for !g.compareAtStart(ctx) && ctx.Err() == nil {
			pace.Sleep(ctx, startInterval)
		}
	})
	for pace.Wait(ctx, pollInterval) {
		s := g.refresh(ctx)
		if !s.attempted {
			continue
		}
		health.Done(ctx, s.nodeProblem(), time.Time{})
		for _, l := range g.cfg.Locations() {
			// Each location has its own worker, so that one that hangs delays no other.
			if p := g.publisherOf(l); g.isComparisonDue(s, l) && p.comparing.CompareAndSwap(false, true) {
				workers.Go(func() {
					defer p.comparing.Store(false)
					_ = g.compare(ctx, laterReading, l) // The finding has the error.
				})
			}
			if p := g.publisherOf(l); p.areCopiesDue() && p.readingCopies.CompareAndSwap(false, true) {
				workers.Go(func() {
					defer p.readingCopies.Store(false)
					p.updateCopies(ctx, l, readTimeout)
					_ = g.recordCopyRevocations(ctx) // The heads still show the problem, and the next reading retries.
				})
			}
		}
	}
	return nil
}

// compareAtStart makes the first comparison. It returns false if that must be repeated, because the cluster had no quorum.
func (g *Guard) compareAtStart(ctx context.Context) bool {
	if _, err := g.readHistory(ctx, meta.Read{}); err != nil {
		return false
	}
	g.update(func(s *state) { s.begun = time.Now() })
	if err := g.compare(ctx, firstReading, g.cfg.Locations()...); errors.Is(err, errNoQuorum) || ctx.Err() != nil {
		return false
	}
	g.update(func(s *state) { s.attempted = true })
	health.Done(ctx, nil, time.Time{})
	return true
}

func (g *Guard) isComparisonDue(s *state, l Location) bool {
	f := s.findings.of(l)
	age := time.Since(f.tried.Add(-pollInterval / 2)) // Adding to the age of a zero time would overflow.
	if s.cause == "" && (s.isOutdated() || !s.findings.Stores[l.Name].Write) {
		return age >= retryInterval
	}
	return age >= compareInterval && (g.leads.Load() || f.showsCopy())
}

// nodeProblem returns what keeps only this node from working. The job that uses a location reports its other errors.
func (s *state) nodeProblem() error {
	if s.cause == "" && s.findings.Pause != "" {
		err := fmt.Errorf("this node rejects pushes and runs no jobs, because the cluster is outdated: %s", s.findings.Pause)
		return health.Advise(health.Identify(err, jobs.Outdated, jobs.Cluster), s.findings.Pause.Advice(s.cluster.ID))
	}
	var errs []error
	for _, f := range s.findings.all {
		errs = append(errs, f.err)
	}
	if err := errors.Join(errs...); err != nil && !s.compared && s.cause == "" {
		return fmt.Errorf("jobs that delete or send data wait until the cluster's state has been compared with its stores: %w", err)
	}
	return nil
}

// Lead is the leader job that reports the decision, and writes the heads.
func (g *Guard) Lead(ctx context.Context) error {
	g.leads.Store(true)
	defer g.leads.Store(false)
	health.Watch(ctx, func(ctx context.Context) error { return errors.Join(g.problem(ctx), g.copyProblem(ctx)) })
	health.Schedule(ctx, time.Time{}, time.Time{})
	var workers sync.WaitGroup
	for g.await(ctx, (*state).isAttempted) && ctx.Err() == nil {
		for i, l := range g.cfg.Locations() {
			if p := g.publisherOf(l); p.publishing.CompareAndSwap(false, true) {
				workers.Go(func() {
					defer p.publishing.Store(false)
					p.publishInTime(ctx, l, i == 0)
				})
			}
		}
		pace.Wait(ctx, pollInterval)
	}
	workers.Wait()
	g.flush(context.WithoutCancel(ctx), lastWriteTimeout)
	return nil
}

// publishInTime reports only the result for the first location. The jobs that write to the others report their errors.
func (p *publisher) publishInTime(ctx context.Context, l Location, isFirst bool) {
	writeCtx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	err := p.publish(writeCtx, l, false)
	if isFirst {
		health.Done(ctx, health.Advise(err, "check that the store is mounted or reachable, and has free space"), time.Time{})
	}
	if err != nil {
		pace.Sleep(ctx, retryInterval)
	}
}

// problem returns the pause, or the problem of the decision.
func (g *Guard) problem(ctx context.Context) error {
	s := g.refresh(ctx)
	switch {
	case s.isCorrected():
		err := errors.New("the cluster is paused, because it was started with a copy of its store. " +
			"It rejects pushes, and deletes, sends and backs up nothing")
		return health.Advise(health.Identify(err, jobs.Outdated, jobs.Cluster),
			"its own store is configured again, and has no newer state: run `pontoon cluster resume`")
	case s.cause != "":
		serving := "From " + s.since.Add(g.cfg.MaxAge).UTC().Format(time.RFC3339) + " it serves no clients (standby.maxage)"
		if s.lacksRevocation {
			serving += ". It lacks a revocation, so until then it serves clients only with standby.ignorerevocations"
		}
		err := fmt.Errorf("the cluster is outdated and paused, because %s. It rejects pushes, and deletes, sends and backs up nothing. %s",
			s.cause, serving)
		return health.Advise(health.Identify(err, jobs.Outdated, jobs.Cluster), s.pauseAdvice())
	case s.findings.Problem != "":
		id, problem := jobs.Recovered, s.findings.Problem
		if s.findings.Conflict != nil {
			id, problem = jobs.OtherCopy, problem+s.findings.describeRevocation()
		}
		return health.Advise(health.Identify(errors.New(problem), id, jobs.Cluster), s.findings.Advice)
	}
	return nil
}

func (s *state) pauseAdvice() string {
	advice := s.cause.Advice(s.cluster.ID)
	if s.findings.Pause != "" && s.findings.Advice != "" {
		advice = s.findings.Advice
	}
	if s.inCopiedStore {
		return "the store that shows this is a copy, or was renamed. If it is the wrong one, correct storage and restart. If not: " + advice
	}
	return advice
}

// Recheck compares all locations after a command has changed their owner, and records the ownership in their heads. It ignores
// errors, which the stores' own checks report.
func (g *Guard) Recheck(ctx context.Context) {
	_ = g.compare(ctx, firstReading, g.cfg.Locations()...)
	g.flush(ctx, firstTimeout)
}
