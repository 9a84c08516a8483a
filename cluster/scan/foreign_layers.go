package scan

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// manifestPart is the descriptor of a layer or a configuration.
type manifestPart struct {
	MediaType, Digest string
	URLs              []string
}

type parsedManifest struct {
	Config manifestPart
	Layers []manifestPart
}

// parseManifest parses a manifest as leniently as Go clients, which accept "Layers" for "layers". The error is safe to show
// in a report.
func (p *pipeline) parseManifest(ctx context.Context, m image) (parsed parsedManifest, _ error) {
	body, err := p.manifestBody(ctx, m)
	if err != nil { // the error may name the store, which readers of reports must not see
		p.Log.Warn("a manifest cannot be read for its scan", "repository", m.repository, "digest", m.digest.String(), "error", err)
		return parsed, errors.New("the registry could not read its manifest")
	}
	if err := meta.UnmarshalManifest(body, &parsed); err != nil {
		return parsed, fmt.Errorf("read its manifest: %w", err)
	}
	return parsed, nil
}

// checkNoForeignLayers rejects an image that would make a scanner fetch a URL of the pusher's choice (SCAN-7). Clients
// use a descriptor's urls for content that the registry does not serve. The error is safe to show in a report.
func (p *pipeline) checkNoForeignLayers(ctx context.Context, m image, parsed parsedManifest) error {
	granted := map[string]meta.Digest{} // the blobs that the scanner's token can pull
	for _, d := range slices.Concat(m.row.GetBlobs(), m.row.GetOptionalBlobs()) {
		granted[meta.Digest(d).String()] = meta.Digest(d)
	}
	return p.view(ctx, func(v *meta.View) error {
		for _, part := range append(parsed.Layers, parsed.Config) {
			if len(part.URLs) == 0 {
				continue
			}
			if d, ok := granted[part.Digest]; ok {
				if _, err := v.Blob(m.repository, d); err == nil {
					continue
				}
			}
			return fmt.Errorf("layer %.80s is stored outside the registry, and scanners are not sent to external URLs: push the layer too",
				part.Digest)
		}
		return nil
	})
}

// manifestBody returns a manifest's content, from the blob store if it is too large for the metadata store.
func (p *pipeline) manifestBody(ctx context.Context, m image) (body []byte, err error) {
	err = p.view(ctx, func(v *meta.View) (err error) {
		body, err = v.ManifestBody(m.digest)
		return err
	})
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return p.readBlob(ctx, m.repository, m.digest, meta.MaxManifest)
	}
	return body, err
}
