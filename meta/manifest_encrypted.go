package meta

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ReasonEncrypted is the Report.trouble of an image that has an encrypted layer. The report's outcome is UNSCANNABLE.
const ReasonEncrypted = "encrypted, not scannable"

// IsEncryptedLayer reports whether a layer's media type says that a client has encrypted it with ocicrypt. The pusher
// chooses the media type, so the result says nothing about the layer's content.
func IsEncryptedLayer(mediaType string) bool {
	return strings.Contains(strings.ToLower(mediaType), "+encrypted") // containerd accepts suffixes in any order
}

// hasEncryptedLayer reports whether a manifest body declares an encrypted layer. It parses only a body that may contain
// the word, because pulls call it.
func hasEncryptedLayer(body []byte) bool {
	if !bytes.Contains(bytes.ToLower(body), []byte("encrypted")) && !bytes.Contains(body, []byte(`\u`)) {
		return false
	}
	var m outline
	_ = json.Unmarshal(body, &m) // a field of another type leaves the layers readable
	return slices.ContainsFunc(m.Layers, func(l outlinedLayer) bool { return IsEncryptedLayer(l.MediaType) })
}

// reportWithEncryption returns a scanner's report, or nil. A completed scan of an encrypted image, which only an earlier release
// can have stored, is returned as unscannable. Its vulnerabilities still count.
func (r *rows) reportWithEncryption(d Digest, scanner string) *metav1.Report {
	report := r.report(d, scanner)
	if report.GetScanned() == nil || isUnscannable(report) || !hasEncryptedLayer(r.body(d)) {
		return report
	}
	report = proto.CloneOf(report)
	report.Outcome, report.Trouble = metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE, ReasonEncrypted
	return report
}

// IsEncryptedReport reports whether a report says that its image is encrypted.
func IsEncryptedReport(r *metav1.Report) bool {
	return isUnscannable(r) && r.GetTrouble() == ReasonEncrypted
}
