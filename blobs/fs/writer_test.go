package fs

import (
	"context"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

// beginWithFailedSync starts an attempt whose early sync fails. Its writes and later syncs succeed, as after a disk error on Linux.
func (c chunked) beginWithFailedSync() blobs.Writer {
	c.t.Helper()
	closed, err := os.Open(c.dir)
	c.must(errors.Join(err, closed.Close()))
	w := c.begin("").(*writer)
	file := w.f
	w.f = closed
	_, err = w.Write(make([]byte, boundary))
	w.f = file
	c.must(err)
	return w
}

func TestFailedEarlySyncFailsTheAttempt(t *testing.T) {
	for name, end := range map[string]func(blobs.Writer, context.Context) (blobs.Progress, error){
		"Save": blobs.Writer.Save, "Close": blobs.Writer.Close,
	} {
		for _, saved := range []string{"", "saved"} {
			c := newChunked(t)
			c.put(saved)
			if p, err := end(c.beginWithFailedSync(), t.Context()); !errors.Is(err, os.ErrClosed) {
				t.Fatalf("%s after %q reported %d durable bytes and %v, want the error of the sync", name, saved, p.Size, err)
			}
			c.put("retry")
			c.finish(saved + "retry")
		}
	}
}

func TestFileIsNotContinuedAfterAFailedEarlySync(t *testing.T) {
	c := newChunked(t)
	c.put("saved")
	c.beginWithFailedSync().Abandon()
	c.put("retry")
	if n := len(c.Progress.Pieces); n != 2 {
		t.Errorf("the upload has %d pieces, want 2", n)
	}
	c.finish("savedretry")
}

func TestAbandonRemovesBytesThatWereSyncedEarly(t *testing.T) {
	c := newChunked(t)
	large := strings.Repeat("x", minSyncStep)
	c.begin(large).Abandon()
	c.expectFiles(0, 0)
	c.put("saved")
	c.begin(large).Abandon()
	c.put("retry")
	c.finish("savedretry")
	c.expectFiles(1, int64(len("savedretry")))
}

func TestFullDiskFreesTheUnsavedBytes(t *testing.T) {
	c := newChunked(t)
	c.put("saved")
	w := c.begin(strings.Repeat("x", minSyncStep)).(*writer)
	w.fail(syscall.ENOSPC)
	if size, err := w.s.Stat(t.Context(), w.key); err != nil || size != int64(len("saved")) {
		t.Errorf("the file has %d bytes, %v", size, err)
	}
	c.put("retry")
	c.finish("savedretry")
}
