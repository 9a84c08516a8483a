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
	// probeName is the object that is used to test conditional writes.
	probeName = "pontoon-probe"
	// probeVersion is a version that no object has. It has the form of an ETag, because some stores reject other text as
	// malformed.
	probeVersion = `"00000000000000000000000000000000"`
	// racers is the number of concurrent writes that compete for one version.
	racers = 4
)

// Prove tests that the store enforces conditional writes. After one success it does nothing. Some stores ignore the
// condition, so that a marker protects nothing. Others reject the version that they returned themselves, so that a marker
// could never be updated. For both, Prove returns ErrNotOwner.
func (m *HeldMark) Prove(ctx context.Context) error {
	if m.objects == nil || m.proven.Load() {
		return nil // Without objects, Look reports why deleting is not allowed.
	}
	err := m.probe(ctx)
	if errors.Is(err, ErrNotOwner) {
		m.unsupported.Store(&err)
	}
	if err == nil {
		m.unsupported.Store(nil)
		m.proven.Store(true)
	}
	return err
}

func (m *HeldMark) probe(ctx context.Context) error {
	_, err := m.objects.PutIfAbsent(ctx, probeName, []byte("pontoon tries whether conditions hold\n"))
	if err == nil { // The object exists now, so a second write must be rejected.
		_, err = m.objects.PutIfAbsent(ctx, probeName, []byte("this must not be written\n"))
	}
	if err := expectRejection("if absent", err, blobs.ErrExists); err != nil {
		return err
	}
	_, err = m.objects.PutIfMatch(ctx, probeName, []byte("nor this\n"), probeVersion)
	if err := expectRejection("if it matches", err, blobs.ErrChanged); err != nil {
		return err
	}
	for range maxMarkAttempts { // Another node may be probing at the same time.
		if err = m.race(ctx); !errors.Is(err, blobs.ErrChanged) {
			break
		}
	}
	if errors.Is(err, blobs.ErrChanged) {
		return fmt.Errorf("%w: the store rejects a conditional write although the version matches, so the ownership marker could never be updated", ErrNotOwner)
	}
	return err
}

// race makes several concurrent writes for one version, as two clusters would for the marker. Exactly one must succeed.
// Some stores check the condition only when a write begins, and so accept all writes that began together.
func (m *HeldMark) race(ctx context.Context) error {
	_, version, err := m.objects.Get(ctx, probeName)
	if err != nil {
		return fmt.Errorf("test a conditional write: %w", err)
	}
	var racing sync.WaitGroup
	results := make([]error, racers)
	for i := range results {
		racing.Go(func() { // The bodies differ, because versions may be checksums of them.
			_, results[i] = m.objects.PutIfMatch(ctx, probeName, []byte("pontoon tries whether conditions hold: "+rand.Text()+"\n"), version)
		})
	}
	racing.Wait()
	won := 0
	for _, result := range results {
		if result == nil {
			won++
		} else if !errors.Is(result, blobs.ErrChanged) {
			err = fmt.Errorf("test a conditional write: %w", result) // This write may have succeeded too.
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

// expectRejection checks the result of a write whose condition did not hold.
func expectRejection(condition string, err, want error) error {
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

// TryToWrite checks that the credentials allow writing, with a write whose condition always fails. It leaves no object
// behind, and no version in a versioned bucket.
func TryToWrite(ctx context.Context, objects blobs.Objects) error {
	_, err := objects.PutIfMatch(ctx, probeName, []byte("pontoon tries whether it may write\n"), probeVersion)
	for _, expected := range []error{blobs.ErrChanged, blobs.ErrNotFound, blobs.ErrUnsupported} {
		if errors.Is(err, expected) {
			return nil
		}
	}
	return err
}
