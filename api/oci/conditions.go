package oci

import (
	"net/http"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func etag(d meta.Digest) string { return `"` + d.String() + `"` }

// notModified reports whether If-None-Match matches d by weak comparison (RFC 9110, 13.1.2). Like distribution, it
// accepts an unquoted digest, which distribution's client sends.
func notModified(header http.Header, d meta.Digest) bool {
	for _, value := range header.Values("If-None-Match") {
		for entry := range strings.SplitSeq(value, ",") {
			entry = strings.TrimPrefix(strings.TrimSpace(entry), "W/")
			if entry == "*" || entry == etag(d) || entry == d.String() {
				return true
			}
		}
	}
	return false
}

// writeNotModified responds with 304, which has no body and no length.
func (c *call) writeNotModified() error {
	c.sent = true
	c.w.WriteHeader(http.StatusNotModified)
	return nil
}

// tagCondition parses the precondition of a tag write (META-6): If-Match with the tag's expected digest, or
// "If-None-Match: *". It returns nil if there is none. Unsupported preconditions are rejected, never ignored.
func tagCondition(header http.Header) (*metav1.TagCondition, error) {
	match, none := header.Values("If-Match"), header.Values("If-None-Match")
	switch {
	case len(match) == 0 && len(none) == 0:
		return nil, nil
	case len(match)+len(none) > 1:
		return nil, invalid(metav1.Noun_NOUN_TAG, "precondition: got several, expected one If-Match or one If-None-Match")
	case len(none) == 1:
		if strings.TrimSpace(none[0]) != "*" {
			return nil, invalid(metav1.Noun_NOUN_TAG, "If-None-Match: got %q, expected * for a write", clip(none[0]))
		}
		return &metav1.TagCondition{Absent: true}, nil
	}
	value, quoted := strings.CutPrefix(strings.TrimSpace(match[0]), `"`)
	value, ended := strings.CutSuffix(value, `"`)
	d, err := meta.ParseDigest(value)
	if !quoted || !ended || err != nil {
		return nil, invalid(metav1.Noun_NOUN_TAG,
			`If-Match: got %s, expected "<digest>" of the manifest that the tag must have`, clip(match[0]))
	}
	return &metav1.TagCondition{Digest: d.Bytes()}, nil
}
