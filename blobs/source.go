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

// Source is the read-only subset of Store. It is also implemented by the bucket or directory of a previous registry. A
// Source is safe for concurrent use.
type Source interface {
	Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error)
	Stat(ctx context.Context, key string) (int64, error)
	List(ctx context.Context, prefix, after string) iter.Seq2[Object, error]
	Presign(ctx context.Context, key string, lifetime time.Duration) (string, error)
}

// Old is the storage of a previous registry (CNCF Distribution) whose layers were imported in place. It cannot be written
// to. Its keys are paths below OldFolder and never collide with those of a Store, so the two may share a bucket or
// directory.
type Old interface {
	Source
	// Delete is like Store.Delete. Only garbage collection calls it, and only after the old registry has been
	// decommissioned.
	Delete(ctx context.Context, keys ...string) error
}

// OldFolder is the directory, relative to its root directory, in which Distribution stores all data.
const OldFolder = "docker/registry/v2/"

// ValidateOldKey returns an error if key is not a valid path below OldFolder.
func ValidateOldKey(key string) error {
	if !strings.HasPrefix(key, OldFolder) || !iofs.ValidPath(key) {
		return fmt.Errorf("key %.200q: must be a path below %s", key, OldFolder)
	}
	return nil
}

// ReadOnly adapts old to a Store that rejects uploads, so that Retry, Breaker and Limit can wrap it (BLOB-5).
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
