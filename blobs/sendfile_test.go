package blobs

import (
	"context"
	"errors"
	"io"
	"syscall"
	"testing"
)

// failingFile is a store whose stream fails in SendFile. The error from Read shows whether the file is at fault.
type failingFile struct {
	Store
	read error
}

func (f failingFile) Open(context.Context, string, int64, int64) (io.ReadCloser, error) {
	return f, nil
}
func (failingFile) SendFile(io.Writer, int64) (int64, error) { return 5, errors.New("sendfile failed") }
func (f failingFile) Read(p []byte) (int, error)             { return len(p), f.read }
func (failingFile) Close() error                             { return nil }

type lastCall struct{ Call }

func (l *lastCall) Observe(c Call) { l.Call = c }

func TestSendFileMetersOnlyStoreErrors(t *testing.T) {
	for _, fault := range []error{syscall.EIO, nil} {
		var last lastCall
		in, err := Meter(failingFile{read: fault}, &last).Open(t.Context(), "key", 0, 100)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := SendFile(io.Discard, in, 100); err == nil {
			t.Error("the stream goes on")
		}
		if in.Close(); last.Bytes != 5 || !errors.Is(last.Err, fault) {
			t.Errorf("got %+v, want 5 bytes and the error %v", last.Call, fault)
		}
	}
}
