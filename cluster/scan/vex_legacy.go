package scan

import (
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Until a cluster reaches command version 12, a statement also applies if the earlier releases apply it. Electing an upgraded leader
// therefore denies no pull, and the upgrade check can name the images that finalization affects.

// isAnyImage is like isImage, but ignores names, tags and hashes.
func (c component) isAnyImage(d *document) bool {
	id, _ := url.PathUnescape(c.id) // an invalid ID has no digest
	if strings.Contains(id, "sha256:") || strings.Contains(id, "sha512:") {
		return component{id: c.id}.isImage(d)
	}
	return strings.HasPrefix(c.id, "pkg:oci/") || strings.HasPrefix(c.id, "pkg:docker/")
}

// annotateLegacy is like annotate, but uses the trusted statement that was issued last. The later push wins a tie.
func annotateLegacy(f *metav1.Finding, found []document) *metav1.Finding {
	var last statement
	for _, d := range slices.Backward(found) {
		if s, ok := d.legacy[f]; ok && (d.trusted || d.deletedUpstream) && !s.issued.Before(last.issued) {
			last = s
		}
	}
	if last.suppression() == "" {
		return nil
	}
	f = proto.CloneOf(f)
	f.Vex, f.VexHonoured = last.suppression()+meta.VEXUntilFinalized, true
	return f
}
