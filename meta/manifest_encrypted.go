package meta

import "strings"

// ReasonEncrypted is the Report.trouble of an image that has an encrypted layer. The report's outcome is UNSCANNABLE.
const ReasonEncrypted = "encrypted, not scannable"

// IsEncryptedLayer reports whether a layer's media type says that a client has encrypted it with ocicrypt. The pusher
// chooses the media type, so the result says nothing about the layer's content.
func IsEncryptedLayer(mediaType string) bool {
	return strings.Contains(strings.ToLower(mediaType), "+encrypted") // containerd accepts suffixes in any order
}
