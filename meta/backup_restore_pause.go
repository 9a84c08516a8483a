package meta

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Paused reports whether the cluster was restored and has not been resumed. A restored cluster has an old state, and may
// be a drill that runs beside the real cluster with the same rules and credentials. While it is paused, leader jobs do
// not send its state to other systems or delete images.
func (v *View) Paused() (bool, error) { return paused(v.system), v.err }

// paused is always false if the cluster version has no command to resume.
func paused(system *metav1.System) bool {
	return system.GetRestored().GetPaused() && system.GetVersion() >= versionOfExternalAuth
}

// resume ends the pause after a restore. The result's count is 1 if the cluster was paused. It also approves scheduled
// retention, unless the cluster was recovered since the restore.
func (t *change) resume(*metav1.ResumeWebhooks) (*metav1.Result, error) {
	if !paused(t.system) {
		return countResult(0, false), nil
	}
	row := proto.CloneOf(t.system)
	row.Restored.Paused = false
	t.putSystem(row)
	if s := t.retentionState(); s.GetTrusted() != nil && row.GetIncarnation() == row.GetRestored().GetIncarnation()+1 {
		s.Trusted, s.Incarnation = t.stamp(), row.GetIncarnation()
		t.put(prefixKey(nil, rangeRetentionState), s)
	}
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RESUME_WEBHOOKS})
	return countResult(1, false), nil
}
