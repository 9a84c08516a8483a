package adopted

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// A batch is what one command records, and what a new leader does again: at most batchBlobs, and batchBytes unless it is one blob.
	batchBlobs = 64
	batchBytes = 1 << 30
	// readers is how many blobs of a store are read or copied at once, blobsPerSecond how many are begun.
	readers        = 4
	blobsPerSecond = 100
	// After a pass over a store in which something failed, the leader waits restLeast, and twice as long each time up to restMost.
	restLeast = 5 * time.Second
	restMost  = 30 * time.Minute
)

// Lead is the leader's duty: it verifies adopted layers, and copies them where an operator has asked for that. The stores take turns,
// a batch each. It ends with ctx, and answers nil.
func (s *Stores) Lead(ctx context.Context) error {
	passes := map[string]*pass{}
	defer func() {
		for name := range passes {
			s.note(s.trouble, name, nil)
		}
	}()
	for busy := false; ctx.Err() == nil && (busy || pace.Wait(ctx, time.Second)); {
		busy = false
		rows, _ := s.rows(ctx) // other duties tell of a state that cannot be read
		for _, row := range rows {
			if passes[row.Name] == nil {
				passes[row.Name] = &pass{Stores: s, name: row.Name, blobs: rate.NewLimiter(blobsPerSecond, batchBlobs)}
			}
			busy = passes[row.Name].turn(ctx, row) || busy
		}
	}
	return nil
}

// pass goes through the blobs of one store that there is something to do for. What is done leaves that list, so the ledger
// needs no cursor.
type pass struct {
	*Stores
	name string
	// after is the last blob that was tried, so that one which fails does not keep the others waiting. failed is its error.
	after  meta.Digest
	failed error
	// rest is how long the last pass waited, until when this one does. asked is the last word of an operator, which ends that.
	rest  time.Duration
	until time.Time
	asked uint64
	// blobs and bytes are the pace.
	blobs, bytes *rate.Limiter
}

// turn does a batch if one is due, and says whether it did.
func (p *pass) turn(ctx context.Context, row meta.Adopted) bool {
	if asked := max(row.GetSettling().GetMade().GetIndex(), row.GetGone().GetMade().GetIndex()); asked != p.asked {
		p.asked, p.after, p.until, p.rest = asked, "", time.Time{}, 0
	}
	if row.GetServed().GetBlobs() == 0 || row.GetUnverified().GetBlobs() == 0 && !row.IsSettling && !row.IsGone {
		p.after, p.failed, p.rest = "", nil, 0
		p.note(p.trouble, p.name, nil)
		return false
	}
	if time.Now().Before(p.until) {
		return false
	}
	more, err := p.step(ctx)
	if ctx.Err() != nil {
		return false
	}
	if err != nil {
		p.failed = err
		p.note(p.trouble, p.name, err)
	}
	if more {
		return true
	}
	if p.note(p.trouble, p.name, p.failed); p.failed == nil {
		p.rest = 0
	} else {
		p.rest = job.Backoff{Initial: restLeast, Max: restMost}.Next(p.rest)
		p.until = time.Now().Add(p.rest)
		p.cfg.Log.WarnContext(ctx, "failed to verify or copy layers that were imported in place; retrying", "store", p.name, "in", p.rest, "error", p.failed)
	}
	p.after, p.failed = "", nil
	return false
}

// batch is some blobs as one view had them, and what became of each.
type batch struct {
	row   meta.Adopted
	epoch string
	blobs []meta.AdoptedBlob
	more  bool

	mu       sync.Mutex // guards what follows
	verified []*metav1.VerifiedBlob
	copied   []*metav1.CopiedBlob
	// failed is the last error of a single blob.
	failed error
}

// step does the next batch. more says that the pass goes on, which it does after errors of single blobs only.
func (p *pass) step(ctx context.Context) (more bool, err error) {
	b, err := p.next(ctx)
	if err != nil || len(b.blobs) == 0 {
		return false, err
	}
	p.after = b.blobs[len(b.blobs)-1].Digest
	if b.row.IsGone {
		for _, blob := range b.blobs {
			b.found(blob, metav1.BlobFault_BLOB_FAULT_MISSING)
		}
	} else {
		err = p.work(ctx, b)
	}
	if err = cmp.Or(p.record(ctx, b), err); err != nil {
		return false, err
	}
	return b.more, b.failed
}

func (p *pass) next(ctx context.Context) (*batch, error) {
	b := &batch{}
	err := p.view(ctx, meta.Read{}, func(v *meta.View) error {
		system, err := v.System()
		if err != nil {
			return err
		}
		if b.row, err = v.AdoptedStore(p.name); err != nil {
			return err
		}
		list := v.UnverifiedIn
		if b.epoch = system.GetEpoch(); b.row.IsSettling || b.row.IsGone {
			list = v.ServedFrom
		}
		b.blobs, b.more, err = list(p.name, p.after, batchBlobs)
		return err
	})
	var bytes int64
	for i, blob := range b.blobs {
		if bytes += blob.GetSize(); i > 0 && bytes > batchBytes {
			b.blobs, b.more = b.blobs[:i], true
			break
		}
	}
	return b, err
}

// work verifies or copies the blobs of a batch. Its error is one that all further blobs would meet too.
func (p *pass) work(ctx context.Context, b *batch) error {
	store, err := p.look(ctx, p.name)
	if err != nil {
		return err
	}
	if p.bytes == nil {
		p.bytes = rate.NewLimiter(rate.Limit(store.BytesPerSecond), readSize)
	}
	j := storeWorker{p, store, b}
	if !b.row.IsSettling {
		return j.each(ctx, j.verify)
	}
	if err := p.cfg.Admit(ctx); err != nil {
		return err
	}
	id := randomName()
	if err := p.propose(ctx, nil, &metav1.Command{Kind: &metav1.Command_OpenCopies{OpenCopies: &metav1.OpenCopies{Id: id, Store: p.cfg.OwnName}}}); err != nil {
		return fmt.Errorf("open an upload for copies: %w", err)
	}
	failed := j.each(ctx, func(ctx context.Context, blob meta.AdoptedBlob) error { return j.settle(ctx, blob, id) })
	if err := p.cfg.Admit(ctx); err != nil { // the copies may be in another store than the cluster's
		return err
	}
	commit := &metav1.CommitCopies{Id: id, From: p.name, Blobs: b.copied}
	if err := p.propose(ctx, nil, &metav1.Command{Kind: &metav1.Command_CommitCopies{CommitCopies: commit}}); err != nil {
		return fmt.Errorf("commit %d copies: %w", len(b.copied), err)
	}
	return failed
}

// record tells the ledger what was found.
func (p *pass) record(ctx context.Context, b *batch) error {
	if len(b.verified) == 0 {
		return nil
	}
	note := &metav1.NoteVerified{Store: p.name, Blobs: b.verified}
	if err := p.propose(ctx, nil, &metav1.Command{Kind: &metav1.Command_NoteVerified{NoteVerified: note}}); err != nil {
		return fmt.Errorf("record %d verified layers: %w", len(b.verified), err)
	}
	for _, found := range b.verified {
		if found.GetFault() != sound && !b.row.IsGone {
			p.cfg.Log.ErrorContext(ctx, "a blob that was imported in place is lost: push it again, to any repository",
				"store", p.name, "digest", meta.Digest(found.GetDigest()).String(), "fault", found.GetFault().String())
		}
	}
	return nil
}

func (b *batch) found(blob meta.AdoptedBlob, fault metav1.BlobFault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.verified = append(b.verified, &metav1.VerifiedBlob{Digest: blob.Digest.Bytes(), Fault: fault})
}

// randomName answers 32 lowercase hexadecimal digits, for uploads and attempts.
func randomName() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // it never fails (crypto/rand)
	return hex.EncodeToString(b[:])
}
