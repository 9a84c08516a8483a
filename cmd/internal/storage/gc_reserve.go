package storage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// The reserve occupies the space that garbage collection needs to update the ownership marker of a full store. It has several
// objects, so that most of it can be restored afterwards.
const (
	reservePrefix                     = "pontoon-reserve-" // Package s3 deletes all versions of these objects.
	reserveObjects, reserveObjectSize = 4, 64 << 10
	reserveInterval                   = time.Hour
)

// fillReserve creates the missing objects of the reserve. It stops at the first error, which the store's health check reports.
func (s *Store) fillReserve(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	for i := range reserveObjects {
		name := reservePrefix + strconv.Itoa(i)
		_, _, err := s.driverObjects.Get(ctx, name)
		if errors.Is(err, blobs.ErrNotFound) {
			body := make([]byte, reserveObjectSize)
			_, _ = rand.Read(body) // A file system may compress zeros. Read never fails.
			_, err = s.driverObjects.PutIfAbsent(ctx, name, body)
		}
		if err != nil && !errors.Is(err, blobs.ErrExists) {
			return
		}
	}
}

// withReserve calls write. If the store is full, it calls write again while the reserve is deleted.
func (s *Store) withReserve(ctx context.Context, write func() error) error {
	if err := write(); !errors.Is(err, blobs.ErrNoRoom) {
		return err
	}
	s.reserveMu.Lock()
	defer s.reserveMu.Unlock()
	defer s.fillReserve(ctx) // Otherwise pushes would use the space.
	for i := range reserveObjects {
		_ = s.deleteObject(ctx, reservePrefix+strconv.Itoa(i)) // The error of write is more useful.
	}
	err := write()
	if errors.Is(err, blobs.ErrNoRoom) {
		return fmt.Errorf("raise the store's quota or free 1 MiB, because deleting needs a small write first "+
			"(in a versioned bucket, deleted objects use space until their versions expire): %w", err)
	}
	return err
}
