package server

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// storeFront is the store as requests of clients meet it. It is closed while this node has another store than the cluster,
// so that each door that moves bytes answers alike. And where the store refuses everybody, clients hear that: a
// failure that passes, since an operator mends it, and not a defect.
type storeFront struct {
	blobs.Store
	admit   func(context.Context) error
	explain func(error) string
}

// enter answers why no bytes are moved now. It counts as a store that was not asked.
func (s *storeFront) enter(ctx context.Context) error {
	if err := s.admit(ctx); err != nil {
		return fmt.Errorf("%w: %w: %w", err, blobs.ErrRefused, blobs.ErrUnavailable)
	}
	return nil
}

// tell makes a refusal of an error that everybody meets; others stay as they are.
func (s *storeFront) tell(err error) error {
	if err == nil || s.explain(err) == "" {
		return err
	}
	return fmt.Errorf("%w: %w", errStoreRefuses, err)
}

// errStoreRefuses is what clients hear of a refusal that everybody meets.
var errStoreRefuses = meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
	"the registry's object store rejected the request: an administrator can see the reason with `pontoon status`")

// Open implements blobs.Store.
func (s *storeFront) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if err := s.enter(ctx); err != nil {
		return nil, err
	}
	r, err := s.Store.Open(ctx, key, offset, length)
	return r, s.tell(err)
}

// Stat implements blobs.Store.
func (s *storeFront) Stat(ctx context.Context, key string) (int64, error) {
	if err := s.enter(ctx); err != nil {
		return 0, err
	}
	size, err := s.Store.Stat(ctx, key)
	return size, s.tell(err)
}

// Writer implements blobs.Store.
func (s *storeFront) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	if err := s.enter(ctx); err != nil {
		return nil, err
	}
	w, err := s.Store.Writer(ctx, a)
	if err != nil {
		return nil, s.tell(err)
	}
	return &frontWriter{w, s}, nil
}

// Finish implements blobs.Store.
func (s *storeFront) Finish(ctx context.Context, attempt blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	if err := s.enter(ctx); err != nil {
		return blobs.Finished{}, err
	}
	f, err := s.Store.Finish(ctx, attempt, p)
	return f, s.tell(err)
}

// Presign implements blobs.Store: a client that is sent to the wrong store would hear that the layer does not exist.
func (s *storeFront) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	if err := s.enter(ctx); err != nil {
		return "", err
	}
	return s.Store.Presign(ctx, key, lifetime)
}

// frontWriter is a writer whose refusals are told. One that was begun goes on until the store is known to be another one.
type frontWriter struct {
	blobs.Writer
	front *storeFront
}

// Write implements io.Writer.
func (w *frontWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	return n, w.front.tell(err)
}

// Save implements blobs.Writer.
func (w *frontWriter) Save(ctx context.Context) (blobs.Progress, error) {
	p, err := w.Writer.Save(ctx)
	return p, w.front.tell(err)
}

// Close implements blobs.Writer. What is answered with its Progress is kept: so it must be in the right place.
func (w *frontWriter) Close(ctx context.Context) (blobs.Progress, error) {
	if err := w.front.enter(ctx); err != nil {
		w.Abandon()
		return blobs.Progress{}, err
	}
	p, err := w.Writer.Close(ctx)
	return p, w.front.tell(err)
}
