package config

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/api/oci"
)

// platforms is a list of entries with architecture and os.
type platforms struct{ at *[]oci.Platform }

func (p platforms) set(n *yaml.Node) error {
	if n.Kind != yaml.SequenceNode {
		return expected(n, "a list of entries with architecture and os")
	}
	if len(n.Content) > maxListEntries {
		return fmt.Errorf("got %d entries, expected at most %d", len(n.Content), maxListEntries)
	}
	var all []oci.Platform
	for _, child := range n.Content {
		child = Resolve(child)
		if child.Kind != yaml.MappingNode {
			return expected(child, "a section with architecture and os")
		}
		item, err := platformOf(Entries(child))
		if err != nil {
			return err
		}
		all = append(all, item)
	}
	*p.at = all
	return nil
}

func platformOf(section []*yaml.Node) (item oci.Platform, err error) {
	for i := 0; i+1 < len(section); i += 2 {
		switch value := Resolve(section[i+1]).Value; section[i].Value {
		case "architecture":
			item.Architecture = value
		case "os":
			item.OS = value
		default:
			return item, expected(section[i], "architecture or os")
		}
	}
	return item, nil
}

func (p platforms) plain() any {
	var all []map[string]string
	for _, item := range *p.at {
		all = append(all, map[string]string{"architecture": item.Architecture, "os": item.OS})
	}
	return all
}
