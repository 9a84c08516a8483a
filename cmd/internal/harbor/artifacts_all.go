package harbor

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs/remote"
)

// AllArtifacts is like Artifacts, but includes the children of indexes and the accessories at any depth. No list of Harbor's has the
// tags and accessories of an accessory, so each accessory takes a request.
func (c *Client) AllArtifacts(ctx context.Context, repository string) ([]Artifact, error) {
	all, err := listOnce[Artifact](ctx, c, artifactsPath(repository)+"?with_tag=true&with_accessory=true&sort=id&q=base%3D%2A")
	if err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	for _, a := range all {
		seen[a.Digest] = true
	}
	for i := 0; i < len(all); i++ {
		for _, digest := range all[i].related() {
			if seen[digest] {
				continue
			}
			seen[digest] = true
			found, err := c.Artifact(ctx, repository, digest)
			switch {
			case errors.Is(err, remote.ErrNotFound):
			case err != nil:
				return nil, err
			case len(all) >= maxEntries:
				return nil, fmt.Errorf("%s has more than %d artifacts", repository, maxEntries)
			default:
				all = append(all, found)
			}
		}
	}
	return all, nil
}

// related returns the digests of an artifact's children and accessories.
func (a Artifact) related() (digests []string) {
	for _, reference := range a.References {
		digests = append(digests, reference.Child)
	}
	for _, accessory := range a.Accessories {
		digests = append(digests, accessory.Digest)
	}
	return digests
}
