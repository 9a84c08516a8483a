package fs

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"

	"github.com/pontoon-registry/pontoon/blobs"
)

// DeleteObject deletes an object of blobs.Objects durably, if it exists.
func (s *Store) DeleteObject(_ context.Context, name string) error {
	if err := blobs.ValidateObjectName(name); err != nil {
		return fmt.Errorf("delete: %w", err)
	}
	err := s.dir().Remove(objectsDir + "/" + name)
	if err == nil {
		err = s.syncFolder(objectsDir)
	}
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return fmt.Errorf("delete %s: %w", name, translateError(err))
	}
	return nil
}
