package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// newRegionCopier returns a Copier that skips damaged files, and records them for checkSkipped.
func newRegionCopier(from, to Region, s *backupState, keys crypt.Keys) Copier {
	skipped := &skippedFiles{causes: map[string]error{}}
	if latest := s.latest(); latest != nil {
		skipped.latest, _ = parseName(latest.GetName() + manifestName)
	}
	return Copier{From: from.Archive, To: to.Archive, ClusterID: s.clusterID, Keys: keys, skipped: skipped}
}

// errLatestDamaged means that all copies were made, except for damaged files that a restore of the latest state needs.
var errLatestDamaged = errors.New("the latest backup cannot be copied to all regions")

const latestDamagedAdvice = "run `pontoon backup save`"

// skippedFiles records the files of the latest snapshot, and of the log after it, that a Copier has skipped.
type skippedFiles struct {
	latest Place

	mu sync.Mutex // guards causes while the Copier runs
	// causes has an error for each segment, and one for each snapshot under the name of its manifest.
	causes map[string]error
}

// isOfLatest reports whether a restore of the latest state may need a file.
func (s *skippedFiles) isOfLatest(name string) bool {
	p, isBackup := parseName(name)
	isOlder := p.Index < s.latest.Index
	if p.First > 0 {
		isOlder = p.Last <= s.latest.Index
	}
	return isBackup && p.Incarnation >= s.latest.Incarnation && !isOlder
}

func (s *skippedFiles) add(name string, cause error) {
	if !s.isOfLatest(name) {
		return
	}
	if p, _ := parseName(name); p.First == 0 {
		name = p.Folder + manifestName
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.causes[name] = cause
}

// checkSkipped returns errLatestDamaged if the second archive has no intact copy of a skipped segment or snapshot.
func (c Copier) checkSkipped(ctx context.Context) error {
	for _, name := range slices.Sorted(maps.Keys(c.skipped.causes)) {
		if !c.hasIntactCopy(ctx, name) {
			return health.Advise(fmt.Errorf("%w: %w", errLatestDamaged, c.skipped.causes[name]), latestDamagedAdvice)
		}
	}
	return nil
}
