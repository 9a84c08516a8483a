package mirror

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/transfer"
)

func TestLayersAreComparedWithoutDecodingUnknownFields(t *testing.T) {
	manifest := func(layers string) transfer.Manifest {
		return transfer.Manifest{Body: []byte(`{"layers":[` + layers + "]}")}
	}
	part := manifest(`{"digest":"a","annotations":{"b":"1","c":"2"}}`)
	whole := manifest(`{"annotations":{"c":"2","b":"1"}, "digest":"a"},{"digest":"a","x":[` + strings.Repeat(`{"":{}},`, 5000) + "0]}")
	allocations := testing.AllocsPerRun(1, func() {
		if subjectOf(whole) != "" || !containsLayers(whole, part) || containsLayers(part, whole) {
			t.Error("expected a strict superset without a subject")
		}
	})
	if allocations > 1000 {
		t.Errorf("got %v allocations", allocations)
	}
}
