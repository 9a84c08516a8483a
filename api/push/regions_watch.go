package push

import (
	"context"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// watchInterval is how often a waiting call checks that its store is still usable.
const watchInterval = 100 * time.Millisecond

// watchedStore ends the calls of an upload as soon as their store is known to be unreachable. If packets are dropped, the driver's
// timeouts and retries would take minutes.
type watchedStore struct {
	RegionStore
	regions Regions
}

func (p *Pusher) watch(s RegionStore) blobs.Store { return watchedStore{s, p.cfg.Regions} }

// check returns an error if the store is not usable.
func (s watchedStore) check(ctx context.Context) error {
	if _, ok := findStore(s.regions.Usable(ctx), s.ID); !ok {
		return fmt.Errorf("the store of region %s does not respond: %w", s.Region, blobs.ErrUnavailable)
	}
	return nil
}

// runWhile runs call, and cancels it when check fails. It then returns that error at once, because Write and Abandon take no
// context, and a directory ignores it. The call ends within the driver's timeouts, and is followed by cleanup, which may be nil.
// The call's other results may be read only if err is nil.
func runWhile(ctx context.Context, check, call func(context.Context) error, cleanup func()) (detached bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	result, gaveUp := make(chan error), make(chan struct{})
	go func() {
		err := call(ctx)
		select {
		case result <- err:
		case <-gaveUp:
			if cleanup != nil {
				cleanup()
			}
		}
	}()
	for tick := time.Tick(watchInterval); ; {
		select {
		case err := <-result:
			return false, err
		case <-tick:
		}
		if err := check(ctx); err != nil {
			close(gaveUp)
			return true, err
		}
	}
}

func (s watchedStore) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	w := &watchedWriter{store: s}
	err := w.run(ctx, func(context.Context) error { // decorators keep ctx for the later calls
		inner, err := s.Store.Writer(ctx, a)
		if err == nil {
			w.inner = inner
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return w, nil
}

func (s watchedStore) Finish(ctx context.Context, name blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	var done blobs.Finished
	_, err := runWhile(ctx, s.check, func(ctx context.Context) (err error) {
		done, err = s.Store.Finish(ctx, name, p)
		return err
	}, nil)
	if err != nil {
		return blobs.Finished{}, err
	}
	return done, nil
}

// watchedWriter is the writer of a watchedStore.
type watchedWriter struct {
	store watchedStore
	inner blobs.Writer
	// buffer holds the bytes of a Write, which may outlast the caller's slice.
	buffer []byte
	// err is set once a call was given up. That call then owns inner and buffer.
	err error
}

func (w *watchedWriter) run(ctx context.Context, call func(context.Context) error) error {
	if w.err != nil {
		return w.err
	}
	detached, err := runWhile(ctx, w.store.check, call, func() {
		if w.inner != nil {
			w.inner.Abandon()
		}
	})
	if detached {
		w.err = err
	}
	return err
}

func (w *watchedWriter) Write(p []byte) (int, error) {
	if w.err != nil {
		return 0, w.err
	}
	w.buffer = append(w.buffer[:0], p...)
	err := w.run(context.Background(), func(context.Context) error {
		_, err := w.inner.Write(w.buffer)
		return err
	})
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

func (w *watchedWriter) Save(ctx context.Context) (blobs.Progress, error) {
	return w.progress(ctx, w.inner.Save)
}

func (w *watchedWriter) Close(ctx context.Context) (blobs.Progress, error) {
	return w.progress(ctx, w.inner.Close)
}

func (w *watchedWriter) progress(ctx context.Context, call func(context.Context) (blobs.Progress, error)) (blobs.Progress, error) {
	var p blobs.Progress
	err := w.run(ctx, func(ctx context.Context) (err error) {
		p, err = call(ctx)
		return err
	})
	if err != nil {
		return blobs.Progress{}, err
	}
	return p, nil
}

func (w *watchedWriter) Abandon() {
	_ = w.run(context.Background(), func(context.Context) error { // after an error, it is abandoned in the background
		w.inner.Abandon()
		return nil
	})
}
