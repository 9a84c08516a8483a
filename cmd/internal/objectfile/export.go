package objectfile

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Placeholder is a secret that an export refers to.
type Placeholder struct {
	// Variable is the name of the environment variable that must supply the secret.
	Variable string
	// Object is the Label of the object, and Key is the key of the secret.
	Object, Key string
	// Hint is a part of the secret that is not confidential, such as the host of a URL. It may be empty.
	Hint string
	// node is the value of the reference.
	node *yaml.Node
}

// Rename makes the document refer to another variable.
func (p *Placeholder) Rename(variable string) { p.Variable, p.node.Value = variable, variable }

// Exported is a document that describes objects.
type Exported struct {
	Root         *yaml.Node
	Placeholders []Placeholder
}

// Export describes objects. The result depends neither on their order nor on their sources.
func Export(objects []*adminv1.Object) (*Exported, error) {
	byKind := map[metav1.ObjectKind][]*adminv1.Object{}
	for _, o := range objects {
		byKind[kindOf(o)] = append(byKind[kindOf(o)], o)
	}
	if len(byKind[0]) > 0 {
		return nil, errors.New("the registry has settings that this release of the pontoon command does not know: " +
			"use the release of the nodes")
	}
	root, out := newMapping(), &Exported{}
	for _, k := range kinds {
		slices.SortFunc(byKind[k.id], func(a, b *adminv1.Object) int { return cmp.Compare(a.GetName(), b.GetName()) })
		for _, o := range byKind[k.id] {
			m := formatObject(o)
			addEntry(root, k, o.GetName(), m)
			for _, p := range *m.secrets {
				p.Object, p.Variable = Label(k.id, o.GetName()), k.noun+" "+o.GetName()+" "+p.Key
				out.Placeholders = append(out.Placeholders, p)
			}
		}
	}
	nameVariables(out.Placeholders)
	out.Root = root.Node
	return out, nil
}

// YAML returns the document as a file.
func (e *Exported) YAML() ([]byte, error) { return fileKind.Format("", e.Root) }

func formatObject(o *adminv1.Object) mapping {
	m := newMapping()
	if k := findKind(kindOf(o)); k.format != nil {
		k.format(m, o)
	}
	m.list("owner", o.GetOwner())
	return m
}

// addEntry adds the keys m of an object to the document root. Objects must be added in the order of kinds and names.
func addEntry(root mapping, k kind, name string, m mapping) {
	switch k.id {
	case metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE:
		root.flag(k.section, true)
	case metav1.ObjectKind_OBJECT_KIND_MEMBER:
		project, subject, _ := strings.Cut(name, "/")
		root.last(k.section, yaml.MappingNode).last(project, yaml.MappingNode).set(subject, m.Content[1])
	case metav1.ObjectKind_OBJECT_KIND_GROUP:
		root.last(k.section, yaml.MappingNode).set(name, m.Content[1])
	case metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE:
		if section := root.last(k.section, yaml.MappingNode); name == allProjects {
			section.include(m.Node)
		} else {
			section.last("projects", yaml.MappingNode).set(name, m.Node)
		}
	case metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE:
		list := root.last(k.section, yaml.MappingNode).last("rules", yaml.SequenceNode)
		list.Content = append(list.Content, m.Node)
	default:
		list := root.last(k.section, yaml.SequenceNode)
		list.Content = append(list.Content, m.Node)
	}
}

// last returns the value of the last key of m. If that is another key, it first adds key with an empty value.
func (m mapping) last(key string, kind yaml.Kind) mapping {
	if n := len(m.Content); n == 0 || m.Content[n-2].Value != key {
		m.set(key, &yaml.Node{Kind: kind})
	}
	return mapping{Node: m.Content[len(m.Content)-1]}
}

// secret writes a reference if a secret is stored. Export names its variable.
func (m mapping) secret(key string, s *adminv1.ObjectSecret) {
	if s != nil {
		variable := yamlfile.Word("")
		m.set(key, &yaml.Node{Kind: yaml.MappingNode, Style: yaml.FlowStyle, Content: []*yaml.Node{yamlfile.Word("env"), variable}})
		*m.secrets = append(*m.secrets, Placeholder{Key: key, Hint: s.GetHint(), node: variable})
	}
}

var notInVariable = regexp.MustCompile(`[^A-Z0-9]+`)

// nameVariables turns each Variable from a unique description into a unique name. Names that would be equal get a hash of
// the description. Unlike a counter, that never gives one object the secret of another when objects are added.
func nameVariables(all []Placeholder) {
	name := func(p Placeholder) string {
		return "PONTOON_" + notInVariable.ReplaceAllString(strings.ToUpper(p.Variable), "_")
	}
	uses := map[string]int{}
	for _, p := range all {
		uses[name(p)]++
	}
	for i, p := range all {
		all[i].Variable = name(p)
		if uses[name(p)] > 1 {
			all[i].Variable += fmt.Sprintf("_%.6X", sha256.Sum256([]byte(p.Variable)))
		}
		p.node.Value = all[i].Variable
	}
}
