// Package examine verifies image signatures in the background and stores the results. Policy checks read only the stored
// results, so no request waits for the blob store or for a verification.
//
// # Guarantees
//
//   - EXAMINE-1: An image that a tag update is waiting for is picked up within a second, independently of background work
//     and of images that have failed before. If all workers are busy, projects take turns.
//   - EXAMINE-2: An image is verified again when a signature is added, is deleted or expires, and when the policy's
//     signers change. A change of one project's policy causes work only in that project. A new leader, or one that has
//     missed events, checks every manifest, so no work is lost in an election or a restore.
//   - EXAMINE-3: If the blob store fails, no signature is recorded as missing or invalid, and the image is retried.
//   - EXAMINE-4: Without signers, no events are consumed and nothing is written. An unsigned image gets a result only if
//     a tag update asks for it.
//   - EXAMINE-5: Background work runs sequentially and is active for a tenth of the time.
//
// # Non-guarantees
//
//   - Background work has no deadline.
//   - The package does not decide what a result permits. Package meta does, and also applies revocations.
package examine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/signature"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// verifyTimeout limits the verification of one image, including the write of its result. A tag update waits for 30
// seconds.
const verifyTimeout = 20 * time.Second

// maxPreviews limits the calls of Examine that verify at the same time. Every project admin can cause them.
const maxPreviews = 2

// Config configures an Examiner. All fields except FetchLayers are required.
type Config struct {
	Ledger meta.Ledger
	// Open opens a blob in the store that holds it.
	Open func(context.Context, *metav1.Blob) (io.ReadCloser, error)
	// FetchLayers fetches the missing layers of a manifest in a pull-through cache, and does nothing in other repositories.
	FetchLayers func(ctx context.Context, repository string, manifest meta.Digest) error
	Log         *slog.Logger
}

// Examiner verifies the signatures of images. It is safe for concurrent use.
type Examiner struct {
	cfg              Config
	examined, failed atomic.Uint64
	// backlog is nil unless this node is the leader and the policy has signers.
	backlog atomic.Pointer[backlog]

	signers signerCache
	// previews has an element for each call of Examine that is verifying.
	previews chan struct{}
}

// New returns an Examiner. It starts no goroutines.
func New(c Config) *Examiner { return &Examiner{cfg: c, previews: make(chan struct{}, maxPreviews)} }

// Figures holds the statistics of an Examiner.
type Figures struct {
	// Examined and Failed count completed and failed verifications since the node started.
	Examined, Failed uint64
	// Waiting counts the queued images, and Failing the images whose last verification failed. Both are zero except on
	// the leader.
	Waiting, Failing int
}

// Figures returns the current statistics. It does not read the metadata store.
func (e *Examiner) Figures() Figures {
	f := Figures{Examined: e.examined.Load(), Failed: e.failed.Load()}
	if b := e.backlog.Load(); b != nil {
		f.Waiting, f.Failing = b.count()
	}
	return f
}

// Examine verifies an image against the given signers and returns the result without storing it. It works on any node and
// does not authorize the caller. It returns a KIND_UNKNOWN error if the image does not exist.
func (e *Examiner) Examine(ctx context.Context, repository string, d meta.Digest, signers []*metav1.Signer) (*metav1.Verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	select {
	case e.previews <- struct{}{}:
		defer func() { <-e.previews }()
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for other previews: %w", ctx.Err())
	}
	var found *signature.Found
	err := e.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
		found, err = signature.Find(v, repository, d)
		return err
	})
	if err != nil {
		return nil, err
	}
	return e.reader().Judge(ctx, found, parseSigners(signers))
}

func (e *Examiner) reader() signature.Reader {
	return signature.Reader{Ledger: e.cfg.Ledger, Open: e.cfg.Open}
}

func parseSigners(signers []*metav1.Signer) (all []*signature.Signer) {
	for _, s := range signers {
		all = append(all, signature.NewSigner(s))
	}
	return all
}

// view reads the leader's local state. A stale read can make a result outdated but not wrong, because a result records
// its inputs.
func (e *Examiner) view(ctx context.Context, fn func(*meta.View) error) error {
	return e.cfg.Ledger.View(ctx, meta.Read{Local: true}, fn)
}

// image is a manifest in a repository.
type image struct {
	repository string
	digest     meta.Digest
	// target is set if a promotion into that project waits for a verification against the project's signers.
	target string
}

// signers returns the signers against which the image is verified.
func (i image) signers(v *meta.View) ([]*metav1.Signer, error) {
	if i.target != "" {
		return v.ProjectSigners(i.target)
	}
	return v.SignersOf(i.repository)
}

// due reports whether the image needs verification now, and when its stored result expires. The zero time means never.
func (i image) due(v *meta.View) (now bool, until time.Time, err error) {
	if _, err := v.Manifest(i.repository, i.digest); err != nil || i.target != "" { // a target's result is made only on request
		return false, until, ignoreNotFound(err)
	}
	examined, err := v.Examined(i.repository, i.digest)
	if err != nil || !examined {
		return err == nil, until, err
	}
	verdict, err := v.Verdict(i.repository, i.digest)
	until = expiryOf(verdict) // compared with the wall clock, because cluster time stands still in an idle cluster
	return !until.IsZero() && !time.Now().Before(until), until, err
}

func ignoreNotFound(err error) error {
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil
	}
	return err
}

func expiryOf(v *metav1.Verdict) (end time.Time) {
	for _, j := range v.GetJudgements() {
		if until := time.Unix(0, j.GetUntil()); j.GetUntil() != 0 && (end.IsZero() || until.Before(end)) {
			end = until
		}
	}
	return end
}

// errPartial means that the result was stored because one signature is valid, although another could not be read.
var errPartial = errors.New("one of its signatures cannot be read from the store")

// verifyAndStore verifies an image if it is due or wanted, stores the result, and returns the time at which the result
// expires.
func (e *Examiner) verifyAndStore(ctx context.Context, i image, wanted bool) (until time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	var (
		found      *signature.Found
		signatures []meta.Digest
		signers    []*metav1.Signer
		revision   uint64
		old        *metav1.Verdict
	)
	err = e.view(ctx, func(v *meta.View) (err error) {
		due := false
		if due, until, err = i.due(v); err != nil || (!due && !wanted) {
			return err
		}
		revision = v.VerdictPolicy().GetRevision()
		if signers, err = i.signers(v); err != nil {
			return err
		}
		if signatures, err = v.Signatures(i.repository, i.digest); err != nil {
			return err
		}
		if found, err = signature.Find(v, i.repository, i.digest); err == nil {
			old, err = v.Verdict(i.repository, i.digest)
		}
		return ignoreNotFound(err)
	})
	if err != nil || (found == nil && !wanted) {
		return until, err
	}
	verdict := &metav1.Verdict{} // for a deleted image, an empty result releases the waiting tag update
	if found != nil {
		fetchErr := e.fetchSignatures(ctx, i.repository, signatures)
		if verdict, err = e.reader().Judge(ctx, found, e.signers.parse(signers)); err != nil {
			return until, errors.Join(err, fetchErr)
		}
	}
	verdict.Policy, until = revision, expiryOf(verdict)
	if wanted || !sameResult(verdict, old) {
		_, err = job.Propose(ctx, e.cfg.Ledger, "system:examine", &metav1.Command{
			Kind: &metav1.Command_PutVerdict{PutVerdict: &metav1.PutVerdict{
				Repository: i.repository,
				Digest:     i.digest.Bytes(),
				Verdict:    verdict,
				Project:    i.target,
			}},
		})
		if err != nil {
			return until, fmt.Errorf("write the verification result: %w", err)
		}
	}
	if signature.Partial(verdict) {
		return until, errPartial
	}
	e.examined.Add(1)
	return until, nil
}

// fetchSignatures makes a pull-through cache fetch the signature layers. It leaves half of the timeout for verifying
// those that arrive.
func (e *Examiner) fetchSignatures(ctx context.Context, repository string, signatures []meta.Digest) (first error) {
	if e.cfg.FetchLayers == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout/2)
	defer cancel()
	for _, d := range signatures {
		first = cmp.Or(first, e.cfg.FetchLayers(ctx, repository, d))
	}
	return first
}

// sameResult reports whether a result equals the stored one. It avoids a write on every retry of a signature that stays
// unreadable.
func sameResult(next, row *metav1.Verdict) bool {
	essential := func(v *metav1.Verdict) *metav1.Verdict { // omits the fields that the state machine adds
		v = proto.CloneOf(&metav1.Verdict{Seen: v.GetSeen(), Signers: v.GetSigners(), Judgements: v.GetJudgements()})
		for _, j := range v.GetJudgements() {
			j.SignerName = ""
		}
		return v
	}
	return row != nil && proto.Equal(essential(next), essential(row))
}
