// Package examine keeps the verdicts on signatures up to date. Gates read only those rows, so no request waits for a store or a
// verification. It promises:
//
//	EXAMINE-1  What a move of a tag waits for is examined within a second, beside all other work and all that has failed before.
//	EXAMINE-2  An image is examined anew when a signature comes, goes or ends, and when the policy has another signer. A new leader, and
//	    one who has missed events, looks at every manifest, so nothing is lost with a leader or by a restore.
//	EXAMINE-3  Where the store fails, nothing is written that calls a signature absent or bad, and the image is tried again.
//	EXAMINE-4  Without signers it follows nothing and writes nothing. An image without signatures gets no row unless a move asks.
//	EXAMINE-5  All else is done one at a time, and takes a tenth of the time.
//
// It does not promise when that is done, and it does not decide what a verdict allows: meta does, with the revocations.
package examine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/signature"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// examineTime bounds the examination of one image, and the writing of its verdict. A move waits 30 s.
const examineTime = 20 * time.Second

// Config is what an Examiner needs. All fields except FetchLayers are required.
type Config struct {
	Ledger meta.Ledger
	// Open reads a blob from the store that has it.
	Open func(context.Context, *metav1.Blob) (io.ReadCloser, error)
	// FetchLayers fetches the missing layers of a manifest in a pull-through cache, and does nothing in other repositories.
	FetchLayers func(ctx context.Context, repository string, manifest meta.Digest) error
	Log         *slog.Logger
}

// Examiner examines images. Safe for concurrent use.
type Examiner struct {
	cfg              Config
	examined, failed atomic.Uint64
	// agenda is nil unless this node leads and the policy has signers.
	agenda atomic.Pointer[agenda]

	// mu guards the signers of the policy that was last seen.
	mu       sync.Mutex
	revision uint64
	signers  []*signature.Signer
}

// New starts nothing.
func New(c Config) *Examiner { return &Examiner{cfg: c} }

// Figures say what an Examiner has done.
type Figures struct {
	// Examined and Failed count examinations since the node started.
	Examined, Failed uint64
	// Waiting are the images that are known to need one, and Failing those whose last has failed. Only the leader has any.
	Waiting, Failing int
}

// Figures costs nothing.
func (e *Examiner) Figures() Figures {
	f := Figures{Examined: e.examined.Load(), Failed: e.failed.Load()}
	if a := e.agenda.Load(); a != nil {
		f.Waiting, f.Failing = a.count()
	}
	return f
}

// Examine answers what the verdict on an image would be with these signers, and writes nothing. It works on any node, and judges
// no right. An image that is not there is KIND_UNKNOWN.
func (e *Examiner) Examine(ctx context.Context, repository string, d meta.Digest, signers []*metav1.Signer) (*metav1.Verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, examineTime)
	defer cancel()
	var found *signature.Found
	err := e.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
		found, err = signature.Find(v, repository, d)
		return err
	})
	if err != nil {
		return nil, err
	}
	return e.reader().Judge(ctx, found, prepare(signers))
}

func (e *Examiner) reader() signature.Reader {
	return signature.Reader{Ledger: e.cfg.Ledger, Open: e.cfg.Open}
}

func prepare(signers []*metav1.Signer) (all []*signature.Signer) {
	for _, s := range signers {
		all = append(all, signature.NewSigner(s))
	}
	return all
}

func (e *Examiner) signersOf(p *metav1.VerdictPolicy) []*signature.Signer {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.revision != p.GetRevision() {
		e.revision, e.signers = p.GetRevision(), prepare(p.GetSigners())
	}
	return e.signers
}

// look reads the leader's own state. Should that be old, a verdict is missing and not wrong: it names what it has seen.
func (e *Examiner) look(ctx context.Context, fn func(*meta.View) error) error {
	return e.cfg.Ledger.View(ctx, meta.Read{Local: true}, fn)
}

// image is a manifest in a repository.
type image struct {
	repository string
	digest     meta.Digest
}

// due says whether an image needs an examination now, and else when its verdict ends; zero: never.
func (i image) due(v *meta.View) (now bool, until time.Time, err error) {
	if _, err := v.Manifest(i.repository, i.digest); err != nil {
		return false, until, unlessGone(err)
	}
	examined, err := v.Examined(i.repository, i.digest)
	if err != nil || !examined {
		return err == nil, until, err
	}
	verdict, err := v.Verdict(i.repository, i.digest)
	until = endOf(verdict) // by the clock: the time of an idle ledger stands still
	return !until.IsZero() && !time.Now().Before(until), until, err
}

func unlessGone(err error) error {
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil
	}
	return err
}

func endOf(v *metav1.Verdict) (end time.Time) {
	for _, j := range v.GetJudgements() {
		if until := time.Unix(0, j.GetUntil()); j.GetUntil() != 0 && (end.IsZero() || until.Before(end)) {
			end = until
		}
	}
	return end
}

// errPartial is of a verdict that was written though a signature could not be read, since another is valid.
var errPartial = errors.New("one of its signatures cannot be read from the store")

// record examines an image if it needs that or is wanted, writes the verdict, and answers when that ends.
func (e *Examiner) record(ctx context.Context, i image, wanted bool) (until time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, examineTime)
	defer cancel()
	var (
		found      *signature.Found
		signatures []meta.Digest
		policy     *metav1.VerdictPolicy
		old        *metav1.Verdict
	)
	err = e.look(ctx, func(v *meta.View) (err error) {
		due := false
		if due, until, err = i.due(v); err != nil || !due && !wanted {
			return err
		}
		policy = v.VerdictPolicy()
		if signatures, err = v.Signatures(i.repository, i.digest); err != nil {
			return err
		}
		if found, err = signature.Find(v, i.repository, i.digest); err == nil {
			old, err = v.Verdict(i.repository, i.digest)
		}
		return unlessGone(err)
	})
	if err != nil || found == nil && !wanted {
		return until, err
	}
	verdict := &metav1.Verdict{} // of what is gone: it ends the wait
	if found != nil {
		unfetched := e.fetch(ctx, i.repository, signatures)
		if verdict, err = e.reader().Judge(ctx, found, e.signersOf(policy)); err != nil {
			return until, errors.Join(err, unfetched)
		}
	}
	verdict.Policy, until = policy.GetRevision(), endOf(verdict)
	if wanted || !same(verdict, old) {
		_, err = job.Propose(ctx, e.cfg.Ledger, "system:examine", &metav1.Command{
			Kind: &metav1.Command_PutVerdict{PutVerdict: &metav1.PutVerdict{Repository: i.repository, Digest: i.digest.Bytes(), Verdict: verdict}},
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

// fetch has a pull-through cache fetch the layers that hold signatures. It leaves half of the time to verify those that have arrived.
func (e *Examiner) fetch(ctx context.Context, repository string, signatures []meta.Digest) (first error) {
	if e.cfg.FetchLayers == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, examineTime/2)
	defer cancel()
	for _, d := range signatures {
		first = cmp.Or(first, e.cfg.FetchLayers(ctx, repository, d))
	}
	return first
}

// same keeps a signature that stays unreadable from being a write at each try.
func same(next, row *metav1.Verdict) bool {
	said := func(v *metav1.Verdict) *metav1.Verdict { // without what Apply adds
		v = proto.CloneOf(&metav1.Verdict{Seen: v.GetSeen(), Signers: v.GetSigners(), Judgements: v.GetJudgements()})
		for _, j := range v.GetJudgements() {
			j.SignerName = ""
		}
		return v
	}
	return row != nil && proto.Equal(said(next), said(row))
}
