package meta

import (
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Suppose is like Try, but returns a View of the state after the commands. That View is valid as long as v, and need not
// be closed.
func (v *View) Suppose(commands ...*metav1.Command) (*View, error) {
	t, _, err := v.try(commands)
	if err != nil {
		return nil, err
	}
	after := &readSnapshot{
		snap:     v.snap,
		index:    t.index,
		term:     v.term,
		clock:    v.clock,
		system:   t.system,
		rules:    t.rules,
		verdicts: t.verdicts,
	}
	return &View{
		rawView:      rawView{rows{src: &t.buf, decoder: viewDecoder(t.system)}},
		readSnapshot: after,
		stale:        v.stale,
		ahead:        v.ahead,
	}, nil
}
