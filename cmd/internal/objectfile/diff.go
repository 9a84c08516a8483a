package objectfile

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// setting is a key of an object in a diff. A list has a value for each element.
type setting struct {
	key    string
	values []string
	secret bool
}

// WriteChange writes a change as a heading and a line for each key that differs. It escapes all values.
func WriteChange(w io.Writer, c *adminv1.ObjectChange) {
	sign := "~"
	switch c.GetAction() {
	case adminv1.ObjectAction_OBJECT_ACTION_CREATE:
		sign = "+"
	case adminv1.ObjectAction_OBJECT_ACTION_DELETE:
		sign = "-"
	case adminv1.ObjectAction_OBJECT_ACTION_RELEASE:
		verb.Say(w, "~ %s: released", Label(c.GetObject().GetKind(), c.GetObject().GetName()))
		return
	}
	verb.Say(w, "%s %s", sign, Label(c.GetObject().GetKind(), c.GetObject().GetName()))
	if from, to := c.GetBefore().GetSource(), c.GetAfter().GetSource(); sign == "~" && from != to {
		verb.Say(w, "    taken over from %s", describeSource(from))
	}
	before, after := settingsOf(c.GetBefore()), settingsOf(c.GetAfter())
	find := func(in []setting, key string) int {
		return slices.IndexFunc(in, func(s setting) bool { return s.key == key })
	}
	line := func(sign, key string, values []string) {
		if len(values) > 0 {
			verb.Say(w, "    %s %s: %s", sign, key, strings.Join(values, ", "))
		}
	}
	for _, old := range before {
		if find(after, old.key) < 0 {
			line("-", old.key, old.values)
		}
	}
	for _, next := range after {
		var old []string
		if i := find(before, next.key); i >= 0 {
			old = before[i].values
		}
		removed, added := without(old, next.values), without(next.values, old)
		line("-", next.key, removed)
		line("+", next.key, added)
		switch {
		case len(removed)+len(added) > 0:
		case next.secret && slices.Contains(c.GetFields(), next.key):
			line("~", next.key, []string{"(secret changed)"})
		case !slices.Equal(old, next.values):
			line("~", next.key, []string{"(same entries in a different order)"})
		}
	}
	if slices.Contains(c.GetFields(), "creator") {
		line("~", "creator", []string{"(has lost the required permissions, and is replaced by you)"})
	}
}

func describeSource(source string) string {
	if source == "" {
		return "manual management"
	}
	return "the source " + source
}

func without(values, others []string) []string {
	skip := map[string]bool{}
	for _, value := range others {
		skip[value] = true
	}
	return slices.DeleteFunc(slices.Clone(values), func(value string) bool { return skip[value] })
}

// settingsOf returns the keys of an object, except for its name.
func settingsOf(o *adminv1.Object) (all []setting) {
	if o == nil {
		return nil
	}
	m := formatObject(o)
	usePlainValues(m.Node)
	for pair := range slices.Chunk(m.Content, 2) {
		s := setting{key: pair[0].Value}
		if i := slices.IndexFunc(*m.secrets, func(p Placeholder) bool { return p.Key == s.key }); i >= 0 {
			s.secret, s.values = true, []string{strings.TrimSpace((*m.secrets)[i].Hint + " (secret)")}
		} else if pair[1].Kind == yaml.SequenceNode {
			s.values = summarizeAll(pair[1].Content)
		} else {
			s.values = []string{summarize(pair[1])}
		}
		if s.key != cmp.Or(findKind(kindOf(o)).keys["name"], "name") {
			all = append(all, s)
		}
	}
	return all
}

// summarize returns a value on one line. It replaces a text of several lines, such as a certificate, with its hash.
func summarize(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.SequenceNode:
		return "[" + strings.Join(summarizeAll(n.Content), ", ") + "]"
	case n.Kind == yaml.MappingNode:
		var pairs []string
		for pair := range slices.Chunk(summarizeAll(n.Content), 2) {
			pairs = append(pairs, pair[0]+": "+pair[1])
		}
		return "{" + strings.Join(pairs, ", ") + "}"
	case strings.HasSuffix(n.Value, "\n"):
		return fmt.Sprintf("(content %.6x)", sha256.Sum256([]byte(n.Value)))
	}
	return n.Value
}

func summarizeAll(nodes []*yaml.Node) (texts []string) {
	for _, n := range nodes {
		texts = append(texts, summarize(n))
	}
	return texts
}
