package main

import (
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// option is a field that a release lacks, or an enum value that it lacks in a field that it has.
type option struct {
	field protoreflect.FieldDescriptor
	// value is nil if the field itself is new.
	value protoreflect.EnumValueDescriptor
	// path leads from Entry to the field's message.
	path []protoreflect.FieldDescriptor
}

// String returns Message.field or Message.field=VALUE.
func (o option) String() string {
	name := strings.TrimPrefix(string(o.field.FullName()), "pontoon.meta.v1.")
	if o.value != nil {
		name += "=" + string(o.value.Name())
	}
	return name
}

// newerOptions returns the options that can occur in the commands that a release knows. It does not use the table of
// proto/compat, because Apply depends on that table.
func (s schema) newerOptions() (options []option) {
	seen := map[protoreflect.MessageDescriptor]bool{}
	var visit func(protoreflect.MessageDescriptor, []protoreflect.FieldDescriptor)
	visit = func(message protoreflect.MessageDescriptor, path []protoreflect.FieldDescriptor) {
		seen[message] = true
		for i := range message.Fields().Len() {
			switch f := message.Fields().Get(i); {
			case !s.Names[f.FullName()]:
				if f.ContainingOneof() != commandKinds {
					options = append(options, option{f, nil, path})
				}
			case f.Message() != nil && !seen[f.Message()]:
				visit(f.Message(), append(path[:len(path):len(path)], f))
			case f.Enum() != nil:
				for n := range f.Enum().Values().Len() {
					if value := f.Enum().Values().Get(n); !s.Names[value.FullName()] {
						options = append(options, option{f, value, path})
					}
				}
			}
		}
	}
	visit((&metav1.Entry{}).ProtoReflect().Descriptor(), nil)
	return options
}

// sample holds the values for new fields.
type sample struct {
	number int64
	text   string
}

// samples has a low limit and a name, and a high limit and a pattern that matches every name.
var samples = []sample{{1, "x"}, {1<<50 + 1<<30, "*"}}

// set sets the option in each message below root that has its field, and reports whether there is one.
func (o option) set(root proto.Message, s sample) (found bool) {
	walk(root.ProtoReflect(), func(m protoreflect.Message) {
		if m.Descriptor() != o.field.ContainingMessage() {
			return
		}
		found = true
		switch {
		case o.value == nil:
			s.fill(m, o.field, 0)
		case o.field.IsList():
			m.Mutable(o.field).List().Append(protoreflect.ValueOfEnum(o.value.Number()))
		default:
			m.Set(o.field, protoreflect.ValueOfEnum(o.value.Number()))
		}
	})
	return found
}

// example returns an entry that has only the option.
func (o option) example() *metav1.Entry {
	e := &metav1.Entry{}
	m := e.ProtoReflect()
	for _, f := range o.path {
		if f.IsList() {
			m = m.Mutable(f).List().AppendMutable().Message()
		} else {
			m = m.Mutable(f).Message()
		}
	}
	o.set(e, samples[0])
	return e
}

// isSet reports whether m itself uses the option.
func (o option) isSet(m protoreflect.Message) bool {
	switch {
	case m.Descriptor() != o.field.ContainingMessage():
		return false
	case o.value == nil:
		return m.Has(o.field)
	case !o.field.IsList():
		return m.Get(o.field).Enum() == o.value.Number()
	}
	list := m.Get(o.field).List()
	for i := range list.Len() {
		if list.Get(i).Enum() == o.value.Number() {
			return true
		}
	}
	return false
}

// strip clears the fields below root that use one of the options.
func strip(root proto.Message, options []option) {
	if len(options) == 0 {
		return
	}
	walk(root.ProtoReflect(), func(m protoreflect.Message) {
		for _, o := range options {
			if o.isSet(m) {
				m.Clear(o.field)
			}
		}
	})
}

// walk calls visit for each message below m, and then for m. It does not enter maps.
func walk(m protoreflect.Message, visit func(protoreflect.Message)) {
	for f, v := range m.Range {
		switch {
		case f.Message() == nil || f.IsMap():
		case f.IsList():
			for i := range v.List().Len() {
				walk(v.List().Get(i).Message(), visit)
			}
		default:
			walk(v.Message(), visit)
		}
	}
	visit(m)
}

// fillDepth limits the nesting of generated messages.
const fillDepth = 2

// fill sets a field, or adds an element to it.
func (s sample) fill(m protoreflect.Message, f protoreflect.FieldDescriptor, depth int) {
	switch {
	case f.IsMap():
		entries := m.Mutable(f).Map()
		entries.Set(s.like(f.MapKey().Default(), depth).MapKey(), s.like(entries.NewValue(), depth))
	case f.IsList():
		list := m.Mutable(f).List()
		list.Append(s.like(list.NewElement(), depth))
	default:
		m.Set(f, s.like(m.NewField(f), depth))
	}
}

// like returns a value with the type of zero.
func (s sample) like(zero protoreflect.Value, depth int) protoreflect.Value {
	switch zero.Interface().(type) {
	case bool:
		return protoreflect.ValueOfBool(true)
	case string:
		return protoreflect.ValueOfString(s.text)
	case []byte:
		return protoreflect.ValueOfBytes([]byte(s.text))
	case int32:
		return protoreflect.ValueOfInt32(int32(s.number))
	case int64:
		return protoreflect.ValueOfInt64(s.number)
	case uint32:
		return protoreflect.ValueOfUint32(uint32(s.number))
	case uint64:
		return protoreflect.ValueOfUint64(uint64(s.number))
	case float32:
		return protoreflect.ValueOfFloat32(float32(s.number))
	case float64:
		return protoreflect.ValueOfFloat64(float64(s.number))
	case protoreflect.EnumNumber:
		return protoreflect.ValueOfEnum(1)
	}
	fields := zero.Message().Descriptor().Fields()
	for i := 0; depth < fillDepth && i < fields.Len(); i++ {
		s.fill(zero.Message(), fields.Get(i), depth+1)
	}
	return zero
}
