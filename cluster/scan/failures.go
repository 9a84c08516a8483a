package scan

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// recountEvery is how often failures are counted even if no job has changed them: their images may have been deleted.
const recountEvery = time.Minute

// Failures counts the problems of one scanner that leave it running.
type Failures = struct {
	Name string
	// Degraded is true if the scanner cannot update its database, does not know its date, or is too old.
	Degraded bool
	// Scans counts the images whose last scan failed, and VEX those with a VEX document that cannot be read.
	Scans, VEX int
}

// Failures returns those of each scanner on the leader, and none on other nodes.
func (s *Scans) Failures() (out []Failures) {
	if t := s.leading.Load(); t != nil {
		for _, l := range t.lanes {
			if h := l.health.Load(); h != nil {
				scans, vex := l.failures.last()
				out = append(out, Failures{l.Name, h.warning != "", scans.count, vex.count})
			}
		}
	}
	return out
}

// tally counts images, and names the first.
type tally struct {
	count   int
	example string
}

func (t *tally) add(j workItem) {
	if image := j.repository + "@" + j.digest.String(); t.count == 0 || image < t.example {
		t.example = image
	}
	t.count++
}

// failures tracks the jobs whose scan failed or whose VEX documents cannot be read. A new leader's sweep finds them again. Safe for
// concurrent use.
type failures struct {
	mu sync.Mutex // guards all below
	// jobs has at most maxQueue entries.
	jobs map[workItem]bool
	// counted is zero if scans and vex are outdated.
	counted    time.Time
	scans, vex tally
}

// update is called after the rows of a job were read or written. failing is true if they have a failure.
func (f *failures) update(j workItem, failing bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.jobs == nil {
		f.jobs = map[workItem]bool{}
	}
	if failing && len(f.jobs) < maxQueue {
		f.jobs[j] = true
	}
	if f.jobs[j] {
		f.counted = time.Time{}
	}
}

func (f *failures) last() (scans, vex tally) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.scans, f.vex
}

// messages describes the failures for `pontoon status`.
func (f *failures) messages() (out []string) {
	scans, vex := f.last()
	if scans.count > 0 {
		out = append(out, fmt.Sprintf("images whose last scan failed: %d. `pontoon policy explain %s` shows why", scans.count, scans.example))
	}
	if vex.count > 0 {
		out = append(out, fmt.Sprintf("images with a VEX document that cannot be read: %d. `pontoon policy explain %s` shows why", vex.count, vex.example))
	}
	return out
}

// recount reads the rows of the tracked jobs if the counts are outdated, and stops tracking the jobs that have recovered.
func (l *lane) recount(ctx context.Context) error {
	f := &l.failures
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.counted) < recountEvery {
		return nil
	}
	var scans, vex tally
	err := l.view(ctx, func(v *meta.View) error {
		for j := range f.jobs {
			_, gone := v.Manifest(j.repository, j.digest)
			report, err := v.ReportIn(j.repository, j.digest, l.Name) // it returns the store's error too
			if err != nil {
				return err
			}
			before := scans.count + vex.count
			if gone == nil && report.GetOutcome() == failed {
				scans.add(j)
			}
			if gone == nil && slices.ContainsFunc(report.GetDocuments(), isUnread) {
				vex.add(j)
			}
			if scans.count+vex.count == before && (gone != nil || report != nil) { // the first report follows its attachments
				delete(f.jobs, j)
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
