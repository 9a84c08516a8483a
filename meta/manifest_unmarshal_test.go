package meta

import (
	"strings"
	"testing"
)

func TestUnmarshalManifestLimitsDescriptors(t *testing.T) {
	for entry, accepted := range map[string]bool{`{"digest":"sha256:` + strings.Repeat("a", 64) + `"},`: true, "{},": false} {
		body := `{"Layers":[` + strings.Repeat(entry, 1000) + `{}],"layers":[]}`
		if err := UnmarshalManifest([]byte(body), &outline{}); (err == nil) != accepted {
			t.Errorf("a list of %s got %v", entry, err)
		}
	}
}
