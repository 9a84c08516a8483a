package owner

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// probeName is the object on which a store shows that it honours conditions.
	probeName = "pontoon-probe"
	// probeVersion is one that no object has: it looks like an ETag, since some stores refuse other text as malformed.
	probeVersion = `"00000000000000000000000000000000"`
	// racers is how many writes compete for a version.
	racers = 4
)

// Prove has the store show, once in a process, that it honours conditions: some take a conditional write and ignore the
// condition, and with those a mark guards nothing; some refuse the very version that they answered, and with those it could
// never be changed.
func (m *HeldMark) Prove(ctx context.Context) error {
	if m.objects == nil || m.proven.Load() {
		return nil // without objects look says why nothing is held
	}
	err := m.try(ctx)
	if errors.Is(err, ErrNotOwner) {
		m.unfit.Store(&err)
	}
	if err == nil {
		m.unfit.Store(nil)
		m.proven.Store(true)
	}
	return err
}

func (m *HeldMark) try(ctx context.Context) error {
	_, err := m.objects.PutIfAbsent(ctx, probeName, []byte("pontoon tries whether conditions hold\n"))
	if err == nil { // it is there now: the next one must be refused
		_, err = m.objects.PutIfAbsent(ctx, probeName, []byte("this must not be written\n"))
	}
	if err := refusal("if absent", err, blobs.ErrExists); err != nil {
		return err
	}
	_, err = m.objects.PutIfMatch(ctx, probeName, []byte("nor this\n"), probeVersion)
	if err := refusal("if it matches", err, blobs.ErrChanged); err != nil {
		return err
	}
	for range markRounds { // another node may try at the same time
		if err = m.race(ctx); !errors.Is(err, blobs.ErrChanged) {
			break
		}
	}
	if errors.Is(err, blobs.ErrChanged) {
		return fmt.Errorf("%w: the store rejects a conditional write although the version matches, so the ownership marker could never be updated", ErrNotOwner)
	}
	return err
}

// race has several writes compete for one version, as two clusters would for the mark: one must win. Some stores look at the
// condition when a write begins, and then take all that began together.
func (m *HeldMark) race(ctx context.Context) error {
	_, version, err := m.objects.Get(ctx, probeName)
	if err != nil {
		return fmt.Errorf("test a conditional write: %w", err)
	}
	var racing sync.WaitGroup
	results := make([]error, racers)
	for i := range results {
		racing.Go(func() { // no two bodies are equal: versions may be sums of them
			_, results[i] = m.objects.PutIfMatch(ctx, probeName, []byte("pontoon tries whether conditions hold: "+rand.Text()+"\n"), version)
		})
	}
	racing.Wait()
	won := 0
	for _, result := range results {
		if result == nil {
			won++
		} else if !errors.Is(result, blobs.ErrChanged) {
			err = fmt.Errorf("test a conditional write: %w", result) // it may have won too
		}
	}
	if won > 1 {
		return fmt.Errorf("%w: the store accepted %d concurrent conditional writes for the same version, so two clusters could own it", ErrNotOwner, won)
	}
	if won == 0 && err == nil {
		return blobs.ErrChanged
	}
	return err
}

// refusal judges the answer to a write that had to be refused.
func refusal(condition string, err, want error) error {
	switch {
	case errors.Is(err, want):
		return nil
	case err == nil:
		return fmt.Errorf("%w: the store ignores the write condition \"%s\", so two clusters could own it", ErrNotOwner, condition)
	case errors.Is(err, blobs.ErrUnsupported):
		return fmt.Errorf("%w: the store does not support conditional writes: %w", ErrNotOwner, err)
	}
	return fmt.Errorf("test a conditional write: %w", err)
}

// TryToWrite asks for a write that a bucket lets pass if the keys may write, and that its condition keeps from being done:
// nothing is left behind, and a bucket that keeps versions gets none.
func TryToWrite(ctx context.Context, objects blobs.Objects) error {
	_, err := objects.PutIfMatch(ctx, probeName, []byte("pontoon tries whether it may write\n"), probeVersion)
	for _, passed := range []error{blobs.ErrChanged, blobs.ErrNotFound, blobs.ErrUnsupported} {
		if errors.Is(err, passed) {
			return nil
		}
	}
	return err
}
