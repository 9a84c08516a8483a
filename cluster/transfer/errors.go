package transfer

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Errors of Copy. Retrying does not help until the Source or the Target changes.
var (
	// ErrDiffers means that the tag points to a different image at the Target, or was moved there during the copy.
	ErrDiffers = errors.New("the tag points to a different image at the target")
	// ErrGone means that the Source does not have the requested tag or manifest.
	ErrGone = errors.New("not found at the source")
	// ErrIncomplete means that the Source lacks a layer, or a child of an index that the Target requires.
	ErrIncomplete = errors.New("the image is incomplete at the source")
	// ErrBounds means that the image is nested too deeply or has too many manifests.
	ErrBounds = errors.New("the image exceeds the limits for copying")
)

// Absent reports whether an error from a Source or Target means that the requested item does not exist.
func Absent(err error) bool {
	return errors.Is(err, remote.ErrNotFound) || errors.Is(err, blobs.ErrNotFound) || meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN
}

// Passing reports whether an error is transient: the Source or Target is unavailable or is rate limiting.
func Passing(err error) bool {
	return errors.Is(err, remote.ErrUnavailable) || errors.Is(err, remote.ErrLimited) ||
		errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, io.ErrUnexpectedEOF) || meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE
}

// The limits of the delay between retries.
const (
	retryInitial = 100 * time.Millisecond
	retryMax     = 5 * time.Second
)

// Insist retries step with backoff while its error is transient (see Passing). It gives up when the next attempt would
// start more than timeout after the first failure.
func Insist(ctx context.Context, timeout time.Duration, step func() error) error {
	var end time.Time
	backoff := job.Backoff{Initial: retryInitial, Max: retryMax}
	for wait := backoff.Initial; ; wait = backoff.Next(wait) {
		err := step()
		if !Passing(err) {
			return err
		}
		if end.IsZero() {
			end = time.Now().Add(timeout)
		}
		pause := max(wait, remote.RetryAfter(err))
		if time.Until(end) < pause {
			return err
		}
		if !pace.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}
