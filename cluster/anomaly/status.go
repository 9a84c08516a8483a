package anomaly

import (
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Enabled reports whether this node runs detection when it is the leader.
func (j *Job) Enabled() bool { return j.cfg.Enabled }

// Behind reports whether detection is enabled, but has not evaluated the recent pulls. The cause may be a leader with other
// settings, an upgrade that is not finalized, or the first reading of a large audit log.
func (j *Job) Behind(state *metav1.AnomalyState) bool {
	const tolerance = 5 * time.Minute
	return j.cfg.Enabled && time.Since(time.Unix(0, state.GetProgress().GetCursor())) > 2*j.cfg.Interval+tolerance
}
