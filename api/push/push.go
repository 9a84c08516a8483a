// Package push puts blobs and manifests into the registry, for whoever has them: a request (package oci), a proxy, a mirror, an
// import. It is the only code that writes a pushed blob to blobs.Store and proposes its commit to meta.Ledger.
//
// It promises:
//
//   - Bytes, then truth. An upload is in the ledger before its bytes exist (GC-1). It is committed once the store holds every
//     byte (BLOB-3), under the digest that ran over those bytes (BLOB-2).
//   - Memory does not grow with the size of a blob (BLOB-1). A blob of known length costs two proposals. A manifest costs one,
//     or two if it is too large for the log.
//   - A push that fails leaves nothing that can be pulled, and may be repeated from its start. The exception is
//     KIND_OUTCOME_UNKNOWN, after which it may have succeeded as well.
//   - An upload that a quota refuses is cancelled, before its bytes are read if their length tells.
//   - What it says is there stays for the grace (GC-8).
//
// Errors are refusals (*meta.Error), or wrap those of package blobs, the context's, or a *ReadError.
//
// It does not judge rights, protections or freezes: Apply does, by the envelope. It cannot end a Read that waits, so a
// reader must end with its context. Two pushes of one blob both store it, and garbage collection takes the later.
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

// settle bounds what is put in order for a caller that has gone.
const settle = 10 * time.Second

// Pusher pushes. Safe for concurrent use.
type Pusher struct {
	cfg     Config
	buffers sync.Pool
	// waiting are the pushes whose tags wait for an examination.
	waiting await.Room
}

// New makes a Pusher. It starts nothing.
func New(c Config) (*Pusher, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	p := &Pusher{cfg: c}
	p.buffers.New = func() any { b := make([]byte, 128<<10); return &b }
	return p, nil
}

// Caller says who pushes.
type Caller struct {
	// Envelope is copied into each command. No rule of access limits an actor without a subject.
	Envelope *metav1.Envelope
	// Wrap sees each command, with its envelope, and answers the one to propose, whose result must be that of the first. May be nil.
	Wrap func(*metav1.Command) *metav1.Command
	// Applied hears the result of each command that was accepted. May be nil.
	Applied func(*metav1.Result)
}

// Repository is where one caller pushes to. It is as safe for concurrent use as the caller's functions are.
type Repository struct{ target }

// target is what a Repository shares with its attempts.
type target struct {
	*Pusher
	repository string
	by         Caller
}

// Into answers the repository of that name, which need not exist. It asks nobody.
func (p *Pusher) Into(repository string, by Caller) *Repository {
	return &Repository{target{p, repository, by}}
}

// Blob stores what in brings until its end as the blob d. size is in bytes, -1 when unknown. Bytes of another digest or length are
// refused as KIND_INVALID.
func (r *Repository) Blob(ctx context.Context, d meta.Digest, size int64, in io.Reader) error {
	if err := meta.ParseRepository(r.repository); err != nil {
		return err
	}
	a, err := r.own(ctx, d, size)
	if err != nil {
		return err
	}
	if err := a.Admit(ctx, d); err != nil {
		return err
	}
	a.Saves = size < 0
	if err := a.Receive(ctx, in); err != nil {
		return a.conclude(ctx, err)
	}
	return a.conclude(ctx, a.Commit(ctx, d))
}

// Mount links a blob of another repository, and answers false if that does not have it.
func (r *Repository) Mount(ctx context.Context, d meta.Digest, from string) (bool, error) {
	if err := meta.ParseRepository(r.repository); err != nil {
		return false, err
	}
	if err := r.cfg.Admit(ctx); err != nil {
		return false, err
	}
	_, err := r.propose(ctx, &metav1.Command{Kind: &metav1.Command_MountBlob{MountBlob: &metav1.MountBlob{
		Repository: r.repository, From: from, Digest: d.Bytes(),
	}}})
	r.forgiveIfOver(ctx, err)
	return found(err)
}

// HasBlob says whether a layer need not be pushed. It reads whatever the caller's rights.
func (r *Repository) HasBlob(ctx context.Context, d meta.Digest) (bool, error) {
	return r.has(ctx, d, &metav1.ConfirmContent{Repository: r.repository, Blobs: [][]byte{d.Bytes()}}, func(v *meta.View) error {
		_, err := v.Layer(r.repository, d)
		return err
	})
}

// HasManifest is HasBlob for a manifest.
func (r *Repository) HasManifest(ctx context.Context, d meta.Digest) (bool, error) {
	return r.has(ctx, d, &metav1.ConfirmContent{Repository: r.repository, Manifests: [][]byte{d.Bytes()}}, func(v *meta.View) error {
		row, err := v.Manifest(r.repository, d)
		if err == nil && row.GetLarge() {
			_, err = v.BlobLocation(d) // one that is lost must be pushed again (BLOB-7)
		}
		return err
	})
}

// has looks for content in the latest state, and renews its grace where that is due (GC-8).
func (t *target) has(ctx context.Context, d meta.Digest, content *metav1.ConfirmContent, look func(*meta.View) error) (bool, error) {
	renew := false
	looking, cancel := context.WithTimeout(ctx, t.cfg.ProposeTimeout)
	defer cancel()
	err := t.cfg.Ledger.View(looking, meta.Read{}, func(v *meta.View) (err error) {
		if v.Stale() {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum: pushes need the latest state")
		}
		if err = look(v); err == nil {
			renew, err = v.NeedsConfirm(t.repository, d)
		}
		return err
	})
	if err == nil && renew {
		err = t.confirm(ctx, content)
	}
	return found(err)
}

// found makes an answer of the refusal that says "not there".
func found(err error) (bool, error) {
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return false, nil
	}
	return err == nil, err
}

func (t *target) confirm(ctx context.Context, content *metav1.ConfirmContent) error {
	_, err := t.propose(ctx, &metav1.Command{Kind: &metav1.Command_ConfirmContent{ConfirmContent: content}})
	return err
}

// Propose commits any command as the caller's act, with an envelope and a deadline of its own.
func (r *Repository) Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	return r.propose(ctx, cmd)
}

func (t *target) propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.ProposeTimeout)
	defer cancel()
	cmd.Envelope = proto.CloneOf(t.by.Envelope)
	if t.by.Wrap != nil {
		cmd = t.by.Wrap(cmd)
	}
	began := time.Now()
	res, err := t.cfg.Ledger.Propose(ctx, cmd)
	t.cfg.Timing(ctx, "ledger", time.Since(began))
	if err == nil && t.by.Applied != nil {
		t.by.Applied(res)
	}
	return res, err
}

// lasting answers a context that survives ctx for a moment.
func lasting(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), settle)
}
