package owner

import (
	"context"
	"errors"
)

// Contents returns the marker's contents. It must never be used to authorize a delete.
func (m Mark) Contents(ctx context.Context) (Ownership, error) {
	o, _, err := m.read(ctx)
	return o, err
}

// IsMissing reports whether an error of Contents means that the store has no marker.
func IsMissing(err error) bool { return errors.Is(err, errNoMark) }
