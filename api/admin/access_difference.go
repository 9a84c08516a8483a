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

// The kinds of an EntryChange.
const (
	added   = "added"
	changed = "changed"
	removed = "removed"
)

// entry is a group, rule, protection or robot.
type entry interface {
	proto.Message
	GetName() string
}

// difference answers how two policies differ, as far as the window shows.
func (w window) difference(before, after *metav1.Policy) []*adminv1.EntryChange {
	a, b := w.show(before), w.show(after)
	changes := slices.Concat(
		differing(policy.SectionGroups, a.GetGroups(), b.GetGroups(), before.GetGroups(), after.GetGroups()),
		differing(policy.SectionRules, a.GetRules(), b.GetRules(), before.GetRules(), after.GetRules()),
		differing(policy.SectionProtect, a.GetProtections(), b.GetProtections(), before.GetProtections(), after.GetProtections()),
		differing(policy.SectionRobots, a.GetRobots(), b.GetRobots(), before.GetRobots(), after.GetRobots()))
	// An entry may have changed only in patterns outside the window.
	return filter(changes, func(c *adminv1.EntryChange) bool { return w.whole || c.GetKind() != changed || len(c.GetFields()) > 0 })
}

// differing compares the entries that are shown. One that only comes into sight, or leaves it, has not changed.
func differing[T entry](section string, shownBefore, shownAfter, before, after []T) (out []*adminv1.EntryChange) {
	tell := func(kind, name string, was, now T) {
		a, _ := find(before, name)
		if b, _ := find(after, name); !proto.Equal(a, b) {
			out = append(out, &adminv1.EntryChange{Section: section, Name: name, Kind: kind, Fields: fieldChanges(was.ProtoReflect(), now.ProtoReflect())})
		}
	}
	for _, was := range shownBefore {
		if now, stays := find(shownAfter, was.GetName()); stays {
			tell(changed, was.GetName(), was, now)
		} else {
			tell(removed, was.GetName(), was, now)
		}
	}
	for _, now := range shownAfter {
		if was, there := find(shownBefore, now.GetName()); !there {
			tell(added, now.GetName(), was, now)
		}
	}
	return out
}

// find looks an entry up in a section, which is sorted by name.
func find[T entry](entries []T, name string) (e T, found bool) {
	i, found := slices.BinarySearchFunc(entries, name, func(e T, name string) int { return cmp.Compare(e.GetName(), name) })
	if found {
		e = entries[i]
	}
	return e, found
}

// unlimited is what a list stands for that is left out: who takes the last tag from a rule must see that it grants more.
var unlimited = map[protoreflect.Name]string{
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
			if word := unlimited[field.Name()]; word != "" && !m.Has(field) && was.IsValid() && now.IsValid() {
				return []string{word}
			}
			return valuesOf(m, field)
		}
		a, b := values(was), values(now)
		if gone, come := without(a, b), without(b, a); len(gone)+len(come) > 0 {
			out = append(out, &adminv1.FieldChange{Field: string(field.Name()), Removed: gone, Added: come})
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
			out = append(out, trustInWords(list.Get(i).Message().Interface().(*metav1.Trust)))
		} else {
			out = append(out, list.Get(i).String())
		}
	}
	return out
}
