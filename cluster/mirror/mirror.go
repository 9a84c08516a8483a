// Package mirror copies images between this cluster and other registries, by rules that are rows of the ledger.
//
// The leader has one worker for each rule. It works in rounds, and commits each with one command:
//
//	events after the cursor ─┐
//	setbacks that are due ───┼─► tasks ─► cluster/transfer, then the tag ─► cursor, setbacks, place of the run
//	a page of the run ───────┘
//
// A task names a tag, not a digest: what the tag names when its turn comes is what travels. The package promises:
//
//	MIRROR-1  Each event is dealt with, or its task is a setback, or a run is owed. While the remote is down the cursor stays.
//	MIRROR-2  A task that fails while the remote answers holds up no other. It is tried again, ever more seldom.
//	MIRROR-3  A rule has one run at a time, beside its events. A new leader repeats at most one round, and sends nothing that has arrived.
//	MIRROR-4  For events that were trimmed, a run compares all tags. No run deletes.
//	MIRROR-5  A deletion travels only for a tag that somebody deleted, and only by that name.
//	MIRROR-6  Pontoons that mirror each other agree on the last write of a tag, and then rest (see replaces and echo).
//	MIRROR-7  A rule reads and writes only its repositories, and only while its maker is their admin. No exception that a protection
//	    makes for the maker holds for it.
//	MIRROR-8  A tag has the same push time on both sides (see syncPushTime), and a mirror's requests do not count as pulls.
//
// A manifest without a tag is copied only if it is pinned, or is a part or a referrer of an image.
// Referrers and signatures are never deleted.
package mirror

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ledgerTime bounds a proposal or a fresh view.
const ledgerTime = 10 * time.Second

// Pusher writes into one repository of this cluster: api/push.
type Pusher interface {
	Blob(ctx context.Context, d meta.Digest, size int64, in io.Reader) error
	Manifest(ctx context.Context, d meta.Digest, mediaType string, body []byte, tags []string, condition *metav1.TagCondition) (meta.Digest, error)
	Mount(ctx context.Context, d meta.Digest, from string) (bool, error)
	HasBlob(ctx context.Context, d meta.Digest) (bool, error)
	HasManifest(ctx context.Context, d meta.Digest) (bool, error)
}

// Config describes Mirrors. All fields are required but ReadOnly.
type Config struct {
	Ledger meta.Ledger
	Log    *slog.Logger
	// Remote answers the guarded client of a remote, the same one until that changes.
	Remote func(ctx context.Context, name string) (*remote.Client, error)
	Into   func(repository string, by *metav1.Envelope) Pusher
	// Open reads a blob of this cluster from an offset to its end.
	Open func(ctx context.Context, blob *metav1.Blob, offset int64) (io.ReadCloser, error)
	// HasUser says whether the htpasswd file has a name, which the ledger does not know.
	HasUser func(name string) bool
	// ReadOnly is why this node changes no images. Nil: it does.
	ReadOnly error
}

// Mirrors is safe for concurrent use.
type Mirrors struct {
	cfg     Config
	leading atomic.Bool
	// verifying holds the names of the mirrors that this node compares now.
	verifying               sync.Map
	copied, failures, bytes atomic.Uint64
}

// New starts nothing.
func New(c Config) *Mirrors { return &Mirrors{cfg: c} }

func refuse(kind metav1.Kind, format string, args ...any) error {
	return meta.Refuse(kind, metav1.Noun_NOUN_MIRROR, format, args...)
}

// halted is meta.Mirrors.Halted with what only a node knows (MIRROR-7).
func (m *Mirrors) halted(v *meta.View, row *metav1.Mirror) error {
	if err := v.Mirrors().Halted(row); err != nil {
		return err
	}
	if user, ok := strings.CutPrefix(row.GetMaker().GetSubject(), policy.KindUser); ok && row.GetMaker().GetSource() == "" && !m.cfg.HasUser(user) {
		return refuse(metav1.Kind_KIND_DENIED, "its creator no longer has the required permissions: the htpasswd file lacks %s", user)
	}
	return nil
}

// current answers the row of a mirror as it is now. It refuses if that was removed, or may not copy.
func (m *Mirrors) current(v *meta.View, was *metav1.Mirror) (*metav1.Mirror, error) {
	row, err := v.Mirrors().Named(was.GetName())
	switch {
	case err != nil:
		return nil, err
	case row.GetCreated().GetIndex() != was.GetCreated().GetIndex():
		return nil, refuse(metav1.Kind_KIND_PRECONDITION, "mirror %s: was removed", was.GetName())
	}
	return row, m.halted(v, row)
}

func (m *Mirrors) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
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
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
	defer cancel()
	_, err := m.cfg.Ledger.Propose(ctx, &metav1.Command{
		Envelope: &metav1.Envelope{Actor: actorOf(c.GetName())}, Kind: &metav1.Command_AdvanceMirror{AdvanceMirror: c},
	})
	if err != nil {
		return fmt.Errorf("record progress: %w", err)
	}
	return nil
}

// actorOf has no subject, so each protection binds it.
func actorOf(name string) *metav1.Actor {
	return job.Actor("system:mirror:" + name)
}
