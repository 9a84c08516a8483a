package owner

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"

	"github.com/pontoon-registry/pontoon/blobs"
)

// MarkName is the object name of the ownership marker, outside the prefixes of all epochs. It must never change, so that
// all releases find the same marker.
const MarkName = "pontoon-owner.json"

// Mark is a store's ownership marker (GC-9). It implements cluster.Mark. The marker is changed only by conditional
// writes, so only one of two competing clusters gets it. Mark caches nothing and reads the marker on every call.
type Mark struct {
	objects blobs.Objects
	log     *slog.Logger
}

// MarkIn returns the ownership marker of a store.
func MarkIn(objects blobs.Objects, log *slog.Logger) Mark { return Mark{objects, log} }

// errNoMark means that the store has no marker. The previous owner cannot know why it was removed, so it is never
// recreated automatically.
var errNoMark = fmt.Errorf("it has no ownership marker %s", MarkName)

// Claim creates the marker for a new cluster. It also succeeds if the marker already names that cluster and epoch.
func (m Mark) Claim(ctx context.Context, clusterID, epoch string) error {
	_, err := m.create(ctx, Ownership{Cluster: clusterID, Epoch: epoch, Incarnation: 1})
	if err == nil {
		return nil
	}
	if errors.Is(err, blobs.ErrUnsupported) && !isDefect(err) { // A defect is that of a marker location, which the operator can correct.
		m.log.Warn("the store does not support conditional writes: " +
			"no ownership marker can protect it from a second cluster, so nothing will ever be deleted from it")
		return nil
	}
	if !errors.Is(err, blobs.ErrExists) {
		return fmt.Errorf("claim the store: %w", err)
	}
	owner, ownerEpoch, err := m.Owner(ctx)
	if err != nil {
		return err
	}
	if owner != clusterID || ownerEpoch != epoch {
		return fmt.Errorf("claim the store: it belongs to cluster %s (according to %s): "+
			"join that cluster, or use another bucket or directory", owner, MarkName)
	}
	return nil
}

// Holds returns nil if the marker names one of the clusters. It always returns an error for a store that cannot hold a
// marker.
func (m Mark) Holds(ctx context.Context, clusters ...string) error {
	if m.objects == nil {
		return fmt.Errorf("it does not support the ownership marker %s", MarkName)
	}
	o, err := m.readOwner(ctx)
	if err != nil {
		return err
	}
	for _, id := range clusters {
		if id != "" && id == o.Cluster {
			return nil
		}
	}
	return fmt.Errorf("it belongs to cluster %s (according to %s)", o.Cluster, MarkName)
}

// Owner returns the cluster and epoch that the marker names, or empty strings if there is no marker.
func (m Mark) Owner(ctx context.Context) (clusterID, epoch string, err error) {
	o, err := m.readOwner(ctx)
	if errors.Is(err, errNoMark) {
		return "", "", nil
	}
	return o.Cluster, o.Epoch, err
}

// readOwner returns the marker's cluster and epoch. If a pointer cannot be followed, it returns those that wrote the pointer.
func (m Mark) readOwner(ctx context.Context) (Ownership, error) {
	o, _, err := m.read(ctx)
	if dangling := new(danglingError); errors.As(err, &dangling) && dangling.first.Cluster != "" {
		return dangling.first, nil
	}
	return o, err
}

// read returns the marker's contents and version, or errNoMark.
func (m Mark) read(ctx context.Context) (Ownership, string, error) {
	body, version, err := m.objects.Get(ctx, MarkName)
	if errors.Is(err, blobs.ErrNotFound) {
		return Ownership{}, "", errNoMark
	}
	if err != nil {
		return Ownership{}, "", fmt.Errorf("read the ownership marker %s: %w", MarkName, err)
	}
	o, err := parseOwnership(body)
	if err != nil {
		return Ownership{}, "", fmt.Errorf("read the ownership marker %s: %w", MarkName, err)
	}
	return o, version, nil
}

// create writes the first marker and returns its version.
func (m Mark) create(ctx context.Context, o Ownership) (string, error) {
	body, err := o.encode(rand.Text())
	if err != nil {
		return "", err
	}
	return m.objects.PutIfAbsent(ctx, MarkName, body)
}

// replace overwrites the given version of the marker. It returns blobs.ErrChanged if another write came first. After
// blobs.ErrUnavailable the outcome is unknown, and the write may even arrive late. It cannot overwrite a newer marker,
// because no two writes have the same bytes and therefore no version recurs (S3 versions are checksums).
func (m Mark) replace(ctx context.Context, o Ownership, version string) (string, error) {
	body, err := o.encode(rand.Text())
	if err != nil {
		return "", err
	}
	return m.objects.PutIfMatch(ctx, MarkName, body, version)
}
