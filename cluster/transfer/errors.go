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

// Errors of Copy. Trying again does not help until somebody has changed a side.
var (
	// ErrDiffers: the tag points elsewhere at the Target, or was moved there during the copy.
	ErrDiffers = errors.New("the tag points to a different image at the target")
	// ErrGone: the Source does not have the tag, or the manifest that was asked for.
	ErrGone = errors.New("not found at the source")
	// ErrIncomplete: the Source lacks a layer, or a child of an index that the Target does not take without.
	ErrIncomplete = errors.New("the image is incomplete at the source")
	// ErrBounds: the image is nested too deeply, or has too many manifests.
	ErrBounds = errors.New("the image exceeds the limits for copying")
)

// Absent says whether an error of a side means that it does not have what was asked for.
func Absent(err error) bool {
	return errors.Is(err, remote.ErrNotFound) || errors.Is(err, blobs.ErrNotFound) || meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN
}

// Passing says whether an error may be gone later: a side is unavailable, or limits its callers.
func Passing(err error) bool {
	return errors.Is(err, remote.ErrUnavailable) || errors.Is(err, remote.ErrLimited) ||
		errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, io.ErrUnexpectedEOF) || meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE
}

// Waits between two tries.
const (
	firstWait   = 100 * time.Millisecond
	longestWait = 5 * time.Second
)

// Insist calls step until its error is not Passing, or the next try would be later than patience after the first failure.
func Insist(ctx context.Context, patience time.Duration, step func() error) error {
	var end time.Time
	backoff := job.Backoff{Initial: firstWait, Max: longestWait}
	for wait := backoff.Initial; ; wait = backoff.Next(wait) {
		err := step()
		if !Passing(err) {
			return err
		}
		if end.IsZero() {
			end = time.Now().Add(patience)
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
