package owner

import "context"

// Contents returns the marker's contents. It must never be used to authorize a delete.
func (m Mark) Contents(ctx context.Context) (Ownership, error) {
	o, _, err := m.read(ctx)
	return o, err
}
