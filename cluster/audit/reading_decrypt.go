package audit

import (
	"context"
	"errors"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/journal"
)

// Decrypt makes a Reading from ReadFolder decrypt files that come from encrypted backups. It returns crypt.ErrNoKey if keys do not
// decrypt the newest file of a stream. Older files with other keys are reported as missing when they are read.
func (r *Reading) Decrypt(ctx context.Context, keys crypt.Keys) error {
	for _, s := range r.sources {
		s.own = decryptingStore{s.own, keys}
		for _, stream := range streams {
			if parts := s.partsOf(stream); len(parts) > 0 {
				if _, err := s.own.read(ctx, parts[len(parts)-1].Segment); errors.Is(err, crypt.ErrNoKey) {
					return err
				}
			}
		}
	}
	return nil
}

type decryptingStore struct {
	segmentStore
	keys crypt.Keys
}

func (d decryptingStore) read(ctx context.Context, s journal.Segment) ([]byte, error) {
	stored, err := d.segmentStore.read(ctx, s)
	if err != nil {
		return stored, err
	}
	return d.keys.Decrypt(s.File(), stored)
}
