package mirror

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var (
	// The whole mirror waits for a remote that is down, and for a target that is full.
	outageWait = job.Backoff{Initial: time.Second, Max: 30 * time.Second}
	fullWait   = job.Backoff{Initial: time.Minute, Max: 15 * time.Minute}
	// One task waits after what may pass by itself, and after what somebody must mend.
	passingWait = job.Backoff{Initial: 2 * time.Second, Max: 5 * time.Minute}
	lastingWait = job.Backoff{Initial: time.Minute, Max: time.Hour}
)

func waitFor(err error) job.Backoff {
	switch kind := meta.KindOf(err); {
	case transfer.Passing(err), errors.Is(err, errMoved), errors.Is(err, transfer.ErrGone),
		kind == metav1.Kind_KIND_OUTCOME_UNKNOWN, kind == metav1.Kind_KIND_FROZEN, kind == metav1.Kind_KIND_PENDING:
		return passingWait
	}
	return lastingWait
}

// noRoom says whether the target is full. A 413 is about one layer, which must not hold up the others (MIRROR-2).
func noRoom(err error) bool {
	if e, ok := errors.AsType[*remote.Error](err); ok && e.Status == http.StatusRequestEntityTooLarge {
		return false
	}
	return errors.Is(err, remote.ErrNoRoom) || errors.Is(err, blobs.ErrNoRoom) || meta.KindOf(err) == metav1.Kind_KIND_QUOTA
}

// ofRemote says whether an error may be that of the whole remote, or of its login.
func ofRemote(err error) bool {
	return errors.Is(err, remote.ErrUnavailable) || errors.Is(err, remote.ErrDenied)
}

// outage answers nil if the error of a task is its own. No status tells: a registry answers 500 when it is down, and also to
// one manifest that it cannot parse. So the remote is asked something else.
func (p *pair) outage(ctx context.Context, err error) error {
	p.limited.Store(errors.Is(err, remote.ErrLimited))
	switch {
	case errors.Is(err, remote.ErrLimited), meta.NounOf(err) == metav1.Noun_NOUN_MIRROR:
		return err
	case ofRemote(err):
		return p.there.client.Ping(ctx)
	}
	return nil
}

// words are an error as a row keeps it.
func words(err error) string {
	const most = 600
	text := err.Error()
	return strings.ToValidUTF8(text[:min(len(text), most)], "")
}
