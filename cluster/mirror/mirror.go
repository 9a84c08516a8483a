// Package mirror replicates images between this cluster and other registries, according to rules in the metadata store.
//
// The leader runs one queue per rule. Tasks execute independently, and their results are stored about once a second:
//
//	events after the cursor ─┐
//	pages of the run ────────┼─► queue ─► copy the content, then set the tag ─► cursor, setbacks, position of the run
//	setbacks that are due ───┘
//
// A task names a tag rather than a digest, and copies the image that the tag refers to when the task executes. A setback
// is a failed task that is stored for a retry. A run is a full comparison and copy of all tags.
//
// # Guarantees
//
//   - MIRROR-1: Every event is either processed, stored as a setback, or covered by a pending run. The cursor never passes
//     the event of an unfinished task, so it does not advance while the remote is down.
//   - MIRROR-2: A task waits neither for much larger blobs nor for a task that fails while the remote is up. A failed task
//     is retried with exponential backoff, and at once after an event for its tag or an attachment in its repository.
//   - MIRROR-3: A rule has at most one run at a time, in addition to its events, and one attempt at a time for each tag. A
//     new leader repeats the comparisons since the oldest unfinished task, and does not resend content that the target has.
//   - MIRROR-4: If events were trimmed before they were read, a run compares all tags. A run never deletes.
//   - MIRROR-5: A deletion is replicated only if a user deleted the tag, and only by the tag's name. Deleting by digest
//     would also delete the image's other tags. A rename deletes nothing, and a run copies the repository under its new name.
//   - MIRROR-6: Pontoon clusters that mirror each other converge on the last write of a tag, and then stop copying it.
//   - MIRROR-7: A rule reads and writes only its own repositories, and only while its creator, or the user who last
//     updated it, is their admin. That user's exemptions from tag protection do not apply to the rule.
//   - MIRROR-8: A tag has the same push time on both sides, and a mirror's requests do not count as pulls.
//   - MIRROR-9: The number of rules that work at the same time is limited. Idle and suspended rules do not count against the
//     limit, and half of it is reserved for projects that have no working rule.
//   - MIRROR-10: Cosign's .sig and .att tags are sets. The target gets the union of both sides, whatever the overwrite mode.
//   - MIRROR-11: A rule that has matched tags and now matches none is failing. A repository that a rule has pulled and may no
//     longer read is a setback, even if the catalog omits it. A run copies nothing from a name that the catalog omits.
//
// # Non-guarantees
//
//   - An untagged manifest is copied only if it is pinned, or is a part or a referrer of an image.
//   - Referrers and signatures are never deleted.
//   - A target without conditional writes can lose a signature that is pushed there while its list is being merged.
//   - Different tags may arrive in another order than they were pushed.
//   - A task waits if maxAttempts tasks of the same origin are in progress.
package mirror

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ledgerTimeout limits a proposal or a linearizable read.
const ledgerTimeout = 10 * time.Second

// Pusher writes to one repository of this cluster. Package api/push implements it.
type Pusher interface {
	Blob(ctx context.Context, d meta.Digest, size int64, in io.Reader) error
	Manifest(
		ctx context.Context, d meta.Digest, mediaType string, body []byte, tags []string, condition *metav1.TagCondition,
	) (meta.Digest, error)
	Mount(ctx context.Context, d meta.Digest, from string) (bool, error)
	HasBlob(ctx context.Context, d meta.Digest) (bool, error)
	HasManifest(ctx context.Context, d meta.Digest) (bool, error)
}

// resumingPusher is a Pusher that continues the upload of a large blob after an interruption. Package api/push implements it.
type resumingPusher interface {
	ResumeBlob(ctx context.Context, d meta.Digest, size int64, content transfer.Content) error
}

// Config configures Mirrors. All fields except ReadOnly and Sealer are required.
type Config struct {
	Ledger meta.Ledger
	Log    *slog.Logger
	// Remote returns the egress-filtered client of a remote. It must return the same client until the remote changes.
	Remote func(ctx context.Context, name string) (*remote.Client, error)
	// Into returns a Pusher for a repository of this cluster. Its commands carry the envelope, which identifies the actor.
	Into func(repository string, envelope *metav1.Envelope) Pusher
	// Open reads a blob of this cluster, starting at offset.
	Open func(ctx context.Context, blob *metav1.Blob, offset int64) (io.ReadCloser, error)
	// HasUser reports whether the htpasswd file contains a user. The metadata store does not know these users.
	HasUser func(name string) bool
	// Sources returns the configured identity providers. If it is nil, creators from all providers are accepted.
	Sources func() []string
	// ReadOnly is the reason why this node may not modify images, or nil if it may. It stops only rules that pull.
	ReadOnly error
	// Sealer encrypts the sessions of unfinished uploads. If it is nil, a new leader starts those uploads again.
	Sealer transfer.Sealer
	// Exported, if not nil, is called when a mirror has sent all or part of an image to its remote. It must not block.
	Exported func(mirror *metav1.Mirror, repository string, d meta.Digest)
}

// Mirrors runs, verifies and describes replication rules. It is safe for concurrent use.
type Mirrors struct {
	cfg      Config
	leading  atomic.Bool
	complete completeLists
	events   eventSummary
	// verifying holds the names of the mirrors that this node is verifying.
	verifying               sync.Map
	copied, failures, bytes atomic.Uint64
}

// New returns a Mirrors. It starts no goroutines.
func New(c Config) *Mirrors { return &Mirrors{cfg: c} }

func mirrorError(kind metav1.Kind, format string, args ...any) error {
	return meta.Refuse(kind, metav1.Noun_NOUN_MIRROR, format, args...)
}

// halted returns the reason why a mirror may not copy. It extends meta.Mirrors.Halted with a check of the creator's login
// (MIRROR-7).
func (m *Mirrors) halted(v *meta.View, row *metav1.Mirror) error {
	if cause, _ := v.Outdated(); cause != "" {
		return mirrorError(metav1.Kind_KIND_PRECONDITION, "the cluster is outdated: see `pontoon status`")
	}
	if err := v.Mirrors().Halted(row); err != nil {
		return err
	}
	if err := meta.CheckCreatorLogin(row.GetMaker(), m.cfg.HasUser, m.cfg.Sources); err != nil {
		return mirrorError(metav1.Kind_KIND_DENIED, "its creator no longer has the required permissions: %v", err)
	}
	return nil
}

// current returns the current row of a mirror. It fails if the mirror was removed or updated, or is halted.
func (m *Mirrors) current(v *meta.View, previous *metav1.Mirror) (*metav1.Mirror, error) {
	row, err := v.Mirrors().Named(previous.GetName())
	switch {
	case err != nil:
		return nil, err
	case meta.MirrorRuleRevision(row) != meta.MirrorRuleRevision(previous):
		return nil, mirrorError(metav1.Kind_KIND_PRECONDITION, "replication rule %s: was removed or updated", previous.GetName())
	}
	return row, m.halted(v, row)
}

func (m *Mirrors) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	return m.cfg.Ledger.View(ctx, read, func(v *meta.View) error {
		if v.Stale() && !read.Local {
			return errNoQuorum
		}
		return fn(v)
	})
}

var errNoQuorum = meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum: replication needs the latest state")

func (m *Mirrors) advance(ctx context.Context, c *metav1.AdvanceMirror) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	_, err := m.cfg.Ledger.Propose(ctx, &metav1.Command{
		Envelope: &metav1.Envelope{Actor: actorOf(c.GetName())}, Kind: &metav1.Command_AdvanceMirror{AdvanceMirror: c},
	})
	if err != nil {
		return fmt.Errorf("record progress: %w", err)
	}
	return nil
}

// actorOf returns a mirror's actor. It has no subject, so it is exempt from no tag protection.
func actorOf(name string) *metav1.Actor {
	return job.Actor("system:mirror:" + name)
}
