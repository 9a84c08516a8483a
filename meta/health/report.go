package health

import (
	"context"
	"time"
)

type partKey struct{}

// update changes the part that ctx belongs to. It ignores a job that is stopping, whose errors come from the cancellation.
func update(ctx context.Context, change func(p *part, now time.Time)) {
	p, ok := ctx.Value(partKey{}).(*part)
	if !ok || p.stopped() {
		return
	}
	p.job.mu.Lock()
	defer p.job.mu.Unlock()
	change(p, time.Now())
}

// Done reports the result of one round of work, and when the next round is due. A job that waits for events passes the zero
// time.
func Done(ctx context.Context, err error, next time.Time) {
	update(ctx, func(p *part, now time.Time) {
		p.failure.set(err, now)
		if err == nil {
			p.lastSuccess = now
		}
		p.wait(next, now)
	})
}

// Schedule reports that the job waits until next, or for an event if next is zero. It keeps the current error. If lastSuccess
// is not zero, it replaces the time of the last success.
func Schedule(ctx context.Context, lastSuccess, next time.Time) {
	update(ctx, func(p *part, now time.Time) {
		if !lastSuccess.IsZero() {
			p.lastSuccess = lastSuccess
		}
		p.wait(next, now)
	})
}

// Progress reports that a round of work has begun or advanced.
func Progress(ctx context.Context) { Allow(ctx, 0) }

// Allow is like Progress, before a step that cannot report and may take up to d.
func Allow(ctx context.Context, d time.Duration) {
	update(ctx, func(p *part, now time.Time) {
		if p.due.IsZero() || p.due.After(now) {
			p.due = now
		}
		p.expected = now.Add(d)
	})
}

// Watch makes the errors of check problems of the job. Each of several joined errors is one problem. check is called for every
// status request, so it may read only memory and the local state. It replaces an earlier check of the same part.
func Watch(ctx context.Context, check func(context.Context) error) {
	update(ctx, func(p *part, _ time.Time) { p.check = check })
}

// Part returns a context for one of a job's independent activities, such as one mirror. A part has its own error and due time,
// and is not due at first. It ends with ctx, and until then the same name returns the same part.
func Part(ctx context.Context, name string) context.Context {
	parent, ok := ctx.Value(partKey{}).(*part)
	if !ok || ctx.Err() != nil {
		return ctx
	}
	return context.WithValue(ctx, partKey{}, parent.job.part(ctx, name))
}

// Advise adds what the operator should do to err. It does not change the error's text. It returns nil if err is nil.
func Advise(err error, advice string) error {
	if err == nil {
		return nil
	}
	return &advisedError{error: err, advice: advice}
}

type advisedError struct {
	error
	advice string
}

func (e *advisedError) Unwrap() error { return e.error }

// Identify adds the stable ID of a problem and the resource that has failed to err. If either is empty, the job's default applies.
// It does not change the error's text. It returns nil if err is nil.
func Identify(err error, id, resource string) error {
	if err == nil {
		return nil
	}
	return &identifiedError{error: err, id: id, resource: resource}
}

type identifiedError struct {
	error
	id, resource string
}

func (e *identifiedError) Unwrap() error { return e.error }
