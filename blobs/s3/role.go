package s3

import (
	"context"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs"
)

// SetReplica changes Config.Replica for later calls.
func (s *Store) SetReplica(replica bool) { s.replica.Store(replica) }

// DeleteObject deletes an object of blobs.Objects, if it exists.
func (s *Store) DeleteObject(ctx context.Context, name string) error {
	err := blobs.ValidateObjectName(name)
	if err == nil {
		err = s.deleteObjects(ctx, []types.ObjectIdentifier{{Key: s.objectInput(name).Key}})
	}
	if err != nil {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	return nil
}
