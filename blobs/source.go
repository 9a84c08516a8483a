package blobs

import (
	"context"
	"fmt"
	"io"
	iofs "io/fs"
	"iter"
	"strings"
	"time"
)

// Source is a place that layers are read from: a Store, or the bucket or directory of a registry that was there before. The
// methods are Store's. Safe for concurrent use.
type Source interface {
	Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error)
	Stat(ctx context.Context, key string) (int64, error)
	List(ctx context.Context, prefix, after string) iter.Seq2[Object, error]
	Presign(ctx context.Context, key string, lifetime time.Duration) (string, error)
}

// Old is the store of a registry that was there before. Its keys are paths below OldFolder, which no key of a Store is: so the two may
// share a bucket or a directory. Nothing can be written to it.
type Old interface {
	Source
	// Delete is Store's. Only garbage collection calls it, and only once the old registry was given up.
	Delete(ctx context.Context, keys ...string) error
}

// OldFolder is where distribution keeps everything, below its root directory.
const OldFolder = "docker/registry/v2/"

// ValidateOldKey refuses what is no key of an Old.
func ValidateOldKey(key string) error {
	if !strings.HasPrefix(key, OldFolder) || !iofs.ValidPath(key) {
		return fmt.Errorf("key %.200q: must be a path below %s", key, OldFolder)
	}
	return nil
}

// ReadOnly makes a Store of an Old that refuses uploads, so that the decorators of a Store can stand before it (BLOB-5).
func ReadOnly(old Old) Store { return readOnly{old} }

type readOnly struct{ Old }

func (readOnly) Writer(context.Context, Attempt) (Writer, error) {
	return nil, fmt.Errorf("write to an old registry's store: %w", ErrUnsupported)
}

func (readOnly) Finish(context.Context, Name, Progress) (Finished, error) {
	return Finished{}, fmt.Errorf("write to an old registry's store: %w", ErrUnsupported)
}

func (readOnly) AbortMultipart(context.Context, string, string) error { return nil }

func (readOnly) ListMultiparts(context.Context, string) iter.Seq2[Multipart, error] {
	return func(func(Multipart, error) bool) {}
}

func (readOnly) Boundary(offset int64) int64   { return offset + 1 }
func (readOnly) Reserve(Progress, int64) int32 { return 0 }
