package meta

import (
	"bytes"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// expiryPage limits the rows that one step of an ExpiryScan visits.
const expiryPage = 1000

// ExpiryScan is one pass over the rows that expire without a fixed deadline: tag history and advisories. The zero value starts a pass.
// Each step may use a later View.
type ExpiryScan struct {
	history    historyScan
	advisories advisoryScan
}

// Done reports whether the pass has ended.
func (s *ExpiryScan) Done() bool { return s.history.done && s.advisories.done() }

// Next runs one limited step, and returns the command to propose, or nil. If that command is lost, the next pass repeats it.
func (s *ExpiryScan) Next(v *View) (*metav1.Tidy, error) {
	paused, err := v.Paused() // The retention of the audit log may be outdated.
	if err != nil || paused || v.system.GetVersion() < version12 {
		return nil, err
	}
	c := &metav1.Tidy{}
	s.history.next(v, c)
	s.advisories.next(v, c)
	if v.err != nil || !listsRows(c) {
		return nil, v.err
	}
	return c, nil
}

// rangePager is the progress of a scan of one key range.
type rangePager struct {
	after []byte
	done  bool
}

// page visits up to expiryPage further rows of a range. It ends early after visit has returned false.
func (p *rangePager) page(v *View, in byte, visit func(key, value []byte) bool) {
	if p.done {
		return
	}
	p.done = true
	visited := 0
	v.scan(prefixKey(nil, in), p.after, func(k, value []byte) bool {
		visited++
		if !visit(k, value) || visited == expiryPage {
			p.after, p.done = bytes.Clone(k), false
		}
		return p.done
	})
	p.done = p.done && v.err == nil
}

func listsRows(c *metav1.Tidy) bool { return len(c.GetExpired())+len(c.GetUsedAdvisories()) > 0 }

// expireRows applies a step of an ExpiryScan. It checks the conditions again that later commands can have changed.
func (t *txn) expireRows(c *metav1.Tidy) error {
	if err := checkLength("rows", len(c.GetExpired())+len(c.GetUsedAdvisories())); err != nil {
		return err
	}
	cutoff := t.historyCutoff(t.clock, t.now())
	for _, key := range c.GetExpired() {
		switch {
		case bytes.HasPrefix(key, []byte{rangeHistory}) && t.isExpiredEntry(t.formerValue(key), cutoff):
			t.recordExpiredEntry(t.formerValue(key).GetEnded())
			t.deleteEntry(key)
		case t.staleAdvisory(key) != nil:
			t.buf.del(key)
		}
	}
	for _, key := range c.GetUsedAdvisories() {
		if row := t.staleAdvisory(key); row != nil {
			row.UsedPeriod = advisoryPeriod(t.now())
			t.put(bytes.Clone(key), row)
		}
	}
	return nil
}
