package meta

import (
	"encoding/json"
	"fmt"
)

const (
	// minDescriptorSize is less than the size of any valid descriptor in JSON, in bytes.
	minDescriptorSize = 64
	// maxShortEntries limits a list whose entries are too short to be descriptors.
	maxShortEntries = 256
)

// UnmarshalManifest is json.Unmarshal with a limit on the number of descriptors. Package json also reads the key "Layers", which
// ParseManifest ignores, so a valid manifest could otherwise decode to two million empty descriptors.
func UnmarshalManifest[T any](body []byte, into *T) error {
	var lists struct{ Layers, Manifests limitedList }
	if err := json.Unmarshal(body, &lists); err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

// limitedList checks the length of a JSON array without storing its entries.
type limitedList struct{}

// UnmarshalJSON implements json.Unmarshaler.
func (*limitedList) UnmarshalJSON(array []byte) error {
	var entries []struct{}
	_ = json.Unmarshal(array, &entries) // entries of other types are counted too
	if limit := max(len(array)/minDescriptorSize, maxShortEntries); len(entries) > limit {
		return fmt.Errorf("a list has %d descriptors, at most %d are accepted", len(entries), limit)
	}
	return nil
}
