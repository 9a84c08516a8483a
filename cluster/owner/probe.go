package owner

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// probeName is the object that is used to test conditional writes.
	probeName = "pontoon-probe"
	// probeVersion is a version that no object has. It has the form of an ETag, because some stores reject other text as
	// malformed.
	probeVersion = `"00000000000000000000000000000000"`
	// raceRounds is how often concurrent writes compete on an S3 service, unless that takes longer than raceTime.
	raceRounds, raceTime = 8, time.Second
	// maxDisturbedRaces limits the rounds that are repeated because another node is testing the store too.
	maxDisturbedRaces = 64
)

// The probe object gets one of these bodies only if a condition was ignored. They must not change, because they are also
// evidence of the tests of earlier releases.
const (
	ignoredAbsentBody = "this must not be written\n"
	ignoredMatchBody  = "nor this\n"
	ignoredWriteBody  = "pontoon tries whether it may write\n"
)

// defect is a finding that a store does not enforce a write condition. Any other error of a test is inconclusive.
type defect struct {
	text string
	// racy is true if the store accepted several concurrent writes.
	racy bool
}

func (d *defect) Error() string { return d.text }

// Is makes a defect match blobs.ErrUnsupported.
func (*defect) Is(target error) bool { return target == blobs.ErrUnsupported }

func isDefect(err error) bool {
	var d *defect
	return errors.As(err, &d)
}

// proof runs a test until it is conclusive, and keeps the result (OWNER-2).
type proof struct {
	// turn holds a token while the fields below are in use. Unlike a mutex, it lets a waiting caller give up.
	turn   chan struct{}
	done   bool
	result error
}

func newProof() *proof { return &proof{turn: make(chan struct{}, 1)} }

// run returns nil if test has succeeded, and a defect if it has ever found one. If again is not nil, later calls run it
// as long as no defect is known.
func (p *proof) run(ctx context.Context, test, again func(context.Context) error) error {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if p.done {
		test = again
		if test == nil || p.result != nil {
			return p.result
		}
	}
	err := test(ctx)
	if err == nil || isDefect(err) {
		p.done, p.result = true, err
	}
	return err
}

// probeReplace tests that the store enforces both conditions, with up to the given number of races. Some stores ignore a
// condition, so that a marker protects nothing. Others reject the version that they returned themselves, so that a marker
// could never be updated. onceIgnored is true if the store passes, but has failed an earlier test.
func (m *Markers) probeReplace(ctx context.Context, rounds int) (onceIgnored bool, err error) {
	objects := m.cfg.Objects
	_, err = objects.PutIfAbsent(ctx, probeName, []byte("pontoon tries whether conditions hold\n"))
	if err == nil { // The object exists now, so a second write must be rejected.
		_, err = objects.PutIfAbsent(ctx, probeName, []byte(ignoredAbsentBody))
	}
	if err := expectRejection("if absent", err, blobs.ErrExists); err != nil {
		return false, err
	}
	_, err = objects.PutIfMatch(ctx, probeName, []byte(ignoredMatchBody), probeVersion)
	if err := expectRejection("if it matches", err, blobs.ErrChanged); err != nil {
		return false, err
	}
	body, _, err := objects.Get(ctx, probeName)
	if err != nil {
		return false, fmt.Errorf("test a conditional write: %w", err)
	}
	prefix := "pontoon tries whether conditions hold: "
	for _, evidence := range []string{ignoredAbsentBody, ignoredMatchBody, ignoredWriteBody} {
		if bytes.HasPrefix(body, []byte(evidence)) {
			prefix, onceIgnored = evidence, true
		}
	}
	name, remove := m.newProbe(ctx)
	defer remove()
	if _, err := objects.PutIfAbsent(ctx, name, body); err != nil && !errors.Is(err, blobs.ErrExists) {
		return false, fmt.Errorf("test a conditional write: %w", err)
	}
	return onceIgnored, repeatRace(rounds, func() error { return raceToReplace(ctx, objects, name, prefix) })
}

// repeatRace calls round until it fails, at most rounds times.
func repeatRace(rounds int, round func() error) error {
	for began := time.Now(); ; {
		if err := round(); err != nil {
			return err
		}
		rounds--
		if rounds == 0 || time.Since(began) > raceTime {
			return nil
		}
	}
}

// raceToReplace makes several concurrent writes for one version, as two clusters would for the marker. Exactly one must
// succeed. The new body starts with prefix, which keeps the evidence that a condition was ignored.
func raceToReplace(ctx context.Context, objects blobs.Objects, name, prefix string) error {
	var rejected string
	for range maxDisturbedRaces {
		_, version, err := objects.Get(ctx, name)
		if err != nil {
			return fmt.Errorf("test a conditional write: %w", err)
		}
		if version == rejected {
			return &defect{text: "the store rejects a conditional write although the version matches"}
		}
		won, err := race(ctx, blobs.ErrChanged, func(ctx context.Context, nonce string) error {
			_, err := objects.PutIfMatch(ctx, name, []byte(prefix+nonce+"\n"), version)
			return err
		})
		if won || err != nil {
			return err
		}
		rejected = version
	}
	return fmt.Errorf("test a conditional write: other nodes keep changing %s: %w", name, blobs.ErrUnavailable)
}

// expectRejection checks the result of a write whose condition did not hold.
func expectRejection(condition string, err, want error) error {
	switch {
	case errors.Is(err, want):
		return nil
	case err == nil:
		return &defect{text: fmt.Sprintf("the store ignores the write condition %q", condition)}
	case errors.Is(err, blobs.ErrUnsupported):
		return &defect{text: fmt.Sprintf("the store does not support conditional writes (%q)", condition)}
	}
	return fmt.Errorf("test a conditional write: %w", err)
}

// ProbeArchive tests with racing writes that archive never overwrites an object. It returns blobs.ErrUnsupported if it
// does, and deletes its test objects.
func ProbeArchive(ctx context.Context, archive blobs.Archive) error {
	return probeCreate(ctx, archive, 1)
}

func probeCreate(ctx context.Context, archive blobs.Archive, rounds int) error {
	var names []string
	defer func() { // A leftover test object is harmless.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTimeout)
		defer cancel()
		_ = archive.Delete(ctx, names...)
	}()
	return repeatRace(rounds, func() error {
		name := probeName + "/" + newID()
		names = append(names, name)
		_, err := race(ctx, blobs.ErrExists, func(ctx context.Context, nonce string) error {
			return archive.Put(ctx, name, []byte(nonce))
		})
		if err != nil && !isDefect(err) {
			return err
		}
		// An ignored condition is the better explanation for several winners.
		return cmp.Or(expectOverwriteRejected(ctx, archive, name), err)
	})
}

// expectOverwriteRejected checks that archive rejects a write to name. It creates that object first if necessary.
func expectOverwriteRejected(ctx context.Context, archive blobs.Archive, name string) error {
	err := archive.Put(ctx, name, []byte(rand.Text()))
	if err == nil {
		err = archive.Put(ctx, name, []byte(rand.Text()))
	}
	return expectRejection("if absent", err, blobs.ErrExists)
}

// TryToWrite checks that the credentials allow writing, with a write whose condition always fails. It leaves no object
// behind, and no version in a versioned bucket.
func TryToWrite(ctx context.Context, objects blobs.Objects) error {
	_, err := tryToWrite(ctx, objects, probeName)
	return err
}

func tryToWrite(ctx context.Context, objects blobs.Objects, name string) (accepted bool, err error) {
	_, err = objects.PutIfMatch(ctx, name, []byte(ignoredWriteBody), probeVersion)
	for _, expected := range []error{blobs.ErrChanged, blobs.ErrNotFound, blobs.ErrUnsupported} {
		if errors.Is(err, expected) {
			return false, nil
		}
	}
	return err == nil, err
}
