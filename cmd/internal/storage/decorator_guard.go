package storage

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// guardedStore is the store as client requests use it. While this node does not use the cluster's store, it fails every
// transfer with the same error. It also reports errors that affect all requests, such as invalid credentials, as
// temporary unavailability and not as internal errors, because an operator can fix them.
type guardedStore struct {
	blobs.Store
	admit, admitWrite func(context.Context) error
	explain           func(error) string
}

// checkAllowed returns an error if this node must not use the store now. blobs.ErrRefused marks it as a call that was
// never sent.
func checkAllowed(ctx context.Context, admit func(context.Context) error) error {
	if err := admit(ctx); err != nil {
		return fmt.Errorf("%w: %w: %w", err, blobs.ErrRefused, blobs.ErrUnavailable)
	}
	return nil
}

// wrapError wraps an error that affects all requests in errStoreRejects. It returns other errors unchanged.
func (s *guardedStore) wrapError(err error) error {
	if err == nil || s.explain(err) == "" {
		return err
	}
	return fmt.Errorf("%w: %w", errStoreRejects, err)
}

// errStoreRejects is the error that clients see when the store rejects all requests.
var errStoreRejects = meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
	"the registry's object store rejected the request: an administrator can see the reason with `pontoon status`")

// Open implements blobs.Store.
func (s *guardedStore) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if err := checkAllowed(ctx, s.admit); err != nil {
		return nil, err
	}
	r, err := s.Store.Open(ctx, key, offset, length)
	return r, s.wrapError(err)
}

// Stat implements blobs.Store.
func (s *guardedStore) Stat(ctx context.Context, key string) (int64, error) {
	if err := checkAllowed(ctx, s.admit); err != nil {
		return 0, err
	}
	size, err := s.Store.Stat(ctx, key)
	return size, s.wrapError(err)
}

// Writer implements blobs.Store.
func (s *guardedStore) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	if err := checkAllowed(ctx, s.admitWrite); err != nil {
		return nil, err
	}
	w, err := s.Store.Writer(ctx, a)
	if err != nil {
		return nil, s.wrapError(err)
	}
	return &guardedWriter{w, s}, nil
}

// Finish implements blobs.Store.
func (s *guardedStore) Finish(ctx context.Context, attempt blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	if err := checkAllowed(ctx, s.admitWrite); err != nil {
		return blobs.Finished{}, err
	}
	f, err := s.Store.Finish(ctx, attempt, p)
	return f, s.wrapError(err)
}

// Presign implements blobs.Store. It is guarded too, because a client that is redirected to the wrong store would not
// find the layer.
func (s *guardedStore) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	if err := checkAllowed(ctx, s.admit); err != nil {
		return "", err
	}
	return s.Store.Presign(ctx, key, lifetime)
}

// guardedWriter is the writer of a guardedStore. It wraps errors in the same way, but checks the store again only in
// Close.
type guardedWriter struct {
	blobs.Writer
	store *guardedStore
}

// Write implements io.Writer.
func (w *guardedWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	return n, w.store.wrapError(err)
}

// Save implements blobs.Writer.
func (w *guardedWriter) Save(ctx context.Context) (blobs.Progress, error) {
	p, err := w.Writer.Save(ctx)
	return p, w.store.wrapError(err)
}

// Close implements blobs.Writer. It checks the store again, because the caller records the returned progress as stored.
func (w *guardedWriter) Close(ctx context.Context) (blobs.Progress, error) {
	if err := checkAllowed(ctx, w.store.admitWrite); err != nil {
		w.Abandon()
		return blobs.Progress{}, err
	}
	p, err := w.Writer.Close(ctx)
	return p, w.store.wrapError(err)
}
