package fleet

import (
	"fmt"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// cloneWindow is the time within which each of the hosts that share a key reports again.
const cloneWindow = 3 * pollTimeout

// cloneDetector notices that several hosts report with one agent ID. A single change of the name or address is a restart, so it
// waits until a replaced host reports again.
type cloneDetector struct {
	// replaced is a host whose report was replaced by that of another host at replacedAt.
	replaced   string
	replacedAt time.Time
	// message describes the latest detection, at the time found.
	message string
	found   time.Time
}

// observe compares two consecutive reports with the same ID.
func (d *cloneDetector) observe(before, after *adminv1.AgentStatus, now time.Time) {
	describe := func(s *adminv1.AgentStatus) string { return s.GetName() + " (" + s.GetAddress() + ")" }
	old, current := describe(before), describe(after)
	if old == current {
		return
	}
	if now.Sub(d.replacedAt) < cloneWindow {
		if current != d.replaced {
			return
		}
		d.found = now
		d.message = fmt.Sprintf("%s and %s have the same key: delete agent.key in the data directory of each, and restart their agents",
			old, current)
	}
	d.replaced, d.replacedAt = old, now
}

// problem returns a description if hosts share the key, and otherwise "".
func (d *cloneDetector) problem(now time.Time) string {
	if now.Sub(d.found) > cloneWindow {
		return ""
	}
	return d.message
}
