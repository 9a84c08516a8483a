package meta

import (
	"bytes"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// An advisory is stale if it was not marked as used in this period or the previous one. A scan marks its advisories before it stores
// its report, so it cannot race with their deletion. Advisories become stale together, so reports are searched only once in a period.

func advisoryPeriod(now int64) int64 { return now / (30 * units.Day) }

func isStaleAdvisory(row *metav1.Advisory, now int64) bool {
	return row.GetUsedPeriod() < advisoryPeriod(now)-1
}

// staleAdvisory returns the row at key if it is a stale advisory, and otherwise nil.
func (t *change) staleAdvisory(key []byte) *metav1.Advisory {
	row := &metav1.Advisory{}
	if bytes.HasPrefix(key, []byte{rangeAdvisory}) && t.read(bytes.Clone(key), row) && isStaleAdvisory(row, t.now()) {
		return row
	}
	return nil
}

// advisoryScan collects the stale advisories, marks those as used that a report lists, and deletes the others.
type advisoryScan struct {
	advisories, findings rangePager
	// stale holds keys in order. unlisted holds those that no visited report lists.
	stale    []string
	unlisted map[string]bool
}

func (s *advisoryScan) done() bool { return s.advisories.done && len(s.unlisted) == 0 }

func (s *advisoryScan) next(v *View, c *metav1.Tidy) {
	if s.unlisted == nil {
		s.unlisted = map[string]bool{}
	}
	row := &metav1.Advisory{}
	s.advisories.page(v, rangeAdvisory, func(k, value []byte) bool {
		if v.decode(k, value, row) && isStaleAdvisory(row, v.now()) {
			s.stale, s.unlisted[string(k)] = append(s.stale, string(k)), true
		}
		return true
	})
	if !s.advisories.done || s.done() {
		return
	}
	s.findings.page(v, rangeFinding, func(k, _ []byte) bool {
		_, rest := cutDigest(k[1:])
		scanner, rest := cutName(rest)
		id, _ := cutName(rest[2:]) // after the severity and the class
		if key := advisoryKey(scanner, id); s.unlisted[string(key)] {
			delete(s.unlisted, string(key))
			c.UsedAdvisories = append(c.UsedAdvisories, key)
		}
		return len(c.GetUsedAdvisories()) < cleanupStep
	})
	for ; s.findings.done && len(s.stale) > 0 && len(c.GetExpired()) < cleanupStep; s.stale = s.stale[1:] {
		if key := s.stale[0]; s.unlisted[key] {
			delete(s.unlisted, key)
			c.Expired = append(c.Expired, []byte(key))
		}
	}
}
