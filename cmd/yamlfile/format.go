package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// lineBound is how long the words of a list may be together, in bytes, and still stand in one line.
const lineBound = 90

// Format writes a file with both marks. comment is whole lines for its top.
func (k Kind) Format(comment string, root *yaml.Node) ([]byte, error) {
	out := bytes.NewBufferString(k.begin() + "\n" + comment)
	enc := yaml.NewEncoder(out)
	enc.SetIndent(2)
	if err := errors.Join(enc.Encode(root), enc.Close()); err != nil {
		return nil, fmt.Errorf("write the rules as YAML: %w", err)
	}
	return append(out.Bytes(), k.end()+"\n"...), nil
}

// Word is a text that is read back as it is.
func Word(s string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	// A bare << would be read as a merge. Output is escaped, and escape sequences are valid only in double quotes.
	if s == "<<" || units.Escape(s) != s {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

// Words is a list, in one line if it is short.
func Words(list []string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.SequenceNode}
	if len(strings.Join(list, ", ")) <= lineBound {
		n.Style = yaml.FlowStyle
	}
	for _, s := range list {
		n.Content = append(n.Content, Word(s))
	}
	return n
}
