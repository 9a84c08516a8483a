package objectfile

import (
	"cmp"
	"slices"

	"go.yaml.in/yaml/v3"
)

// plainSections maps the earlier names of top-level keys to the names in the manual. Load reads both, even from one
// document. Export writes the earlier names, because scripts and earlier releases read them.
var plainSections = map[string]string{
	"require": "signature_policies",
	"gates":   "vulnerability_policies",
	"mirrors": "replications",
}

func plainSection(key string) string { return cmp.Or(plainSections[key], key) }

// UsePlainNames replaces the earlier names of keys and values in the document with the names in the manual.
func (e *Exported) UsePlainNames() {
	for pair := range slices.Chunk(e.Root.Content, 2) {
		key, list := pair[0], pair[1]
		if plain, ok := plainSections[key.Value]; ok {
			key.Value = plain
			for _, entry := range list.Content {
				usePlainValues(entry)
			}
		}
	}
}

// usePlainValues replaces the earlier names of values in the mapping of one object.
func usePlainValues(entry *yaml.Node) {
	for pair := range slices.Chunk(entry.Content, 2) {
		if pair[0].Value == "pulls" && pair[1].Value == "refuse" {
			pair[1].Value = "deny"
		}
	}
}
