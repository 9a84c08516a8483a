package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
)

// targetChecker checks the target of a copy before and after the write. An unreadable object is replaced only once in 10 minutes,
// because a store that cannot read new objects either would receive the layer with every retry. It is safe for concurrent use.
type targetChecker struct{ unreadable damagedKeys }

// needsCopy reports whether the layer must be written to the store.
func (c *targetChecker) needsCopy(ctx context.Context, reader *paced.Reader, store blobs.Source, l paced.Layer) (bool, error) {
	fault, err := reader.Check(ctx, store, l)
	if blobs.IsUnreadable(err) && !c.unreadable.has(l.Key) {
		return true, nil
	}
	if err == nil {
		c.unreadable.remove(l.Key)
	}
	return fault != paced.Intact, err
}

// readBack verifies a copy that was just written.
func (c *targetChecker) readBack(ctx context.Context, reader *paced.Reader, store blobs.Source, l paced.Layer) error {
	err := reader.Verify(ctx, store, l)
	if blobs.IsUnreadable(err) {
		c.unreadable.add(damagedLayer{Layer: l})
		time.AfterFunc(10*time.Minute, func() { c.unreadable.remove(l.Key) })
	}
	if err != nil {
		return fmt.Errorf("read its copy back: %w", err)
	}
	return nil
}
