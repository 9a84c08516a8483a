package adopted

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// A batch is recorded by one command. It has at most batchBlobs blobs, and by default at most batchBytes unless it is a
	// single blob, which then has checkpoints.
	batchBlobs = 64
	batchBytes = 1 << 30
	// readers is the number of a store's blobs that are read or copied concurrently. blobsPerSecond limits how many are
	// started.
	readers        = 4
	blobsPerSecond = 100
	// After a pass with failures, the leader waits retryInitial. The delay doubles up to retryMax.
	retryInitial = 5 * time.Second
	retryMax     = 30 * time.Minute
)

// Lead is the leader's job. It verifies imported layers, and copies them if an operator has requested a migration. It
// processes one batch of each store in turn. It returns nil when ctx is canceled.
func (s *Stores) Lead(ctx context.Context) error {
	passes := map[string]*pass{}
	defer func() {
		for name := range passes {
			s.setError(s.jobErrors, name, nil)
		}
	}()
	health.Watch(ctx, func(context.Context) error { return s.joinErrors(s.jobErrors) })
	for busy := false; ctx.Err() == nil && (busy || pace.Wait(ctx, time.Second)); {
		busy = false
		rows, _ := s.rows(ctx) // Other jobs report an unreadable state.
		for _, row := range rows {
			if passes[row.Name] == nil {
				passes[row.Name] = &pass{Stores: s, name: row.Name, blobLimiter: rate.NewLimiter(blobsPerSecond, batchBlobs)}
			}
			busy = passes[row.Name].runBatch(ctx, row) || busy
		}
		var succeeded time.Time
		if s.joinErrors(s.jobErrors) == nil {
			succeeded = time.Now()
		}
		health.Schedule(ctx, succeeded, time.Now().Add(time.Second))
	}
	return nil
}

// pass iterates over the blobs of one store that need work. Finished blobs leave that list, so no cursor is stored in the
// metadata.
type pass struct {
	*Stores
	name string
	// after is the last blob that was attempted, so that a failing blob does not block the others. lastErr is the last
	// error of this pass.
	after   meta.Digest
	lastErr error
	// backoff is the last retry delay, and until is the end of the current delay. lastDecision is the log index of the
	// operator's last decision; a new decision ends the delay.
	backoff      time.Duration
	until        time.Time
	lastDecision uint64
	// wasUnreadable is true if the last batch could not read the store. The delay then ends when a check succeeds.
	wasUnreadable bool
	// blobLimiter and reader limit the blobs started and the bytes read per second.
	blobLimiter *rate.Limiter
	reader      *paced.Reader
}

// runBatch processes a batch if one is due, and reports whether more work can start immediately.
func (p *pass) runBatch(ctx context.Context, row meta.Adopted) bool {
	if decision := max(row.GetSettling().GetMade().GetIndex(), row.GetGone().GetMade().GetIndex()); decision != p.lastDecision {
		p.lastDecision, p.after, p.until, p.backoff = decision, "", time.Time{}, 0
	}
	if row.GetServed().GetBlobs() == 0 || (row.GetUnverified().GetBlobs() == 0 && !row.IsSettling && !row.IsGone) {
		p.after, p.lastErr, p.backoff = "", nil, 0
		p.setError(p.jobErrors, p.name, nil)
		return false
	}
	recovered := p.wasUnreadable && p.lastError(p.unreadable, p.name) == nil
	if time.Now().Before(p.until) && !recovered {
		return false
	}
	if recovered { // the next batch may take hours
		p.setError(p.jobErrors, p.name, nil)
	}
	health.Progress(ctx)
	more, err := p.step(ctx)
	p.wasUnreadable = p.lastError(p.unreadable, p.name) != nil
	if ctx.Err() != nil {
		return false
	}
	if err != nil {
		p.lastErr = err
		p.setError(p.jobErrors, p.name, err)
	}
	if more {
		return true
	}
	p.setError(p.jobErrors, p.name, p.lastErr)
	if p.lastErr == nil {
		p.backoff, p.until = 0, time.Time{}
	} else {
		p.backoff = job.Backoff{Initial: retryInitial, Max: retryMax}.Next(p.backoff)
		p.until = time.Now().Add(p.backoff)
		p.cfg.Log.WarnContext(ctx, "failed to verify or copy layers that were imported in place; retrying",
			"store", p.name, "in", p.backoff, "error", p.lastErr)
	}
	p.after, p.lastErr = "", nil
	return false
}

// batch holds the blobs that one view returned, and their results.
type batch struct {
	row   meta.Adopted
	epoch string
	blobs []meta.AdoptedBlob
	more  bool

	mu       sync.Mutex // guards the fields below
	verified []*metav1.VerifiedBlob
	copied   []*metav1.CopiedBlob
	// lastErr is the last error that affected a single blob.
	lastErr error
}

// step processes the next batch. more reports whether the pass continues, which it also does after errors that affect
// single blobs.
func (p *pass) step(ctx context.Context) (more bool, err error) {
	b, err := p.next(ctx)
	if err != nil || len(b.blobs) == 0 {
		return false, err
	}
	p.after = b.blobs[len(b.blobs)-1].Digest
	if b.row.IsGone {
		for _, blob := range b.blobs {
			b.addResult(blob, metav1.BlobFault_BLOB_FAULT_MISSING)
		}
	} else {
		err = p.work(ctx, b)
	}
	if err = cmp.Or(p.record(ctx, b), err); err != nil {
		return false, err
	}
	return b.more, b.lastErr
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
		b.epoch = system.GetEpoch()
		if b.row.IsSettling || b.row.IsGone {
			list = v.ServedFrom
		}
		b.blobs, b.more, err = list(p.name, p.after, batchBlobs)
		return err
	})
	var bytes int64
	for i, blob := range b.blobs {
		bytes += blob.GetSize()
		if i > 0 && bytes > p.cfg.BatchBytes {
			b.blobs, b.more = b.blobs[:i], true
			break
		}
	}
	return b, err
}

// work verifies or copies the blobs of a batch. It returns only errors that would affect all further blobs.
func (p *pass) work(ctx context.Context, b *batch) error {
	store, err := p.checkStore(ctx, p.name)
	if err != nil {
		return err
	}
	if p.reader == nil {
		p.reader = paced.NewReader(store.BytesPerSecond)
	}
	worker := storeWorker{pass: p, store: store, batch: b}
	// A server-side copy of an unverified blob is read back, which cannot be resumed. So a large one is verified first.
	if !b.row.IsSettling || (p.isLarge(b) && b.blobs[0].Unverified && store.Copy != nil) {
		return worker.each(ctx, worker.verify)
	}
	if err := p.cfg.Admit(ctx); err != nil {
		return err
	}
	id, isOpen, err := p.uploadFor(ctx, b)
	if err == nil && !isOpen {
		open := &metav1.OpenCopies{Id: id, Store: p.cfg.OwnName}
		err = p.propose(ctx, nil, &metav1.Command{Kind: &metav1.Command_OpenCopies{OpenCopies: open}})
	}
	if err != nil {
		return fmt.Errorf("open an upload for copies: %w", err)
	}
	prefix, end := p.cfg.Attempts.Begin()
	defer end()
	worker.attemptPrefix = prefix
	copyErr := worker.each(ctx, func(ctx context.Context, blob meta.AdoptedBlob) error { return worker.migrate(ctx, blob, id) })
	if err := p.cfg.Admit(ctx); err != nil { // The copies may have been written to the wrong store.
		return err
	}
	if p.isLarge(b) && len(b.copied)+len(b.verified) == 0 { // The next attempt continues the upload.
		return copyErr
	}
	commit := &metav1.CommitCopies{Id: id, From: p.name, Blobs: b.copied}
	if p.cfg.Replicate != nil {
		if commit.Copies, err = p.cfg.Replicate(ctx, b.copied...); err != nil {
			return fmt.Errorf("copy %d blobs to another region: %w", len(b.copied), err)
		}
	}
	if err := p.propose(ctx, nil, &metav1.Command{Kind: &metav1.Command_CommitCopies{CommitCopies: commit}}); err != nil {
		return fmt.Errorf("commit %d copies: %w", len(b.copied), err)
	}
	return copyErr
}

// record commits the verification results.
func (p *pass) record(ctx context.Context, b *batch) error {
	if len(b.verified) == 0 {
		return nil
	}
	note := &metav1.NoteVerified{Store: p.name, Blobs: b.verified}
	if err := p.propose(ctx, nil, &metav1.Command{Kind: &metav1.Command_NoteVerified{NoteVerified: note}}); err != nil {
		return fmt.Errorf("record %d verified layers: %w", len(b.verified), err)
	}
	for _, found := range b.verified {
		if found.GetFault() != noFault && !b.row.IsGone {
			p.cfg.Log.ErrorContext(ctx, "a blob that was imported in place is lost: push it again, to any repository",
				"store", p.name, "digest", meta.Digest(found.GetDigest()).String(), "fault", found.GetFault().String())
		}
	}
	return nil
}

func (b *batch) addResult(blob meta.AdoptedBlob, fault metav1.BlobFault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.verified = append(b.verified, &metav1.VerifiedBlob{Digest: blob.Digest.Bytes(), Fault: fault})
}
