package oci

import (
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// agentWait is how long after its start a request may wait for a pull-through cache to store a layer. containerd waits 30 seconds
// for a response header.
const agentWait = 20 * time.Second

// waitUntilStored delays a request that would be redirected to an agent until the layer's download has ended, because agents get
// only stored layers. Otherwise the nodes would send the layer to every host. It returns the stored layer. If the layer cannot be
// stored, or is not stored by the deadline, it returns inFlight, and the node serves the layer while it arrives.
func (c *call) waitUntilStored(d meta.Digest, inFlight *metav1.Blob, ended <-chan struct{}, deadline time.Time) *metav1.Blob {
	if ended == nil || c.AgentRedirect == nil || c.AgentRedirect(c.r, d.String(), inFlight.GetSize()) == "" {
		return inFlight
	}
	select {
	case <-ended:
		if row, _, err := c.lookupBlob(d, false); err == nil { // otherwise the download supplies the layer or the error
			c.openInFlight = nil
			return row
		}
	case <-time.After(time.Until(deadline)):
	case <-c.r.Context().Done():
	}
	return inFlight
}
