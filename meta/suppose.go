package meta

import (
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Suppose is Try for who wants to look at the state after the commands. That View lasts as long as this one, and is not closed.
func (v *View) Suppose(commands ...*metav1.Command) (*View, error) {
	t, _, err := v.try(commands)
	if err != nil {
		return nil, err
	}
	after := &moment{snap: v.snap, index: t.index, term: v.term, clock: v.clock, system: t.system, rules: t.rules, verdicts: t.verdicts}
	return &View{audit: audit{rows{src: &t.buf}}, moment: after, stale: v.stale, ahead: v.ahead}, nil
}
