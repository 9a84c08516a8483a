package scan

import (
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
)

// isEncrypted reports whether an image has an encrypted layer (SCAN-11). A scanner may skip a layer that it cannot unpack,
// and then report the image as clean.
func (m parsedManifest) isEncrypted() bool {
	return slices.ContainsFunc(m.Layers, func(l manifestPart) bool { return meta.IsEncryptedLayer(l.MediaType) })
}
