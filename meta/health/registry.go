package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// stallTime is how long a job that is due may report nothing.
	stallTime = 45 * time.Second
	// settleTime is how long an error must last to be a problem. Most jobs fail briefly during an election.
	settleTime = 5 * time.Second
	// recoveryTime is how much longer than its failed run a restarted job must last before the error is forgotten.
	recoveryTime = 30 * time.Second
)

// Status is the health of one job.
type Status struct {
	Name string
	// Leader is true if the job runs only on the leader.
	Leader bool
	// LastSuccess is zero if none is known. Due is zero if the job waits for an event, and in the past while it works.
	LastSuccess, Due time.Time
	Problems         []Problem
}

// Problem is a job's current error.
type Problem struct {
	Message string
	// Advice says what to do. It is empty unless the error was passed to Advise.
	Advice string
	// ID and Resource are empty unless the error was passed to Identify.
	ID, Resource string
}

// Registry holds the jobs that run on a node. Its zero value is ready to use, and a nil Registry records nothing.
type Registry struct {
	mu   sync.Mutex
	jobs map[string]*job
}

// Run calls run as the job with the given name. The job is listed until ctx ends or run returns nil. An error of run is the job's
// problem until a later call has run for some time.
func (r *Registry) Run(ctx context.Context, name string, leader bool, run func(context.Context) error) error {
	if r == nil {
		return run(ctx)
	}
	j := &job{name: name, leader: leader, done: ctx.Done(), started: time.Now(), parts: map[string]*part{}}
	main := j.part(ctx, "")
	main.wait(j.started, j.started)
	r.add(j)
	err := run(context.WithValue(ctx, partKey{}, main))
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ended = true
	j.ran = time.Since(j.started)
	if j.ran >= j.recovery {
		j.exit = failure{}
	}
	j.exit.set(err, time.Now())
	return err
}

func (r *Registry) add(j *job) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.jobs == nil {
		r.jobs = map[string]*job{}
	}
	if previous := r.jobs[j.name]; previous != nil && !closed(previous.done) {
		previous.mu.Lock()
		j.exit = previous.exit
		j.recovery = previous.ran + recoveryTime
		previous.mu.Unlock()
	}
	r.jobs[j.name] = j
}

// Status returns the health of the jobs, ordered by name.
func (r *Registry) Status(ctx context.Context) (out []Status) {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	jobs := maps.Clone(r.jobs)
	r.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		if s, listed := jobs[name].status(ctx); listed {
			out = append(out, s)
		}
	}
	return out
}

// job is one call of Registry.Run.
type job struct {
	name    string
	leader  bool
	done    <-chan struct{}
	started time.Time

	mu    sync.Mutex       // also guards the fields of the parts
	parts map[string]*part // the main part has the empty name
	ended bool
	// ran is the duration of this call once it has ended. The previous call's error applies for the time in recovery.
	ran, recovery time.Duration
	exit          failure // of this call if it has ended, and otherwise of the previous call
}

type part struct {
	job  *job
	name string
	done <-chan struct{}

	lastSuccess, due time.Time
	expected         time.Time // when the next report is expected; zero if none is
	failure          failure
	check            func(context.Context) error
}

// failure is the latest of a series of consecutive errors.
type failure struct {
	err   error
	since time.Time
}

func (f *failure) set(err error, now time.Time) {
	if f.err == nil {
		f.since = now
	}
	f.err = err
}

// settled returns the error if it has lasted long enough to be a problem.
func (f *failure) settled(now time.Time) error {
	if now.Sub(f.since) < settleTime {
		return nil
	}
	return f.err
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (p *part) stopped() bool { return closed(p.done) }

// wait sets the due time. Repeating a time in the past is not progress.
func (p *part) wait(next, now time.Time) {
	if next.Equal(p.due) {
		return
	}
	p.due, p.expected = next, next
	if !next.IsZero() && next.Before(now) {
		p.expected = now
	}
}

// err returns the part's reported error, or an error if it is overdue.
func (p *part) err(now time.Time) error {
	if err := p.failure.settled(now); err != nil {
		return err
	}
	if p.expected.IsZero() || now.Sub(p.expected) < stallTime {
		return nil
	}
	return fmt.Errorf("overdue, and no progress since %s", p.expected.UTC().Format(time.RFC3339))
}

func (j *job) part(ctx context.Context, name string) *part {
	j.mu.Lock()
	defer j.mu.Unlock()
	if p := j.parts[name]; p != nil && !p.stopped() {
		return p
	}
	p := &part{job: j, name: name, done: ctx.Done()}
	j.parts[name] = p
	context.AfterFunc(ctx, func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		if j.parts[name] == p {
			delete(j.parts, name)
		}
	})
	return p
}

// snapshot returns copies of the running parts, with the main part first, and the error that ended the job recently.
func (j *job) snapshot(now time.Time) (parts []part, exit failure, listed bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(j.parts)) {
		if p := j.parts[name]; !p.stopped() {
			parts = append(parts, *p)
		}
	}
	// One failure followed by a restart is not a problem.
	repeated := j.started.Sub(j.exit.since) >= settleTime
	if j.ended || (repeated && now.Sub(j.started) < j.recovery) {
		exit = j.exit
	}
	finished := j.ended && j.exit.err == nil
	return parts, exit, !finished && !closed(j.done)
}

func (j *job) status(ctx context.Context) (s Status, listed bool) {
	now := time.Now()
	parts, exit, listed := j.snapshot(now)
	if !listed {
		return s, false
	}
	s = Status{Name: j.name, Leader: j.leader}
	s.add("", exit.settled(now))
	var others Status // the times of the other parts apply if the main part has none
	for _, p := range parts {
		s.add(p.name, p.err(now))
		if p.check != nil {
			s.add(p.name, p.check(ctx))
		}
		if p.name == "" {
			s.LastSuccess, s.Due = p.lastSuccess, p.due
		}
		if p.lastSuccess.After(others.LastSuccess) {
			others.LastSuccess = p.lastSuccess
		}
		if others.Due.IsZero() || (!p.due.IsZero() && p.due.Before(others.Due)) {
			others.Due = p.due
		}
	}
	s.LastSuccess, s.Due = cmp.Or(s.LastSuccess, others.LastSuccess), cmp.Or(s.Due, others.Due)
	return s, true
}

// add appends the problems in err, if any.
func (s *Status) add(partName string, err error) {
	if err == nil {
		return
	}
	// fmt.Errorf with several %w also wraps a list, but has a text of its own.
	if list, ok := err.(interface{ Unwrap() []error }); ok && errors.Join(list.Unwrap()...).Error() == err.Error() {
		for _, err := range list.Unwrap() {
			s.add(partName, err)
		}
		return
	}
	p := Problem{Message: err.Error()}
	if partName != "" {
		p.Message = partName + ": " + p.Message
	}
	var advised *advisedError
	if errors.As(err, &advised) {
		p.Advice = advised.advice
	}
	if identified, ok := errors.AsType[*identifiedError](err); ok {
		p.ID, p.Resource = identified.id, identified.resource
	}
	if !slices.Contains(s.Problems, p) {
		s.Problems = append(s.Problems, p)
	}
}
