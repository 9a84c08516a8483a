package blobs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
)

// MaxArchived is the maximum size of an object in an Archive, in bytes. Objects are held in memory in full.
const MaxArchived = 16 << 20

// Archive stores backups as named, immutable objects that are written and read in full. The Archive methods of packages
// s3, fs and mem return implementations, all of which pass the blobstest suite. An Archive is safe for concurrent use,
// and every call honors its context.
//
// Names follow the rules of ValidateObjectName, and their first element must contain a dash. Neither an epoch nor the
// prefix of Objects contains one, so a backup that is stored next to the layers is never mistaken for a layer.
type Archive interface {
	// Put atomically creates an object of at most MaxArchived bytes, or returns ErrExists. If it returns nil, the object
	// is durable.
	Put(ctx context.Context, name string, body []byte) error
	// Get returns the object's content. It returns ErrCorrupt for an object larger than MaxArchived, which Put cannot
	// have written.
	Get(ctx context.Context, name string) ([]byte, error)
	// List yields the objects whose names start with prefix and sort after after, in order of name.
	List(ctx context.Context, prefix, after string) iter.Seq2[Object, error]
	// Delete removes objects, ignoring those that do not exist. It returns the joined errors of the deletions that
	// failed.
	Delete(ctx context.Context, names ...string) error
}

// ValidateArchiveName returns an error if name is not a valid name for an object in an Archive.
func ValidateArchiveName(name string) error {
	if err := ValidateObjectName(name); err != nil {
		return err
	}
	if first, _, _ := strings.Cut(name, "/"); !strings.Contains(first, "-") {
		return fmt.Errorf("object name %.200q: its first element must contain a dash, to distinguish it from an epoch", name)
	}
	return nil
}

// ValidateArchived validates the arguments of Archive.Put: the name, and a body of at most MaxArchived bytes.
func ValidateArchived(name string, body []byte) error {
	if err := ValidateArchiveName(name); err != nil {
		return err
	}
	if len(body) > MaxArchived {
		return fmt.Errorf("object %s: at most %d bytes, has %d", name, MaxArchived, len(body))
	}
	return nil
}

// RetryArchive returns an Archive that retries Get and Put after a connection failure (BLOB-5).
//
// Get is retried here because the driver does not retry a response body that breaks off. If a retried Put fails with
// ErrExists, an earlier try may have succeeded, so the object is read back and identical content counts as success.
// ErrExists on the first try is returned as is. List and Delete are idempotent and are retried by the driver.
func RetryArchive(archive Archive, w Watcher) Archive {
	return &retryArchive{Archive: archive, watcher: w}
}

type retryArchive struct {
	Archive
	watcher Watcher
}

func (r *retryArchive) Get(ctx context.Context, name string) (body []byte, err error) {
	err = r.withRetries(ctx, "get", func(bool) error {
		body, err = r.Archive.Get(ctx, name)
		return err
	})
	return body, err
}

func (r *retryArchive) Put(ctx context.Context, name string, body []byte) error {
	return r.withRetries(ctx, "put", func(isRetry bool) error {
		err := r.Archive.Put(ctx, name, body)
		if !isRetry || !errors.Is(err, ErrExists) {
			return err
		}
		found, readErr := r.Archive.Get(ctx, name)
		switch {
		case readErr != nil:
			return fmt.Errorf("put %s: read the result of an earlier attempt: %w", name, readErr)
		case !bytes.Equal(found, body):
			return err
		}
		return nil
	})
}

// withRetries calls fn and retries it up to maxRetries times while it fails with a connection error.
func (r *retryArchive) withRetries(ctx context.Context, action string, fn func(isRetry bool) error) error {
	for tries := 0; ; tries++ {
		err := fn(tries > 0)
		retryable := err != nil && isConnectionError(err) && !errors.Is(err, ErrRefused)
		if !retryable || tries == maxRetries || !sleepWithJitter(ctx, retryDelay<<tries) {
			return err
		}
		r.watcher.Repeated(action)
	}
}
