// Package seal tracks the write attempts of one process, and records in the log which of them have ended. Garbage collection
// deletes only the orphans of these attempts (GC-11).
//
// # Guarantees
//
//   - The ID of a batch is never read from a disk, so a copy of the node cannot seal it.
//   - A running attempt is never sealed, and no write waits for a seal.
//   - Nothing is proposed unless an attempt has ended since the last seal.
//
// # Non-guarantees
//
//   - The latest attempts stay unsealed after a crash, or a shutdown without a quorum.
//   - A copy of the process's memory continues the same batch.
package seal

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxInterval limits the time between seals, and thus the orphans that a crash turns into leftovers.
	maxInterval    = 5 * time.Minute
	proposeTimeout = 10 * time.Second
)

// Batch is the write attempts of this process. It is safe for concurrent use.
type Batch struct {
	id     string
	ledger meta.Ledger

	mu sync.Mutex
	// last is the number of the latest attempt. sealed counts the attempts that the last seal covered.
	last, sealed uint64
	running      map[uint64]bool
}

// NewBatch returns an empty batch with a random ID.
func NewBatch(ledger meta.Ledger) *Batch {
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	return &Batch{id: hex.EncodeToString(id[:]), ledger: ledger, running: map[uint64]bool{}}
}

// Begin implements blobs.Attempts.
func (b *Batch) Begin() (prefix string, end func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last++
	number := b.last
	b.running[number] = true
	return meta.AttemptPrefix(b.id, number), func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.running, number)
	}
}

// Run seals ended attempts before their orphans reach orphanAge. It returns nil when ctx is canceled.
func (b *Batch) Run(ctx context.Context, orphanAge time.Duration) error {
	interval := min(orphanAge/2, maxInterval)
	health.Schedule(ctx, time.Time{}, time.Now().Add(pace.Next(interval)))
	for pace.Wait(ctx, interval) {
		err := b.Seal(ctx)
		health.Done(ctx, err, time.Now().Add(pace.Next(interval)))
	}
	return nil
}

// Seal seals the attempts that have ended. It does nothing until the cluster version supports seals.
func (b *Batch) Seal(ctx context.Context) error {
	seal, ended := b.next()
	if seal == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	var system *metav1.System
	err := b.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		system, err = v.System()
		return err
	})
	if err != nil || system.GetVersion() < meta.SealVersion {
		return err
	}
	envelope := &metav1.Envelope{Actor: &metav1.Actor{Name: "system:gc", Method: "system"}}
	if _, err := b.ledger.Propose(ctx, &metav1.Command{Envelope: envelope, Kind: &metav1.Command_SealBatch{SealBatch: seal}}); err != nil {
		return fmt.Errorf("record the ended writes: %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sealed = ended
	return nil
}

// next returns the seal that is due, or nil, and the number of attempts that it covers.
func (b *Batch) next() (seal *metav1.SealBatch, ended uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	through, running := b.last, slices.Sorted(maps.Keys(b.running))
	if len(running) > meta.MaxRunningAttempts {
		through = running[meta.MaxRunningAttempts] - 1
		running = running[:meta.MaxRunningAttempts]
	}
	ended = through - uint64(len(running))
	if ended == b.sealed {
		return nil, 0
	}
	return &metav1.SealBatch{Batch: b.id, Through: through, Running: running}, ended
}
