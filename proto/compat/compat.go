// Package compat determines which fields and enum values of Pontoon's messages an older release does not have. It is for
// Pontoon's own nodes and clients.
//
// A release is identified by its newest command version. The table releases.txt is generated from the descriptors of the
// releases. Everything that it does not list needs the version after the latest release, so a new field needs no annotation.
//
// The package does not distinguish versions up to Baseline, and does not detect a new meaning of an existing field, such as
// a new word in a string.
package compat

import (
	_ "embed"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Baseline is the command version of the last release whose nodes do not state their version in responses.
const Baseline = 9

// releasesText has the line "release VERSION COMMIT" for each release, oldest first. Each following line has the name of a
// message or enum, and the numbers that the release added to it.
//
//go:embed releases.txt
var releasesText string

// member identifies a field or an enum value.
type member struct {
	parent protoreflect.FullName
	number int
}

// table holds the version of the first release with each type and member.
type table struct {
	types   map[protoreflect.FullName]uint32
	members map[member]uint32
	latest  uint32
}

var releases = sync.OnceValue(func() *table { return parseTable(releasesText) })

// parseTable parses the format of releasesText, which is generated and therefore valid.
func parseTable(text string) *table {
	t := &table{types: map[protoreflect.FullName]uint32{}, members: map[member]uint32{}}
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		switch name := protoreflect.FullName(words[0]); name {
		case "#":
		case "release":
			version, _ := strconv.ParseUint(words[1], 10, 32)
			t.latest = uint32(version)
		default:
			if t.types[name] == 0 {
				t.types[name] = t.latest
			}
			for _, word := range words[1:] {
				number, _ := strconv.Atoi(word)
				t.members[member{name, number}] = t.latest
			}
		}
	}
	return t
}

// addedIn returns the version that added a field or value to an existing message or enum, or 0 if the type always had it.
func (t *table) addedIn(parent protoreflect.Descriptor, number int) uint32 {
	first, version := t.types[parent.FullName()], t.members[member{parent.FullName(), number}]
	switch version {
	case first:
		return 0
	case 0:
		return t.latest + 1
	}
	return version
}

// fieldAddedIn is addedIn for a field. It returns 0 for the kinds of Raft commands, which declare their own versions.
func (t *table) fieldAddedIn(f protoreflect.FieldDescriptor) uint32 {
	if oneof := f.ContainingOneof(); oneof != nil && oneof.FullName() == "pontoon.meta.v1.Command.kind" {
		return 0
	}
	return t.addedIn(f.Parent(), int(f.Number()))
}

// Option is a field or an enum value that was added to a released type.
type Option struct {
	// Descriptor describes the field or the enum value.
	Descriptor protoreflect.Descriptor
	// Version is the command version of the first release that has the option.
	Version uint32
}

// String returns the option's name as users write it: ORDER_LAST_PUSHED is "order: last-pushed", and the field
// deny_unscanned is "unscanned: deny".
func (o Option) String() string {
	name := string(o.Descriptor.Name())
	if enum, ok := o.Descriptor.Parent().(protoreflect.EnumDescriptor); ok {
		prefix := strings.TrimSuffix(string(enum.Values().Get(0).Name()), "_UNSPECIFIED")
		return strings.ToLower(prefix + ": " + strings.ReplaceAll(strings.TrimPrefix(name, prefix+"_"), "_", "-"))
	}
	if key, ok := strings.CutPrefix(name, "deny_"); ok {
		return key + ": deny"
	}
	return name
}

// Options returns the options that m uses, at any depth, and that the release with a command version would ignore. It omits
// hints: fields that a release may ignore without harm.
func Options(m protoreflect.ProtoMessage, version uint32) []Option {
	if version > releases().latest {
		return nil
	}
	var found []Option
	add := func(d protoreflect.Descriptor, added uint32) {
		if added > version && !slices.Contains(found, Option{d, added}) {
			found = append(found, Option{d, added})
		}
	}
	walk(m.ProtoReflect(), func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if hints[f.FullName()] {
			return false
		}
		add(f, releases().fieldAddedIn(f))
		if enum := f.Enum(); enum != nil {
			if value := enum.Values().ByNumber(v.Enum()); value != nil {
				add(value, releases().addedIn(enum, int(v.Enum())))
			}
		}
		return true
	})
	slices.SortFunc(found, func(a, b Option) int {
		return strings.Compare(string(a.Descriptor.FullName()), string(b.Descriptor.FullName()))
	})
	return found
}

// DiscardUnknown removes the unknown fields of m, at any depth.
func DiscardUnknown(m protoreflect.ProtoMessage) {
	m.ProtoReflect().SetUnknown(nil)
	walk(m.ProtoReflect(), func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Message() != nil && !f.IsMap() {
			v.Message().SetUnknown(nil)
		}
		return true
	})
}

// walk calls visit for each field that is set, or for each element if the field is a list. If visit returns true, walk
// continues with the fields of a message or the values of a map.
func walk(m protoreflect.Message, visit func(protoreflect.FieldDescriptor, protoreflect.Value) bool) {
	element := func(f protoreflect.FieldDescriptor, v protoreflect.Value) {
		if visit(f, v) && f.Message() != nil {
			walk(v.Message(), visit)
		}
	}
	for f, v := range m.Range {
		switch {
		case f.IsList():
			for i := range v.List().Len() {
				element(f, v.List().Get(i))
			}
		case !f.IsMap():
			element(f, v)
		case visit(f, v):
			for _, value := range v.Map().Range {
				element(f.MapValue(), value)
			}
		}
	}
}
