package oci

import (
	"bytes"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
)

func TestSparseIndexNeedsRequiredPlatforms(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Platforms = []Platform{{"amd64", "linux"}, {"arm64", "linux"}} })
	settings := meta.DefaultSettings()
	settings.SparseIndexes = true
	if err := r.ledger.Ledger.(*meta.Solo).Configure(t.Context(), settings); err != nil {
		t.Fatal(err)
	}
	push := func(architectures ...string) reply {
		var list []any
		for _, a := range architectures {
			list = append(list, map[string]any{"mediaType": typeImage, "digest": sha([]byte(a)), "size": 10,
				"platform": map[string]string{"architecture": a, "os": "linux"}})
		}
		body := r.json(map[string]any{"schemaVersion": 2, "mediaType": typeIndex, "manifests": list})
		return r.do("PUT", "/v2/a/manifests/v", bytes.NewReader(body), "Content-Type", typeIndex)
	}
	if p := push("s390x", "riscv64"); p.StatusCode != 201 {
		t.Errorf("got %d for an index that lacks what nobody demands: %s", p.StatusCode, p.body)
	}
	p := r.wantError(push("s390x", "arm64"), 404, "MANIFEST_BLOB_UNKNOWN")
	if !strings.Contains(string(p.body), sha([]byte("arm64"))) || strings.Contains(string(p.body), sha([]byte("s390x"))) {
		t.Errorf("got %s, expected the manifest of arm64 alone", p.body)
	}
}
