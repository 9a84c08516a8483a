package owner

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// seriesProbeName is the object with which a series tests that the store still rejects overwrites.
	seriesProbeName = targetPrefix + "probe"
	// lastNumber is the limit of a series. An object is named after lastNumber minus its number, so the newest is listed first.
	lastNumber = 999_999_999_999
	// maxSeriesSteps limits the objects that one read examines, and maxKnownSeries the series whose newest number is cached.
	maxSeriesSteps, maxKnownSeries = 1000, 16
	// stepsBeforeListing is the number of newer objects after which a read lists the series instead of reading each.
	stepsBeforeListing = 2
	// blockSize is the count of numbers in a block of a series. The first number of a block is its checkpoint.
	blockSize = 1000
	// pruneTimeout limits the deletion of a block.
	pruneTimeout = 5 * time.Second
)

// series keeps a marker as numbered objects, each of which is written only once. Of two writers that have read
// number n, only one creates n+1 (OWNER-3). A read takes three requests, and one more listing if the process has not read the
// series recently, however long the series is.
//
// A replica's marker changes a million times a year, so old objects must be deleted. A writer that was suspended could then
// create a deleted number again. Checkpoints are therefore never deleted, and the rest of a block is deleted only after the
// checkpoint of the second next block exists. Each read and write ends by checking that this checkpoint does not exist yet.
// The store thus keeps the newest 1,000 to 2,000 objects, and one of every 1,000 older ones.
type series struct {
	archive blobs.Archive
	creates *proof
	// hasConditions reports whether the store has the standard conditions, which no setting of a bucket disables. It may be nil.
	hasConditions func(context.Context) bool

	// mu guards known, which holds a number that was the newest, by series ID.
	mu    sync.Mutex
	known map[string]uint64
}

func newSeries(archive blobs.Archive) *series {
	return &series{archive: archive, creates: newProof(), known: map[string]uint64{}}
}

func seriesName(id string, n uint64) string {
	return fmt.Sprintf("%s%s/%012d", targetPrefix, id, lastNumber-n)
}

// pruningCheckpoint returns the checkpoint whose writer deletes the block of n.
func pruningCheckpoint(n uint64) uint64 { return (n/blockSize + 2) * blockSize }

// mayBePruned reports whether numbers in the block of n, or later ones, may have been deleted.
func (s *series) mayBePruned(ctx context.Context, id string, n uint64) (bool, error) {
	_, err := s.archive.Get(ctx, seriesName(id, pruningCheckpoint(n)))
	if errors.Is(err, blobs.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// prune deletes the block for which n is the pruning checkpoint, if there is one.
func (s *series) prune(ctx context.Context, id string, n uint64) {
	if n%blockSize != 0 || n < 2*blockSize {
		return
	}
	var names []string
	for old := n - 2*blockSize + 1; old < n-blockSize; old++ {
		names = append(names, seriesName(id, old))
	}
	ctx, cancel := context.WithTimeout(ctx, pruneTimeout)
	defer cancel()
	_ = s.archive.Delete(ctx, names...) // Leftover objects are harmless.
}

// check returns nil if the store rejects overwrites now. Each call sends a request, unless a defect is known or the store
// has the standard conditions.
func (s *series) check(ctx context.Context) error {
	if s.archive == nil {
		return &defect{text: "the store cannot hold a numbered marker"}
	}
	again := func(ctx context.Context) error { return expectOverwriteRejected(ctx, s.archive, seriesProbeName) }
	if s.hasConditions != nil && s.hasConditions(ctx) {
		again = nil
	}
	return s.creates.run(ctx, func(ctx context.Context) error { return probeCreate(ctx, s.archive, raceRounds) }, again)
}

// newest returns the body and the number of the newest object, or blobs.ErrNotFound. A listing may be out of date, so only a
// failed read of the next number proves that an object is the newest.
func (s *series) newest(ctx context.Context, id string) (body []byte, version string, err error) {
	if s.archive == nil {
		return nil, "", blobs.ErrNotFound
	}
	s.mu.Lock()
	n := s.known[id]
	s.mu.Unlock()
	listed := false
	for step := range maxSeriesSteps {
		if !listed && (n == 0 || step == stepsBeforeListing) {
			highest, err := s.listNewest(ctx, id)
			if err != nil {
				return nil, "", err
			}
			n, listed = max(n, highest, 1), true
		}
		if _, err = s.archive.Get(ctx, seriesName(id, n+1)); err == nil {
			n++
			continue
		}
		if errors.Is(err, blobs.ErrNotFound) {
			body, err = s.archive.Get(ctx, seriesName(id, n))
		}
		if err != nil && !errors.Is(err, blobs.ErrNotFound) {
			return nil, "", err
		}
		switch pruned, pruneErr := s.mayBePruned(ctx, id, n); {
		case pruneErr != nil:
			return nil, "", pruneErr
		case pruned:
			n = pruningCheckpoint(n)
		case err == nil:
			return body, s.remember(id, n), nil
		case listed:
			return nil, "", err
		default: // Somebody else has deleted old objects.
			n = 0
		}
	}
	return nil, "", fmt.Errorf("find the newest object in %s%s/: its listing is out of date: %w", targetPrefix, id, blobs.ErrUnavailable)
}

// listNewest returns the highest number in the store's listing, or 0.
func (s *series) listNewest(ctx context.Context, id string) (uint64, error) {
	prefix := targetPrefix + id + "/"
	for o, err := range s.archive.List(ctx, prefix, "") {
		if err != nil {
			return 0, err
		}
		rest, err := strconv.ParseUint(strings.TrimPrefix(o.Key, prefix), 10, 64)
		if err == nil && o.Key == seriesName(id, lastNumber-rest) {
			return lastNumber - rest, nil
		}
	}
	return 0, nil
}

// remember caches n as the newest number, and returns it as a version.
func (s *series) remember(id string, n uint64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.known) >= maxKnownSeries {
		clear(s.known)
	}
	s.known[id] = n
	return strconv.FormatUint(n, 10)
}

// create writes object n, or returns blobs.ErrExists. The caller has just called check. A store that has stopped rejecting
// overwrites does not start again by itself, so a second check proves that the condition applied to the write.
func (s *series) create(ctx context.Context, id string, n uint64, body []byte) (version string, err error) {
	if err := s.archive.Put(ctx, seriesName(id, n), body); err != nil {
		return "", err
	}
	if err := s.check(ctx); err != nil {
		return "", err
	}
	switch pruned, err := s.mayBePruned(ctx, id, n); {
	case err != nil:
		return "", err
	case pruned:
		return "", fmt.Errorf("put %s: %w", seriesName(id, n), blobs.ErrExists)
	}
	s.prune(ctx, id, n)
	return s.remember(id, n), nil
}

// replace writes the object after the given version, or returns blobs.ErrChanged.
func (s *series) replace(ctx context.Context, id, version string, body []byte) (string, error) {
	n, err := strconv.ParseUint(version, 10, 64)
	if err == nil {
		version, err = s.create(ctx, id, n+1, body)
	}
	if errors.Is(err, blobs.ErrExists) {
		err = fmt.Errorf("put %s: %w", seriesName(id, n+1), blobs.ErrChanged)
	}
	return version, err
}
