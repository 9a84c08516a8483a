package owner

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ClaimRestored creates the marker for the restored cluster with the system row s, after the restore has filled the store. It
// never replaces a marker, and reports whether it created one.
func (m Mark) ClaimRestored(ctx context.Context, s *metav1.System) (bool, error) {
	_, err := m.create(ctx, OwnershipOf(s))
	if err != nil && !errors.Is(err, blobs.ErrExists) {
		return false, fmt.Errorf("create the ownership marker %s: %w", MarkName, err)
	}
	return err == nil, nil
}
