// Package census computes compliance statistics for metrics: the signature status of tagged images, their
// vulnerabilities, and whether they satisfy the policy. PrepareOverview is a separate job, to which the lists below do not apply.
//
// # Guarantees
//
//   - A metrics scrape reads no rows.
//   - Counting uses about 1% of a core, and is skipped while there is neither a policy nor a scanner.
//   - The package writes nothing.
//
// # Non-guarantees
//
//   - The statistics are not a consistent snapshot, and are as old as the last pass.
package census

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// The pause after a pass is pauseFactor times the duration of that pass, and at least minPause.
	minPause, pauseFactor = 10 * time.Second, 8
	// recountInterval is how often an unchanged state is counted again, because signatures, exemptions and grace periods
	// expire.
	recountInterval = 10 * time.Minute
	// pageSize is the number of tags that one view reads.
	pageSize = 200
)

// Figures holds the statistics of one pass. An image counts once in each repository in which it is tagged.
type Figures = struct {
	// Signatures counts images by meta.Summary.Signatures. Findings counts them by the name of their highest
	// vulnerability severity.
	Signatures, Findings map[string]int
	// Scanned, Unscannable and Unscanned count the platforms that a scanner covers, by scan status.
	Scanned, Unscannable, Unscanned int
	// Ruled counts the tags to which a policy rule applies. Of these, Unsigned violate a signature policy and Gated a
	// vulnerability policy.
	Ruled, Unsigned, Gated int
	// Unwatched counts vulnerability policies without a scanner. Old counts scanners whose database is older than their
	// limit.
	Unwatched, Old int
}

// Census is the leader job that computes the statistics. Only Ledger must be set. It is safe for concurrent use.
type Census struct {
	Ledger meta.Ledger
	last   atomic.Pointer[Figures]
}

// Figures returns the latest statistics, or nil unless this node is the leader and has completed a pass. Callers must not
// modify them.
func (c *Census) Figures() *Figures { return c.last.Load() }

// Lead recomputes the statistics periodically, until ctx is done or the state cannot be read.
func (c *Census) Lead(ctx context.Context) error {
	defer c.last.Store(nil)
	var countedIndex uint64
	var countedAt time.Time
	for {
		var index uint64
		var inUse bool
		err := c.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
			scanners, scannersErr := v.Scanners()
			policies, err := v.HasPolicies()
			index, inUse = v.Index(), len(scanners) > 0 || policies
			return cmp.Or(scannersErr, err)
		})
		began := time.Now() // a stall of the read above must not lengthen the pause
		switch {
		case err != nil:
		case !inUse:
			c.last.Store(nil)
		case index != countedIndex || time.Since(countedAt) > recountInterval:
			countedIndex, countedAt, err = index, began, c.count(ctx)
		}
		if err != nil {
			return err
		}
		pause := max(minPause, pauseFactor*time.Since(began))
		health.Done(ctx, nil, time.Now().Add(pause))
		if !pace.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}

// pass accumulates the statistics of one walk over all tags.
type pass struct {
	Figures
	now int64
	// seen holds the images of the current repository that have been counted.
	repository string
	seen       map[meta.Digest]bool
}

func (c *Census) count(ctx context.Context) (err error) {
	p := pass{Figures: Figures{Signatures: map[string]int{}, Findings: map[string]int{}}, now: time.Now().UnixNano()}
	var at meta.TagCursor
	throttle := pace.Rest(ctx)
	for done := false; !done; {
		health.Progress(ctx)
		err := c.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			done, err = v.WalkTags(&at, "", func(string) bool { return true }, pageSize, func(repository string, tag meta.TagItem) error {
				d := meta.Digest(tag.GetDigest())
				return cmp.Or(p.countTag(v, repository, tag.Name, d), p.countImage(v, repository, d), throttle())
			})
			if done && err == nil {
				err = p.countScanners(v)
			}
			return err
		})
		if err := cmp.Or(err, throttle()); err != nil {
			return err
		}
	}
	c.last.Store(&p.Figures)
	return nil
}

func (p *pass) countTag(v *meta.View, repository, tag string, d meta.Digest) error {
	rulings, err := v.Rulings(repository, tag, d, p.now)
	unsigned, gated := 0, 0
	for _, r := range rulings {
		switch {
		case r.Standing != meta.Unmet:
		case r.Gate:
			gated = 1
		default:
			unsigned = 1
		}
	}
	p.Ruled, p.Unsigned, p.Gated = p.Ruled+min(len(rulings), 1), p.Unsigned+unsigned, p.Gated+gated
	return err
}

func (p *pass) countImage(v *meta.View, repository string, d meta.Digest) error {
	if repository != p.repository {
		p.repository, p.seen = repository, map[meta.Digest]bool{}
	}
	if p.seen[d] {
		return nil
	}
	p.seen[d] = true
	s, err := v.Summary(repository, d, p.now)
	p.Signatures[s.Signatures]++
	p.Scanned += s.Scanned
	p.Unscannable += s.Unscannable
	p.Unscanned += s.Platforms - s.Scanned - s.Unscannable
	for severity := metav1.Severity_SEVERITY_CRITICAL; severity >= 0; severity-- {
		if s.Findings[severity] > 0 {
			p.Findings[meta.SeverityName(severity)]++
			break
		}
	}
	return err
}

func (p *pass) countScanners(v *meta.View) error {
	gates, gatesErr := v.UnwatchedGates()
	scanners, err := v.Scanners()
	p.Unwatched = len(gates)
	for _, s := range scanners {
		if meta.OldDatabase(s, p.now) {
			p.Old++
		}
	}
	return cmp.Or(gatesErr, err)
}
