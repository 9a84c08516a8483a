// Package census counts, for metrics, how the tagged images stand: who vouches for them, what was found in them, and whether they
// meet the policy.
//
// It promises that a scrape reads no row, that counting takes about a hundredth of a core, and nothing while there is neither a
// policy nor a scanner. It writes nothing. Its figures are of no single moment, and as old as its last pass.
package census

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// Between two passes lie leastPause, and idleTimes as long as the first took.
	leastPause, idleTimes = 10 * time.Second, 8
	// anyway is how often a state that has not changed is counted: signatures, exemptions and days of grace end by themselves.
	anyway = 10 * time.Minute
	// page is how many tags one View reads.
	page = 200
)

// Figures are those of one pass. An image counts once in each repository that has a tag for it.
type Figures = struct {
	// Signatures counts images by meta.Summary.Signatures, and Findings by the name of their highest severity.
	Signatures, Findings map[string]int
	// Platforms that a scanner is for, by what has come of that.
	Scanned, Unscannable, Unscanned int
	// Tags that a rule is about; of them those that fail a requirement, and a gate.
	Ruled, Unsigned, Gated int
	// Unwatched gates have no scanner, and Old scanners have a database beyond their own limit.
	Unwatched, Old int
}

// Census needs only its Ledger. It is safe for concurrent use.
type Census struct {
	Ledger meta.Ledger
	last   atomic.Pointer[Figures]
}

// Figures answers nil unless this node leads and has counted. They must not be changed.
func (c *Census) Figures() *Figures { return c.last.Load() }

// Lead counts until ctx ends, or the state cannot be read.
func (c *Census) Lead(ctx context.Context) error {
	defer c.last.Store(nil)
	var counted uint64
	var at time.Time
	for {
		began, index, inUse := time.Now(), uint64(0), false
		err := c.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
			scanners, err := v.Scanners()
			index, inUse = v.Index(), len(scanners)+len(v.VerdictPolicy().GetSigners())+len(v.VerdictPolicy().GetGates()) > 0
			return err
		})
		switch {
		case err != nil:
		case !inUse:
			c.last.Store(nil)
		case index != counted || time.Since(at) > anyway:
			counted, at, err = index, began, c.count(ctx)
		}
		if err != nil {
			return err
		}
		if !pace.Sleep(ctx, max(leastPause, idleTimes*time.Since(began))) {
			return context.Cause(ctx)
		}
	}
}

// pass is one count.
type pass struct {
	Figures
	now int64
	// seen are the images of repository that were counted.
	repository string
	seen       map[meta.Digest]bool
}

func (c *Census) count(ctx context.Context) (err error) {
	p := pass{Figures: Figures{Signatures: map[string]int{}, Findings: map[string]int{}}, now: time.Now().UnixNano()}
	var at meta.TagCursor
	rest := pace.Rest(ctx)
	for done := false; !done; {
		err := c.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			done, err = v.WalkTags(&at, "", func(string) bool { return true }, page, func(repository string, tag meta.TagItem) error {
				d := meta.Digest(tag.GetDigest())
				return cmp.Or(p.tag(v, repository, tag.Name, d), p.image(v, repository, d), rest())
			})
			if done && err == nil {
				err = p.scanners(v)
			}
			return err
		})
		if err := cmp.Or(err, rest()); err != nil {
			return err
		}
	}
	c.last.Store(&p.Figures)
	return nil
}

func (p *pass) tag(v *meta.View, repository, tag string, d meta.Digest) error {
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

func (p *pass) image(v *meta.View, repository string, d meta.Digest) error {
	if repository != p.repository {
		p.repository, p.seen = repository, map[meta.Digest]bool{}
	}
	if p.seen[d] {
		return nil
	}
	p.seen[d] = true
	s, err := v.Summary(repository, d, p.now)
	p.Signatures[s.Signatures]++
	p.Scanned, p.Unscannable, p.Unscanned = p.Scanned+s.Scanned, p.Unscannable+s.Unscannable, p.Unscanned+s.Platforms-s.Scanned-s.Unscannable
	for severity := metav1.Severity_SEVERITY_CRITICAL; severity >= 0; severity-- {
		if s.Findings[severity] > 0 {
			p.Findings[meta.SeverityName(severity)]++
			break
		}
	}
	return err
}

func (p *pass) scanners(v *meta.View) error {
	gates, unread := v.Unwatched(v.VerdictPolicy())
	scanners, err := v.Scanners()
	p.Unwatched = len(gates)
	for _, s := range scanners {
		if meta.OldDatabase(s, p.now) {
			p.Old++
		}
	}
	return cmp.Or(unread, err)
}
