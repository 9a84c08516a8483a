package config

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// Setting is the effective value of a key, with its source.
type Setting struct {
	Key    string `json:"key"`
	Value  any    `json:"value"`
	Source string `json:"source"`
}

const redacted = "(redacted)"

// Settings returns the effective settings that were set explicitly or have a value, in table order. Secrets are redacted.
func (l *Loaded) Settings() []Setting {
	var out []Setting
	for _, k := range l.keys.keys {
		if k.class != supported || !l.relevant(k.path) {
			continue
		}
		s := Setting{
			Key:    k.path,
			Value:  printable(k.into.plain()),
			Source: cmp.Or(strings.TrimPrefix(l.keys.source[k.path], "$"), "default"),
		}
		if !l.keys.named(k.path) && isZero(s.Value) {
			continue
		}
		if k.secret && !isZero(s.Value) {
			s.Value = redacted
		}
		out = append(out, s)
	}
	return out
}

func isZero(v any) bool {
	switch v := v.(type) {
	case string:
		return v == ""
	case []string:
		return len(v) == 0
	case []map[string]string:
		return len(v) == 0
	case []map[string]any:
		return len(v) == 0
	case map[string][]string:
		return len(v) == 0
	}
	return false
}

// relevant reports whether a key applies. It is false for alternatives that were not selected, and for a selector key
// whose section already shows the selection.
func (l *Loaded) relevant(path string) bool {
	if section, location := l.markerOf(path); location != nil {
		return path != section && driverOf(section, path) == location.Driver
	}
	switch section, rest, _ := strings.Cut(path, "."); {
	case path == "storage", path == "replica", path == "auth.none", path == "loglevel":
		return false
	case driverOf("storage", path) != "":
		driver, _ := l.keys.byPath["storage"].into.plain().(string) // l.Storage can be a region's store.
		return driverOf("storage", path) == driver && (l.usesStorageSection() || l.keys.named(join("storage", driver)))
	case section == "replica":
		driver, _, nested := strings.Cut(rest, ".")
		return l.Replica.Configured() && (!nested || driver == l.Replica.Storage.Driver)
	case driverOf("backup", path) != "":
		return l.Backup.Enabled && l.Backup.ownBucket && driverOf("backup", path) == l.backupDriver(l.keys)
	case path == "auth":
		return l.Auth.Kind == "none"
	case section == "auth":
		method, _, _ := strings.Cut(rest, ".")
		return l.Auth.Has(method)
	case strings.HasPrefix(path, acmePath):
		return l.HTTP.TLS.Mode == "acme"
	case path == "http.tls":
		return l.HTTP.TLS.Mode == "none"
	case strings.HasPrefix(path, "http.tls."):
		return l.HTTP.TLS.Mode != "none"
	}
	return true
}

// YAML formats the settings as a configuration file, with the source of each in a comment.
func (l *Loaded) YAML() ([]byte, error) {
	root := &yaml.Node{Kind: yaml.MappingNode}
	above := ""
	for _, s := range l.Settings() {
		if s.Key == "cluster.node" && !l.Cluster.nameConfigured { // as a setting, it would become an explicit name
			above = fmt.Sprintf("# node: %v # default\n", s.Value)
			continue
		}
		var n yaml.Node
		if err := n.Encode(s.Value); err != nil {
			return nil, fmt.Errorf("print %s: %w", s.Key, err)
		}
		n.LineComment = "# " + strings.Map(commentRune, s.Source)
		if n.Kind != yaml.ScalarNode {
			n.HeadComment, n.LineComment = n.LineComment, ""
			n.Style = yaml.FlowStyle
		}
		n.HeadComment, above = strings.TrimSpace(above+n.HeadComment), ""
		insertAt(root, strings.Split(s.Key, "."), &n)
	}
	var buf bytes.Buffer
	enc := yaml.NewEncoder(&buf)
	enc.SetIndent(2)
	if err := enc.Encode(root); err != nil {
		return nil, fmt.Errorf("print configuration: %w", err)
	}
	return buf.Bytes(), enc.Close()
}

// commentRune replaces a character that a YAML comment cannot contain. Names of files and variables may have any bytes.
func commentRune(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return unicode.ReplacementChar
}

// insertAt adds leaf at path, creating sections as needed.
func insertAt(n *yaml.Node, path []string, leaf *yaml.Node) {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == path[0] {
			insertAt(n.Content[i+1], path[1:], leaf)
			return
		}
	}
	name := scalar(path[0])
	if len(path) == 1 {
		name.HeadComment, leaf.HeadComment = leaf.HeadComment, ""
		n.Content = append(n.Content, name, leaf)
		return
	}
	section := &yaml.Node{Kind: yaml.MappingNode}
	n.Content = append(n.Content, name, section)
	insertAt(section, path[1:], leaf)
}
