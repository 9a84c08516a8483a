package compat

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Decoder decodes messages as an older release does: newer fields become unknown fields. They read as unset, and are encoded
// again to the same bytes as by that release. The values of maps are decoded with all their fields.
type Decoder struct {
	// Version is the release's command version. Zero decodes all fields.
	Version uint32
	// Hints also decodes the newer fields that Options omits.
	Hints bool
}

// Unmarshal is like proto.Unmarshal.
func (d Decoder) Unmarshal(data []byte, m proto.Message) error {
	if d.Version == 0 || d.Version > releases().latest || !d.hidesAny(data, m.ProtoReflect().Descriptor()) {
		return proto.Unmarshal(data, m)
	}
	proto.Reset(m)
	return d.merge(data, m.ProtoReflect())
}

func (d Decoder) hides(f protoreflect.FieldDescriptor) bool {
	if f == nil || releases().fieldAddedIn(f) <= d.Version {
		return false
	}
	return !d.Hints || !hints[f.FullName()]
}

// hidesAny reports whether an encoded message has a newer field, at any depth, before the first encoding error.
func (d Decoder) hidesAny(data []byte, message protoreflect.MessageDescriptor) bool {
	for len(data) > 0 {
		f, nested, size := nextField(data, message)
		if size < 0 {
			return false
		}
		if d.hides(f) || (nested != nil && d.hidesAny(nested, f.Message())) {
			return true
		}
		data = data[size:]
	}
	return false
}

// merge decodes one field at a time, so that unknown fields keep their order.
func (d Decoder) merge(data []byte, m protoreflect.Message) (err error) {
	for len(data) > 0 && err == nil {
		f, nested, size := nextField(data, m.Descriptor())
		switch {
		case size < 0:
			return protowire.ParseError(size)
		case d.hides(f):
			m.SetUnknown(append(m.GetUnknown(), data[:size]...))
		case nested == nil || !d.hidesAny(nested, f.Message()):
			err = proto.UnmarshalOptions{Merge: true}.Unmarshal(data[:size], m.Interface())
		case f.IsList():
			err = d.merge(nested, m.Mutable(f).List().AppendMutable().Message())
		default:
			err = d.merge(nested, m.Mutable(f).Message())
		}
		data = data[size:]
	}
	return err
}

// nextField parses the first field in data. f is nil for an unknown field, nested is the value of a field that is a message,
// and size is negative after an error.
func nextField(data []byte, message protoreflect.MessageDescriptor) (f protoreflect.FieldDescriptor, nested []byte, size int) {
	number, wireType, size := protowire.ConsumeField(data)
	f = message.Fields().ByNumber(number)
	if f != nil && f.Message() != nil && !f.IsMap() && wireType == protowire.BytesType {
		_, _, tag := protowire.ConsumeTag(data)
		nested, _ = protowire.ConsumeBytes(data[tag:])
	}
	return f, nested, size
}
