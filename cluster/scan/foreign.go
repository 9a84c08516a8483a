package scan

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// keepsInside refuses an image that would send a scanner to an address of its pusher's choice (SCAN-7): clients ask the urls of a
// descriptor for what the registry does not give them. It reads as loosely as those written in Go, which take "Layers" for
// "layers". The error is fit for a report.
func (l *lane) keepsInside(ctx context.Context, m image) error {
	body, err := l.manifestBody(ctx, m)
	if err != nil { // it may name the store, which is not for all who read reports
		l.Log.Warn("a manifest cannot be read for its scan", "repository", m.repository, "digest", m.digest.String(), "error", err)
		return errors.New("the registry could not read its manifest")
	}
	type descriptor struct {
		Digest string
		URLs   []string
	}
	var named struct {
		Config descriptor
		Layers []descriptor
	}
	if err := json.Unmarshal(body, &named); err != nil {
		return fmt.Errorf("read its manifest: %w", err)
	}
	granted := map[string]meta.Digest{} // what the scanner's right opens
	for _, d := range slices.Concat(m.row.GetBlobs(), m.row.GetOptionalBlobs()) {
		granted[meta.Digest(d).String()] = meta.Digest(d)
	}
	return l.view(ctx, func(v *meta.View) error {
		for _, part := range append(named.Layers, named.Config) {
			if len(part.URLs) == 0 {
				continue
			}
			if d, is := granted[part.Digest]; is {
				if _, err := v.Blob(m.repository, d); err == nil {
					continue
				}
			}
			return fmt.Errorf("layer %.80s is stored outside the registry, and scanners are not sent to external URLs: push the layer too", part.Digest)
		}
		return nil
	})
}

// manifestBody also answers one that is too large for the ledger.
func (l *lane) manifestBody(ctx context.Context, m image) (body []byte, err error) {
	err = l.view(ctx, func(v *meta.View) (err error) {
		body, err = v.ManifestBody(m.digest)
		return err
	})
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return l.blob(ctx, m.repository, m.digest, meta.MaxManifest)
	}
	return body, err
}
