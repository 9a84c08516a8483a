package meta

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Paused is true from a restore until it is resumed. A restored cluster may be a drill beside the living one, with its rules
// and its passwords, and its state is of the past. So no duty tells others of it, and none removes an image by itself.
func (v *View) Paused() (bool, error) { return paused(v.system), v.err }

// paused leaves out a cluster whose version has no command that would end it.
func paused(system *metav1.System) bool {
	return system.GetRestored().GetPaused() && system.GetVersion() >= versionOfElsewhere
}

// resume counts the pauses that it ended. It is also the approval that retention waits for, unless a recovery has come since.
func (t *change) resume(*metav1.ResumeWebhooks) (*metav1.Result, error) {
	if !paused(t.system) {
		return counted(0, false), nil
	}
	row := proto.CloneOf(t.system)
	row.Restored.Paused = false
	t.putSystem(row)
	if s := t.retentionState(); s.GetTrusted() != nil && row.GetIncarnation() == row.GetRestored().GetIncarnation()+1 {
		s.Trusted, s.Incarnation = t.stamp(), row.GetIncarnation()
		t.put(oneRow(nil, rangeRetentionState), s)
	}
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RESUME_WEBHOOKS})
	return counted(1, false), nil
}
