package storage

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// unresponsiveArchive is an archive whose writes never complete.
type unresponsiveArchive struct{ blobs.Archive }

func (unresponsiveArchive) Put(ctx context.Context, _ string, _ []byte) error {
	<-ctx.Done()
	return ctx.Err()
}

func (unresponsiveArchive) Delete(context.Context, ...string) error { return nil }

func TestWriteThatWaitsForTheProbeKeepsItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProbedArchive(unresponsiveArchive{}, nil, slog.New(slog.DiscardHandler))
		go func() { _ = p.Put(t.Context(), "pontoon-backup/one/a", nil) }() // synctest.Test cancels it and waits for it.
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := p.Put(ctx, "pontoon-backup/one/b", nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}
