package blobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sony/gobreaker/v2"
)

const (
	// breakerFailures is the number of consecutive ErrUnavailable results that open the breaker. Each of them already
	// follows several retries or a long wait. Any other response resets the count, so a store that is slow or throttles
	// occasionally stays in use.
	breakerFailures = 3
	// breakerCooldown is how long the breaker stays open before it probes the store.
	breakerCooldown = 3 * time.Second
	// probeTimeout limits the probe that decides whether the breaker closes.
	probeTimeout = 2 * time.Second
	// hungAfter is the duration after which a canceled call counts as a failure. Clients often time out before the driver
	// does.
	hungAfter = 5 * time.Second
	// healthTTL is how long Check relies on the store's last response, so that an idle node probes only occasionally.
	healthTTL = 10 * time.Second
)

// Breaker is a circuit breaker for a Store (BLOB-5). While the underlying store is unresponsive, calls fail immediately
// with ErrUnavailable and ErrRefused, which gives the store time to recover.
//
// The breaker opens after three consecutive failures. Three seconds later, the next call runs the probe. The breaker
// closes if the store responds, and otherwise stays open for another three seconds. Other calls are rejected while the
// probe runs, so a store that may be down receives only one small request.
//
// A failure is ErrUnavailable, which includes the driver's own timeouts. Any other result, such as ErrNotFound or access
// denied, shows that the store is up.
//
// Presign, Boundary and Reserve do not contact the store and always pass. Streams and Writers that are already open are
// not interrupted.
type Breaker struct {
	Store
	cb      *gobreaker.TwoStepCircuitBreaker[any]
	probe   func(context.Context) error
	watcher Watcher
	// lastResponse is when the store last responded, or nil if it never has. Only Check reads it. It is a time.Time to
	// keep the monotonic clock reading: if the wall clock were set back, a dead store would otherwise look healthy for
	// that long.
	lastResponse atomic.Pointer[time.Time]
}

// NewBreaker returns a Breaker that wraps store. probe checks whether the store responds; it must be cheap, honor its
// context, and not call through the Breaker.
func NewBreaker(store Store, probe func(context.Context) error, w Watcher) *Breaker {
	b := &Breaker{Store: store, probe: probe, watcher: w}
	b.cb = gobreaker.NewTwoStepCircuitBreaker[any](gobreaker.Settings{
		MaxRequests: 1, Timeout: breakerCooldown,
		ReadyToTrip:  func(c gobreaker.Counts) bool { return c.ConsecutiveFailures >= breakerFailures },
		IsSuccessful: func(err error) bool { return !errors.Is(err, ErrUnavailable) },
		IsExcluded:   func(err error) bool { return errors.Is(err, errInconclusive) },
		// gobreaker calls this with its lock held.
		OnStateChange: func(_ string, _, to gobreaker.State) { w.Opened(to != gobreaker.StateClosed) },
	})
	return b
}

// errInconclusive marks a call whose result says nothing about the store's health.
var errInconclusive = errors.New("no response from the store")

// Check returns an error if the store is unresponsive. It runs the probe unless the store has responded recently. Check
// is meant for health checks; a node whose store is down still serves requests that do not need it.
func (b *Breaker) Check(ctx context.Context) error {
	if last := b.lastResponse.Load(); b.cb.State() == gobreaker.StateClosed && last != nil && time.Since(*last) < healthTTL {
		return nil
	}
	done, err := b.cb.Allow()
	if err != nil {
		return fmt.Errorf("%d consecutive requests to the store failed; the next attempt is within %v", breakerFailures, breakerCooldown)
	}
	return b.runProbe(ctx, done)
}

// runProbe probes the store and reports the result to done.
func (b *Breaker) runProbe(ctx context.Context, done func(error)) error {
	// The caller's cancellation must not affect the result.
	probeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTimeout)
	defer cancel()
	err := b.probe(probeCtx)
	if err != nil && probeCtx.Err() != nil {
		err = fmt.Errorf("%w: no answer within %v: %w", ErrUnavailable, probeTimeout, err)
	}
	b.record(done, err)
	if errors.Is(err, ErrUnavailable) {
		return err
	}
	return nil
}

// record reports the result of a call to done, and notes the time if the store responded.
func (b *Breaker) record(done func(error), err error) {
	if !errors.Is(err, ErrUnavailable) && !errors.Is(err, errInconclusive) {
		b.lastResponse.Store(new(time.Now()))
	}
	done(err)
}

// admit returns an error if the breaker rejects the call. Otherwise it returns a function that records the call's result.
func (b *Breaker) admit(ctx context.Context, op string) (end func(error), err error) {
	done, err := b.cb.Allow()
	if err == nil && b.cb.State() == gobreaker.StateHalfOpen {
		if err := b.runProbe(ctx, done); err != nil {
			b.watcher.Refused(RefusedOpen)
			return nil, fmt.Errorf("%s: %w: %w", op, ErrRefused, err)
		}
		done, err = b.cb.Allow()
	}
	if err != nil {
		b.watcher.Refused(RefusedOpen)
		return nil, fmt.Errorf("%s: %w: %w: recent requests to the store failed", op, ErrRefused, ErrUnavailable)
	}
	start, once := time.Now(), sync.Once{}
	return func(err error) {
		once.Do(func() { b.record(done, classifyResult(ctx, err, time.Since(start))) })
	}, nil
}

// classifyResult converts the result of a call to the error that the breaker counts.
func classifyResult(ctx context.Context, err error, took time.Duration) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrRefused): // rejected by Limit, so the store was not contacted
		return errInconclusive
	case errors.Is(err, ErrUnavailable):
		return err
	case ctx.Err() != nil && took >= hungAfter:
		return ErrUnavailable
	case ctx.Err() != nil:
		return errInconclusive
	}
	return err
}

// Open implements Store. Errors from reading the stream are not counted, because the client may have caused them.
func (b *Breaker) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	end, err := b.admit(ctx, "open "+key)
	if err != nil {
		return nil, err
	}
	r, err := b.Store.Open(ctx, key, offset, length)
	end(err)
	return r, err
}

// Stat implements Store.
func (b *Breaker) Stat(ctx context.Context, key string) (int64, error) {
	end, err := b.admit(ctx, "stat "+key)
	if err != nil {
		return 0, err
	}
	size, err := b.Store.Stat(ctx, key)
	end(err)
	return size, err
}

// Writer implements Store. Starting a Writer contacts the store only to resume a tail, so success is not counted, only
// failure. The same applies to its Write calls.
func (b *Breaker) Writer(ctx context.Context, a Attempt) (Writer, error) {
	end, err := b.admit(ctx, "begin "+a.Key(0))
	if err != nil {
		return nil, err
	}
	w, err := b.Store.Writer(ctx, a)
	if err != nil {
		end(err)
		return nil, err
	}
	end(errInconclusive)
	return &breakerWriter{Writer: w, b: b}, nil
}

// Finish implements Store. It can legitimately take long, so cancellation by the caller is not counted as a failure.
func (b *Breaker) Finish(ctx context.Context, attempt Name, p Progress) (Finished, error) {
	end, err := b.admit(ctx, "finish "+attempt.Key(0))
	if err != nil {
		return Finished{}, err
	}
	f, err := b.Store.Finish(ctx, attempt, p)
	if ctx.Err() != nil && !errors.Is(err, ErrUnavailable) {
		end(errInconclusive)
		return f, err
	}
	end(err)
	return f, err
}

// AbortMultipart implements Store.
func (b *Breaker) AbortMultipart(ctx context.Context, key, id string) error {
	end, err := b.admit(ctx, "abort "+key)
	if err != nil {
		return err
	}
	err = b.Store.AbortMultipart(ctx, key, id)
	end(err)
	return err
}

// Delete implements Store.
func (b *Breaker) Delete(ctx context.Context, keys ...string) error {
	end, err := b.admit(ctx, "delete")
	if err != nil {
		return err
	}
	err = b.Store.Delete(ctx, keys...)
	end(err)
	return err
}

// List implements Store.
func (b *Breaker) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return guardSeq(ctx, b, "list "+prefix, b.Store.List(ctx, prefix, after))
}

// ListMultiparts implements Store.
func (b *Breaker) ListMultiparts(ctx context.Context, prefix string) iter.Seq2[Multipart, error] {
	return guardSeq(ctx, b, "list multipart uploads "+prefix, b.Store.ListMultiparts(ctx, prefix))
}

// guardSeq applies the breaker to a listing. Only the first result counts, because later timing depends on the consumer.
func guardSeq[T any](ctx context.Context, b *Breaker, op string, seq iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		end, err := b.admit(ctx, op)
		if err != nil {
			var none T
			yield(none, err)
			return
		}
		defer end(nil) // an empty listing is a success
		for v, err := range seq {
			end(err)
			if !yield(v, err) {
				return
			}
		}
	}
}

// breakerWriter reports a Writer's first failure, or its successful Close, to the breaker.
type breakerWriter struct {
	Writer
	b               *Breaker
	failureRecorded bool
}

func (w *breakerWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	w.record(err, false)
	return n, err
}

func (w *breakerWriter) Save(ctx context.Context) (Progress, error) {
	p, err := w.Writer.Save(ctx)
	w.record(err, false)
	return p, err
}

func (w *breakerWriter) Close(ctx context.Context) (Progress, error) {
	p, err := w.Writer.Close(ctx)
	w.record(err, true)
	return p, err
}

// record counts at most one failure per Writer. The Writer was admitted when it started, so each result needs a new
// admission from the breaker; results are dropped unless the breaker is closed.
func (w *breakerWriter) record(err error, isClose bool) {
	failed := errors.Is(err, ErrUnavailable)
	if w.failureRecorded || (!failed && (err != nil || !isClose)) || w.b.cb.State() != gobreaker.StateClosed {
		return
	}
	done, rejectErr := w.b.cb.Allow()
	if rejectErr != nil {
		return
	}
	w.failureRecorded = failed
	w.b.record(done, err)
}
