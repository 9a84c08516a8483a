package admin

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Values of EntryChange.Kind.
const (
	added   = "added"
	changed = "changed"
	removed = "removed"
)

// namedEntry is a named element of a policy, such as a group, rule, protection or robot.
type namedEntry interface {
	proto.Message
	GetName() string
}

// diff returns the differences between two policies that are visible within the scope.
func (s reviewScope) diff(before, after *metav1.Policy) []*adminv1.EntryChange {
	a, b := s.show(before), s.show(after)
	changes := slices.Concat(
		diffEntries(policy.SectionGroups, a.GetGroups(), b.GetGroups(), before.GetGroups(), after.GetGroups()),
		diffEntries(policy.SectionRules, a.GetRules(), b.GetRules(), before.GetRules(), after.GetRules()),
		diffEntries(policy.SectionProtect, a.GetProtections(), b.GetProtections(), before.GetProtections(), after.GetProtections()),
		diffEntries(policy.SectionRobots, a.GetRobots(), b.GetRobots(), before.GetRobots(), after.GetRobots()))
	// An entry may have changed only in patterns outside the scope.
	return filter(changes, func(c *adminv1.EntryChange) bool { return s.all || c.GetKind() != changed || len(c.GetFields()) > 0 })
}

// diffEntries compares the visible entries of one section. An unchanged entry that only enters or leaves the scope is not
// reported.
func diffEntries[T namedEntry](section string, shownBefore, shownAfter, before, after []T) (out []*adminv1.EntryChange) {
	report := func(kind, name string, was, now T) {
		a, _ := findByName(before, name)
		if b, _ := findByName(after, name); !proto.Equal(a, b) {
			out = append(out, &adminv1.EntryChange{
				Section: section,
				Name:    name,
				Kind:    kind,
				Fields:  fieldChanges(was.ProtoReflect(), now.ProtoReflect()),
			})
		}
	}
	for _, was := range shownBefore {
		if now, stays := findByName(shownAfter, was.GetName()); stays {
			report(changed, was.GetName(), was, now)
		} else {
			report(removed, was.GetName(), was, now)
		}
	}
	for _, now := range shownAfter {
		if was, exists := findByName(shownBefore, now.GetName()); !exists {
			report(added, now.GetName(), was, now)
		}
	}
	return out
}

// findByName looks up an entry in a slice that is sorted by name.
func findByName[T namedEntry](entries []T, name string) (e T, found bool) {
	i, found := slices.BinarySearchFunc(entries, name, func(e T, name string) int { return cmp.Compare(e.GetName(), name) })
	if found {
		e = entries[i]
	}
	return e, found
}

// emptyListMeanings describes what an empty list allows. A user who removes a rule's last tag must see that it now grants
// more.
var emptyListMeanings = map[protoreflect.Name]string{
	"tags": "(all tags)", "from": "(all addresses)", "move": "(anyone with push permission)", "delete": "(anyone with delete permission)",
}

func fieldChanges(was, now protoreflect.Message) (out []*adminv1.FieldChange) {
	fields := was.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		if field.Name() == "name" {
			continue
		}
		values := func(m protoreflect.Message) []string {
			if word := emptyListMeanings[field.Name()]; word != "" && !m.Has(field) && was.IsValid() && now.IsValid() {
				return []string{word}
			}
			return valuesOf(m, field)
		}
		a, b := values(was), values(now)
		if gone, added := without(a, b), without(b, a); len(gone)+len(added) > 0 {
			out = append(out, &adminv1.FieldChange{Field: string(field.Name()), Removed: gone, Added: added})
		}
	}
	return out
}

func valuesOf(m protoreflect.Message, field protoreflect.FieldDescriptor) (out []string) {
	switch {
	case !m.Has(field):
		return nil
	case !field.IsList():
		return []string{m.Get(field).String()}
	}
	list := m.Get(field).List()
	for i := range list.Len() {
		if field.Name() == "trust" {
			out = append(out, formatTrust(list.Get(i).Message().Interface().(*metav1.Trust)))
		} else {
			out = append(out, list.Get(i).String())
		}
	}
	return out
}
