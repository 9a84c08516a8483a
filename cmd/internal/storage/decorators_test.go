package storage

import (
	"context"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/mem"
)

// flakyStore breaks its first stream.
type flakyStore struct {
	blobs.Store
	calls int
}

func (s *flakyStore) Open(context.Context, string, int64, int64) (io.ReadCloser, error) {
	s.calls++
	if s.calls == 1 {
		return io.NopCloser(iotest.ErrReader(syscall.ECONNRESET)), nil
	}
	return io.NopCloser(strings.NewReader("layer")), nil
}

type openCounter struct{ calls int }

func (c *openCounter) Observe(call blobs.Call) {
	if call.Action == "open" {
		c.calls++
	}
}

func TestDecoratorsObserveEachAttemptAndGuardOnlyClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		driver, observed := &flakyStore{Store: mem.New(0)}, &openCounter{}
		s := decorate(driver, stackConfig{observer: observed, watcher: new(blobstest.Watch), maxCalls: 1, probe: alwaysOK})
		errWrongStore := errors.New("wrong store")
		client := s.forClients(clientConfig{admit: func(context.Context) error { return errWrongStore }})

		if _, err := client.Open(t.Context(), "key", 0, 5); !errors.Is(err, errWrongStore) || driver.calls != 0 {
			t.Errorf("a client got %v after %d calls, want a rejection without a call", err, driver.calls)
		}
		stream, err := s.Blobs.Open(t.Context(), "key", 0, 5)
		must(t, err)
		defer stream.Close()
		if got, err := io.ReadAll(stream); string(got) != "layer" || observed.calls != 2 {
			t.Errorf("a job got %q, %v after %d observed calls, want the layer after 2", got, err, observed.calls)
		}
	})
}
