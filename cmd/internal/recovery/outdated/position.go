package outdated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
)

// positionName returns the name of the object with a cluster's position, which releases up to command version 11 use
// instead of heads. It must never change.
func positionName(clusterID string) string { return "pontoon-position-" + clusterID + ".json" }

// readPosition returns the stored position and its version. The position is zero if it is missing or damaged.
func readPosition(ctx context.Context, objects blobs.Objects, clusterID string) (p backup.Position, version string, err error) {
	body, version, err := objects.Get(ctx, positionName(clusterID))
	if err != nil && !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, blobs.ErrCorrupt) {
		return p, "", fmt.Errorf("read the cluster's position in the store: %w", err)
	}
	if json.Unmarshal(body, &p) != nil {
		p = backup.Position{}
	}
	return p, version, nil
}

func writePosition(ctx context.Context, objects blobs.Objects, clusterID string, p backup.Position) error {
	_, version, err := readPosition(ctx, objects, clusterID)
	if err != nil {
		return err
	}
	err = putPosition(ctx, objects, positionName(clusterID), p, version)
	if err != nil && !errors.Is(err, blobs.ErrUnsupported) { // Such a store is compared only by its backups.
		return fmt.Errorf("write the cluster's position to the store: %w", err)
	}
	return nil
}

// overwriter is a driver for services that may lack conditional writes.
type overwriter interface {
	Overwrite(ctx context.Context, name string, body []byte) error
}

func putPosition(ctx context.Context, objects blobs.Objects, name string, p backup.Position, version string) error {
	body, err := json.Marshal(p)
	if err != nil {
		return err
	}
	if o, ok := objects.(overwriter); ok {
		return o.Overwrite(ctx, name, body)
	}
	if version == "" {
		_, err = objects.PutIfAbsent(ctx, name, body)
		return err
	}
	_, err = objects.PutIfMatch(ctx, name, body, version)
	return err
}
