package s3

import (
	"context"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs"
)

// reservePrefix starts the names of the blobs.Objects that exist only to free space when they are deleted.
const reservePrefix = auxiliaryPrefix + "reserve-"

// SetReplica changes Config.Replica for later calls.
func (s *Store) SetReplica(replica bool) { s.replica.Store(replica) }

// DeleteObject deletes an object of blobs.Objects, if it exists.
func (s *Store) DeleteObject(ctx context.Context, name string) error {
	err := blobs.ValidateObjectName(name)
	if err == nil {
		key := s.objectInput(name).Key
		err = s.deleteObjects(ctx, []types.ObjectIdentifier{{Key: key}})
		if strings.HasPrefix(name, reservePrefix) {
			_ = s.purge(ctx, *key) // A delete marker frees nothing. The permissions for versions are optional.
		}
	}
	if err != nil {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	return nil
}
