package mirror

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var (
	// The whole mirror backs off while the remote is down.
	outageBackoff = job.Backoff{Initial: time.Second, Max: 30 * time.Second}
	// A task, or the uploads of a project, back off while the target has no space.
	fullBackoff = job.Backoff{Initial: time.Minute, Max: 15 * time.Minute}
	// A single task backs off after a transient error, or for longer after an error that needs an operator.
	transientBackoff = job.Backoff{Initial: 2 * time.Second, Max: 5 * time.Minute}
	permanentBackoff = job.Backoff{Initial: time.Minute, Max: time.Hour}
)

func backoffFor(err error) job.Backoff {
	switch kind := meta.KindOf(err); {
	case isTargetFull(err):
		return fullBackoff
	case transfer.Passing(err), errors.Is(err, errMoved), errors.Is(err, transfer.ErrGone),
		kind == metav1.Kind_KIND_OUTCOME_UNKNOWN, kind == metav1.Kind_KIND_FROZEN, kind == metav1.Kind_KIND_PENDING:
		return transientBackoff
	}
	return permanentBackoff
}

// isTargetFull reports whether err means that the target is out of space. Status 413 concerns one layer, which must not
// block other tasks (MIRROR-2).
func isTargetFull(err error) bool {
	if e, ok := errors.AsType[*remote.Error](err); ok && e.Status == http.StatusRequestEntityTooLarge {
		return false
	}
	return errors.Is(err, remote.ErrNoRoom) || errors.Is(err, blobs.ErrNoRoom) || meta.KindOf(err) == metav1.Kind_KIND_QUOTA
}

// isRemoteError reports whether err may be caused by an outage of the remote or by its credentials.
func isRemoteError(err error) bool {
	return errors.Is(err, remote.ErrUnavailable) || errors.Is(err, remote.ErrDenied)
}

// checkOutage returns an error if a task's failure affects the whole mirror, and nil if it is specific to the task. The
// status alone cannot decide that: a registry responds with 500 both when it is down and when it cannot parse a manifest.
// checkOutage therefore pings the remote.
func (p *pair) checkOutage(ctx context.Context, err error) error {
	if errors.Is(err, errNoSubject) {
		return nil
	}
	p.limited.Store(errors.Is(err, remote.ErrLimited))
	switch {
	case errors.Is(err, remote.ErrLimited), meta.NounOf(err) == metav1.Noun_NOUN_MIRROR:
		return err
	case isRemoteError(err):
		return p.ping(ctx)
	}
	return nil
}

// ping checks that the remote is up and accepts the login. A rule that pulls may work without one, even if the remote asks
// for a password.
func (p *pair) ping(ctx context.Context) error {
	defer requestSlot(ctx)()
	if p.rule.GetPull() {
		return p.remote.client.Ping(ctx)
	}
	return p.remote.client.CheckLogin(ctx)
}

// errorText returns the text of an error, truncated for storage.
func errorText(err error) string {
	return units.Truncate(err.Error(), 600)
}
