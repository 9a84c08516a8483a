// Package push writes blobs and manifests to the registry on behalf of HTTP requests (package oci), pull-through caches,
// mirrors and imports. It is the only code that writes a pushed blob to blobs.Store and proposes its commit to
// meta.Ledger.
//
// An error is a *meta.Error, or wraps an error of package blobs, a context error or a *ReadError.
//
// # Guarantees
//
//   - An upload is recorded in the metadata before its bytes exist, except for a small deferred upload (GC-1). It is
//     committed only after the store holds every byte (BLOB-3), under the digest computed from those bytes (BLOB-2).
//   - Memory use does not grow with blob size (BLOB-1). A blob of known length costs two proposals, or one if it is
//     small and deferred. A manifest costs one, or two if it is too large for the Raft log.
//   - A chunk costs one or two proposals, whose size does not depend on the number of earlier chunks. Before command
//     version 10, that holds only for object stores.
//   - A failed push leaves nothing that can be pulled, and can be retried from the start. After KIND_OUTCOME_UNKNOWN,
//     however, the push may have succeeded.
//   - An upload that exceeds a quota is cancelled, before its bytes are read if its length is known.
//   - An upload that fills the store is cancelled. Its bytes are deleted at once, unless a copy of the cluster may need them (GC-11).
//   - Under the two-copy rule, a blob, mount or manifest succeeds only when two regions have its bytes. The second copy is written
//     during the upload. If it is missing, the call waits up to 20 seconds, and then fails with KIND_UNAVAILABLE.
//   - Content that is reported to exist is kept for the garbage collection grace period (GC-8).
//
// # Non-guarantees
//
//   - The package does not check permissions, tag protection or freezes. The state machine does, based on the command's
//     envelope.
//   - It cannot interrupt a blocked Read, so a reader must end with its context.
//   - Concurrent pushes of one blob both store it. Garbage collection deletes the later copy.
package push

import (
	"context"
	"io"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/await"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// cleanupTimeout limits cleanup after the caller's context is done.
const cleanupTimeout = 10 * time.Second

// Pusher pushes blobs and manifests. It is safe for concurrent use.
type Pusher struct {
	cfg     Config
	buffers sync.Pool
	// waiting holds the pushes that wait for a signature verification or scan.
	waiting await.Room
}

// New returns a Pusher. It starts nothing.
func New(c Config) (*Pusher, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	p := &Pusher{cfg: c}
	p.buffers.New = func() any { b := make([]byte, 128<<10); return &b }
	return p, nil
}

// Caller identifies the originator of a push.
type Caller struct {
	// Envelope is copied into each command. An actor without a subject is exempt from access control.
	Envelope *metav1.Envelope
	// Wrap, if not nil, receives each command with its envelope and returns the command to propose instead. That command
	// must yield the same result.
	Wrap func(*metav1.Command) *metav1.Command
	// Applied, if not nil, is called with the result of each accepted command.
	Applied func(*metav1.Result)
	// BeforeWait, if not nil, is called before a manifest waits for a policy. An error ends the push.
	BeforeWait func() error
}

// Repository pushes to one repository for one caller. It is safe for concurrent use if the Caller's functions are.
type Repository struct{ target }

// target is the state that a Repository shares with its attempts.
type target struct {
	*Pusher
	repository string
	caller     Caller
}

// Into returns a handle for the named repository, which need not exist. It performs no I/O.
func (p *Pusher) Into(repository string, caller Caller) *Repository {
	return &Repository{target{p, repository, caller}}
}

// Blob stores the content of in as the blob d. size is in bytes, or -1 if unknown. A wrong digest or length is rejected
// with KIND_INVALID.
func (r *Repository) Blob(ctx context.Context, d meta.Digest, size int64, in io.Reader) error {
	if err := meta.ParseRepository(r.repository); err != nil {
		return err
	}
	a, err := r.openPrivate(ctx, d, size)
	if err != nil {
		return err
	}
	defer a.End()
	if err := a.Admit(ctx, d); err != nil {
		return err
	}
	a.Saves = size < 0
	if err := a.Receive(ctx, in); err != nil {
		return a.endPrivate(ctx, err)
	}
	return a.endPrivate(ctx, a.Commit(ctx, d))
}

// Mount links a blob from another repository. It returns false if that repository does not have the blob, or if
// CheckReachable fails.
func (r *Repository) Mount(ctx context.Context, d meta.Digest, from string) (bool, error) {
	if err := meta.ParseRepository(r.repository); err != nil {
		return false, err
	}
	if err := r.cfg.Admit(ctx); err != nil {
		return false, err
	}
	if err := r.CheckReachable(ctx, d); err != nil {
		return exists(err)
	}
	_, err := r.propose(ctx, &metav1.Command{Kind: &metav1.Command_MountBlob{MountBlob: &metav1.MountBlob{
		Repository: r.repository, From: from, Digest: d.Bytes(),
	}}})
	r.releaseIfOverQuota(ctx, err)
	if err == nil {
		err = r.AwaitCopies(ctx, d)
	}
	return exists(err)
}

// HasBlob reports whether the repository has the layer, so that pushing it can be skipped. It does not check read
// permission.
func (r *Repository) HasBlob(ctx context.Context, d meta.Digest) (bool, error) {
	return r.has(ctx, d, &metav1.ConfirmContent{Repository: r.repository, Blobs: [][]byte{d.Bytes()}}, func(v *meta.View) error {
		_, err := v.Layer(r.repository, d)
		return err
	})
}

// HasManifest is like HasBlob for a manifest.
func (r *Repository) HasManifest(ctx context.Context, d meta.Digest) (bool, error) {
	return r.has(ctx, d, &metav1.ConfirmContent{Repository: r.repository, Manifests: [][]byte{d.Bytes()}}, func(v *meta.View) error {
		row, err := v.Manifest(r.repository, d)
		if err == nil && row.GetLarge() {
			_, err = v.BlobLocation(d) // a lost body must be pushed again (BLOB-7)
		}
		return err
	})
}

// has looks up content in the latest state and renews its grace period if necessary (GC-8).
func (t *target) has(ctx context.Context, d meta.Digest, content *metav1.ConfirmContent, lookup func(*meta.View) error) (bool, error) {
	renew := false
	lookupCtx, cancel := context.WithTimeout(ctx, t.cfg.ProposeTimeout)
	defer cancel()
	err := t.cfg.Ledger.View(lookupCtx, meta.Read{ForWrite: true}, func(v *meta.View) (err error) {
		if v.Stale() {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum: pushes need the latest state")
		}
		if err = lookup(v); err == nil {
			renew, err = v.NeedsConfirm(t.repository, d)
		}
		return err
	})
	if err == nil {
		err = t.CheckReachable(ctx, d)
	}
	if err == nil && renew {
		err = t.confirm(ctx, content)
	}
	return exists(err)
}

// exists converts the error of a lookup to a boolean. KIND_UNKNOWN means false.
func exists(err error) (bool, error) {
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return false, nil
	}
	return err == nil, err
}

func (t *target) confirm(ctx context.Context, content *metav1.ConfirmContent) error {
	_, err := t.propose(ctx, &metav1.Command{Kind: &metav1.Command_ConfirmContent{ConfirmContent: content}})
	return err
}

// Propose commits any command with the caller's envelope, within Config.ProposeTimeout.
func (r *Repository) Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	return r.propose(ctx, cmd)
}

func (t *target) propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.ProposeTimeout)
	defer cancel()
	cmd.Envelope = proto.CloneOf(t.caller.Envelope)
	if t.caller.Wrap != nil {
		cmd = t.caller.Wrap(cmd)
	}
	started := time.Now()
	res, err := t.cfg.Ledger.Propose(ctx, cmd)
	t.cfg.Timing(ctx, "ledger", time.Since(started))
	if err == nil && t.caller.Applied != nil {
		t.caller.Applied(res)
	}
	return res, err
}

// cleanupContext returns a context that ignores the cancellation of ctx and expires after cleanupTimeout.
func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
}
