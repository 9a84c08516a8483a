package agentapi

import (
	"maps"
	"sync"
	"time"
)

const (
	// corruptFor is how long a layer is not redirected after a read has found it corrupt. It exceeds the kubelet's longest backoff.
	corruptFor       = 15 * time.Minute
	maxCorruptLayers = 1024
)

// corruptLayers lists the layers that this node serves itself, because their bytes did not match their digest. Only the pull of a
// whole layer from a node marks it as lost, so that the next push repairs it. The zero value is ready to use, and it is safe for
// concurrent use.
type corruptLayers struct {
	mu    sync.Mutex // guards found
	found map[string]time.Time
}

func (c *corruptLayers) add(digest string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.found == nil {
		c.found = map[string]time.Time{}
	}
	maps.DeleteFunc(c.found, func(_ string, at time.Time) bool { return time.Since(at) > corruptFor })
	if len(c.found) < maxCorruptLayers {
		c.found[digest] = time.Now()
	}
}

func (c *corruptLayers) has(digest string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.found[digest]
	return ok && time.Since(at) <= corruptFor
}
