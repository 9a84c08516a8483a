package meta

import (
	"strings"
	"testing"
)

func TestUnmarshalManifestLimitsDescriptors(t *testing.T) {
	for entries, accepted := range map[int]bool{maxListEntries: true, maxListEntries + 1: false} {
		body := `{"Layers":[` + strings.Repeat("{},", entries-1) + `{}],"layers":[]}`
		if err := UnmarshalManifest([]byte(body), &outline{}); (err == nil) != accepted {
			t.Errorf("%d descriptors: got %v", entries, err)
		}
	}
}
