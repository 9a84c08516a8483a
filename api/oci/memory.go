package oci

import (
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Estimates for Config.Memory, in bytes.
const (
	// encodingCost is the memory for each byte of a list: the item, the encoder's buffer and the response.
	encodingCost = 3
	// waitingCost is the memory for each byte of a parsed manifest: the body and its references, in two copies of the command.
	waitingCost = 4
	// nameCost is the memory of the longest tag or repository name.
	nameCost = 16 + 256
	// entryCost is the memory of a search result or a tag event, with its JSON.
	entryCost = 4 << 10
	// annotationCost is the memory of a decoded annotation, without its text.
	annotationCost = 192
)

// reserve adds n bytes to the request's memory. It may wait, so it must not be called in a View.
func (c *call) reserve(n int) error { return c.memory.Grow(c.r.Context(), int64(n)) }

// reserveForParsing adds the memory for parsing a manifest.
func (c *call) reserveForParsing(body []byte) error {
	return c.memory.Grow(c.r.Context(), budget.JSONCost(body))
}

// shrinkReservation keeps only the memory that a push needs while it waits for a policy, outside the pool of ordinary manifests.
func (m pushedManifest) shrinkReservation() error {
	if len(m.Body) > meta.MaxInlineBody {
		m.Annotations = nil // the command does not contain them
	}
	retained := int64(waitingCost*len(m.Body) + annotationsCost(m.Annotations))
	m.memory.Resize(min(m.memory.Size(), retained))
	m.memory.DisableWaiting()
	return m.memory.MoveTo(m.r.Context(), m.Memory.LargeManifests)
}

// listSize returns the size of names in JSON.
func listSize(names []string) (size int) {
	for _, name := range names {
		size += len(name) + len(`"",`)
	}
	return size
}

// annotationsCost estimates the memory for describing a referrer.
func annotationsCost(annotations []*metav1.Annotation) (cost int) {
	for _, a := range annotations {
		cost += annotationCost + len(a.GetKey()) + len(a.GetValue())
	}
	return cost
}

// descriptorCost is like annotationsCost for an upstream's referrer.
func descriptorCost(d ocispec.Descriptor) int {
	cost := len(d.Data) + len(d.MediaType) + len(d.ArtifactType) + listSize(d.URLs)
	for key, value := range d.Annotations {
		cost += annotationCost + len(key) + len(value)
	}
	return cost
}
