package meta

import metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"

// Draft applies commands to a private copy of a View's state. Unlike Suppose, it continues after a rejected command, and the cost
// of a command does not grow with the number of earlier ones. It records no events, and is valid as long as the View.
type Draft struct {
	view   *View
	writes *draftWrites
}

// Draft returns a draft that starts with the state of v.
func (v *View) Draft() *Draft {
	d := &Draft{writes: &draftWrites{rows: map[string]write{}}}
	draft := rows{src: &writeBuffer{base: v.snap, earlier: d.writes}, decoder: v.decoder}
	d.view = &View{rawView: rawView{draft}, stale: v.stale, ahead: v.ahead, readSnapshot: &readSnapshot{
		snap: v.snap, index: v.index, term: v.term, clock: v.clock, system: v.system, rules: v.rules, verdicts: v.verdicts,
	}}
	return d
}

// View returns the draft's state, which changes with each Apply. It need not be closed.
func (d *Draft) View() *View { return d.view }

// Apply applies a command. A rejected command changes nothing.
func (d *Draft) Apply(c *metav1.Command) (*metav1.Result, error) {
	t, result, err := d.view.try([]*metav1.Command{c})
	if err != nil {
		return nil, err
	}
	for _, w := range t.buf.sorted() {
		if w.key[0] != rangeEvent {
			d.writes.add(w)
		}
	}
	d.writes.room = t.buf.room
	d.view.system, d.view.rules, d.view.verdicts = t.system, t.rules, t.verdicts
	return result, nil
}

// Observe sets the fields of the claims that describe their objects before a change.
func (d *Draft) Observe(claims []*metav1.ObjectClaim) error {
	index := newObjectIndex(&d.view.rows, d.view.system.GetVersion(), d.view.rules, d.view.verdicts)
	for _, c := range claims {
		c.Existed, c.PreviousSource = index.state(c.GetKind(), c.GetName())
	}
	return d.view.err
}

// draftWrites holds the writes of a Draft's accepted commands.
type draftWrites struct {
	rows map[string]write
	keys keyIndex
	room map[byte]int // of the last command's writeBuffer
}

func (d *draftWrites) add(w write) {
	d.keys.add(w.key)
	d.rows[w.key] = w
}

// beneath returns the writes in [low, high), sorted by key, with later replacing those of the same key. later must be sorted.
func (d *draftWrites) beneath(later []write, low, high []byte) (out []write) {
	for _, key := range d.keys.within(low, high) {
		for len(later) > 0 && later[0].key < key {
			out, later = append(out, later[0]), later[1:]
		}
		if len(later) == 0 || later[0].key != key {
			out = append(out, d.rows[key])
		}
	}
	return append(out, later...)
}
