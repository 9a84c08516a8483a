package oci

import (
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// urgentPullTimeout limits how long a pull waits to be recorded.
const urgentPullTimeout = 2 * time.Second

// recordPull records a pull. Most pulls are batched by the reporter. An urgent pull (see meta.View.PullIsUrgent) is committed
// before the response is sent, so that no later cleanup on any node deletes the image. If that fails, the pull still succeeds,
// and the reporter retries.
func (c *call) recordPull(d meta.Digest) {
	if c.urgentPull {
		ctx, cancel := c.detachedContext(urgentPullTimeout)
		defer cancel()
		add := &metav1.AddPulls{Pulls: []*metav1.PullCount{{Repository: c.requestedName(), Digest: d.Bytes(), Count: 1}}}
		if c.proposePulls(ctx, add) == nil {
			return
		}
	}
	c.pulls.add(c.requestedName(), d)
}
