package notify

import (
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// recordResult adds the result of an attempt to the deliveries that the next progress report stores. A retry with the same
// result adds nothing, so that a failing receiver causes no writes.
func (c *sender) recordResult(n *metav1.Notice, o outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.ContainsFunc(c.results, func(d *metav1.Delivery) bool { return d.GetId() == n.GetId() && d.GetOutcome() == o.summary }) {
		return
	}
	d := &metav1.Delivery{
		Id:         n.GetId(),
		Time:       time.Now().UnixNano(),
		Action:     n.GetAction(),
		Repository: n.GetEvent().GetRepository(),
		Tag:        n.GetEvent().GetTag(),
		Accepted:   o.accepted,
		Outcome:    o.summary,
	}
	c.results, c.unstored = meta.AppendDeliveries(c.results, d), meta.AppendDeliveries(c.unstored, d)
}
