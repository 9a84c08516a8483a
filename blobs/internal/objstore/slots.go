package objstore

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Slots limits a driver's concurrent calls to the channel's capacity.
type Slots chan struct{}

// Acquire waits for a free slot until ctx is done. A call that is marked with [blobs.WithRacing] needs no slot.
func (s Slots) Acquire(ctx context.Context) (release func(), err error) {
	if blobs.IsRacing(ctx) {
		return func() {}, nil
	}
	select {
	case s <- struct{}{}:
		return func() { <-s }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for one of %d requests to finish", cap(s))
	}
}
