package owner

import (
	"context"
	"fmt"
)

// CopyTo creates the marker to with the contents of m. It fails if that marker exists.
func (m Mark) CopyTo(ctx context.Context, to Mark) error {
	o, _, err := m.read(ctx)
	if err == nil {
		_, err = to.create(ctx, o)
	}
	if err != nil {
		return fmt.Errorf("copy the ownership marker %s: %w", MarkName, err)
	}
	return nil
}

// Read returns the contents of the marker. It fails if there is none.
func (m Mark) Read(ctx context.Context) (Ownership, error) {
	o, _, err := m.read(ctx)
	return o, err
}
