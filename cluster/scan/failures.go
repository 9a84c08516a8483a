package scan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// recountInterval is how often failures are recounted even if no scan has changed them, because their images may have
// been deleted.
const recountInterval = time.Minute

// Failures counts the problems of one scanner that do not stop it.
type Failures = struct {
	Name string
	// Degraded is true if the scanner cannot update its database, does not know its date, or is too old.
	Degraded bool
	// Scans counts the images whose last scan failed, and VEX those with a VEX document that cannot be read.
	Scans, VEX int
}

// Failures returns the problems of each scanner. It returns nil except on the leader.
func (s *Scans) Failures() (out []Failures) {
	if t := s.leading.Load(); t != nil {
		for _, p := range t.pipelines {
			if h := p.health.Load(); h != nil {
				scans, vex := p.failures.last()
				out = append(out, Failures{p.Name, h.warning != "", scans.count, vex.count})
			}
		}
	}
	return out
}

// tally counts images and keeps the alphabetically first as an example.
type tally struct {
	count   int
	example string
}

func (t *tally) add(item workItem) {
	if image := item.repository + "@" + item.digest.String(); t.count == 0 || image < t.example {
		t.example = image
	}
	t.count++
}

// failureTracker tracks the items whose scan failed or whose VEX documents cannot be read. A new leader's sweep finds
// them again. It is safe for concurrent use.
type failureTracker struct {
	mu sync.Mutex // guards the fields below
	// items has at most maxQueue entries.
	items map[workItem]bool
	// counted is zero if scans and vex are outdated.
	counted    time.Time
	scans, vex tally
	// streak holds up to maxStreak images that failed since the last successful scan. succeeded is true if there was one.
	streak    []failedImage
	succeeded bool
	// lastSuccess is the log index of the newest successful scan that a sweep has found. It includes those of earlier leaders.
	lastSuccess uint64
}

// failedImage is an image whose scan has failed.
type failedImage struct {
	digest meta.Digest
	// since is the log index of its push if it has failed before and never had a successful scan, and otherwise 0.
	since uint64
}

// isBadImage reports whether the scanner has worked since the image began to fail. The caller holds f.mu.
func (f *failureTracker) isBadImage(m failedImage) bool {
	return m.since > 0 && m.since < f.lastSuccess
}

// recordSuccess records the log index of a stored successful scan.
func (f *failureTracker) recordSuccess(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastSuccess = max(f.lastSuccess, index)
	f.streak = slices.DeleteFunc(f.streak, f.isBadImage)
}

// maxStreak is the number of different images that must fail in a row before the scanner, and not the images, is the likely cause.
const maxStreak = 3

// recordScan records whether the scanner returned a report. Once it has returned any, retries of failed images do not count.
func (f *failureTracker) recordScan(m image, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	failed, retried := failedImage{digest: m.digest}, m.report.GetOutcome() == outcomeFailed
	if retried && m.report.GetScanned().GetIndex() == 0 {
		failed.since = m.row.GetPushed().GetIndex()
	}
	listed := slices.ContainsFunc(f.streak, func(other failedImage) bool { return other.digest == m.digest })
	switch {
	case ok:
		f.streak, f.succeeded = nil, true
	case f.succeeded && retried, f.isBadImage(failed):
	case len(f.streak) < maxStreak && !listed:
		f.streak = append(f.streak, failed)
	}
}

// checkStreak returns an error if all recent scans have failed, and the images still exist.
func (f *failureTracker) checkStreak() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if min(len(f.streak), f.scans.count) < maxStreak {
		return nil
	}
	return errors.New(describeFailedScans(f.scans))
}

func describeFailedScans(scans tally) string {
	return fmt.Sprintf("images whose last scan failed: %d. `pontoon policy explain %s` shows why", scans.count, scans.example)
}

// checkScanners returns the problems of the scanners. It reads their rows, which also hold what earlier leaders found.
func (t *term) checkScanners(ctx context.Context) error {
	var errs []error
	err := t.view(ctx, func(v *meta.View) error {
		rows, err := v.Scanners()
		for _, row := range rows {
			if problem := meta.ScannerProblem(row, time.Now().UnixNano()); problem != "" {
				errs = append(errs, health.Identify(errors.New(problem), "scanner", "scanner/"+row.GetName()))
			}
			if row.GetWarning() != "" {
				warning := fmt.Errorf("scanner %s: %s", row.GetName(), row.GetWarning())
				errs = append(errs, health.Identify(warning, "scanner-warning", "scanner/"+row.GetName()))
			}
		}
		return err
	})
	for _, p := range t.pipelines {
		if err := p.failures.checkStreak(); err != nil {
			errs = append(errs, fmt.Errorf("scanner %s: %w", p.Name, err))
		}
	}
	return errors.Join(append(errs, err)...)
}

// update must be called after an item's rows were read or written. failing is true if they record a failure.
func (f *failureTracker) update(item workItem, failing bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.items == nil {
		f.items = map[workItem]bool{}
	}
	if failing && len(f.items) < maxQueue {
		f.items[item] = true
	}
	if f.items[item] {
		f.counted = time.Time{}
	}
}

func (f *failureTracker) last() (scans, vex tally) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.scans, f.vex
}

// messages describes the failures for `pontoon status`.
func (f *failureTracker) messages() (out []string) {
	scans, vex := f.last()
	if scans.count > 0 {
		out = append(out, describeFailedScans(scans))
	}
	if vex.count > 0 {
		out = append(out, fmt.Sprintf("images with a VEX document that cannot be read: %d. `pontoon policy explain %s` shows why",
			vex.count, vex.example))
	}
	return out
}

// recount reads the rows of the tracked items if the counts are outdated, and stops tracking the items that have
// recovered.
func (p *pipeline) recount(ctx context.Context) error {
	f := &p.failures
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.counted) < recountInterval {
		return nil
	}
	var scans, vex tally
	err := p.view(ctx, func(v *meta.View) error {
		for item := range f.items {
			_, manifestErr := v.Manifest(item.repository, item.digest)
			report, err := v.ReportIn(item.repository, item.digest, p.Name) // also returns a storage error of the previous call
			if err != nil {
				return err
			}
			before := scans.count + vex.count
			if manifestErr == nil && report.GetOutcome() == outcomeFailed {
				scans.add(item)
			}
			if manifestErr == nil && slices.ContainsFunc(report.GetDocuments(), isUnread) {
				vex.add(item)
			}
			// Keep an item without a report: its attachments are stored first.
			if scans.count+vex.count == before && (manifestErr != nil || report != nil) {
				delete(f.items, item)
			}
		}
		return nil
	})
	if err == nil {
		f.scans, f.vex, f.counted = scans, vex, time.Now()
	}
	return err
}

func isUnread(d *metav1.Document) bool { return d.GetTrouble() != "" }
