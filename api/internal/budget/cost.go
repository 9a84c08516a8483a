package budget

import (
	"context"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta"
)

// The memory of a decoded document depends more on the number of its values than on its length. These are estimates in bytes.
const (
	// byteCost covers the decoder's buffers and the decoded strings.
	byteCost = 4
	// valueCost covers a key, a field, or an element of a growing slice.
	valueCost = 64
	// objectCost covers a struct or a small map.
	objectCost = 192
)

// JSONCost estimates the memory for decoding a JSON document, which need not be valid.
func JSONCost(document []byte) int64 {
	cost := byteCost * int64(len(document))
	inString := false
	for i := 0; i < len(document); i++ {
		switch c := document[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == '{':
			cost += objectCost
		case c == ',', c == ':', c == '[':
			cost += valueCost
		}
	}
	return cost
}

// ProtoCost estimates the memory for decoding a protobuf message, which need not be valid.
func ProtoCost(encoded []byte, message protoreflect.MessageDescriptor) int64 {
	return byteCost*int64(len(encoded)) + fieldsCost(encoded, message, protowire.DefaultRecursionLimit)
}

// fieldsCost stops where the decoder stops: at a malformed field, or at the depth limit.
func fieldsCost(encoded []byte, message protoreflect.MessageDescriptor, depth int) (cost int64) {
	for len(encoded) > 0 && depth > 0 {
		number, wireType, length := protowire.ConsumeField(encoded)
		if length < 0 {
			break
		}
		cost += valueCost
		field := message.Fields().ByNumber(number)
		if field != nil && field.Message() != nil && wireType == protowire.BytesType {
			_, _, tagLength := protowire.ConsumeTag(encoded)
			nested, _ := protowire.ConsumeBytes(encoded[tagLength:])
			cost += objectCost + fieldsCost(nested, field.Message(), depth-1)
		}
		encoded = encoded[length:]
	}
	return cost
}

// GrowForManifest adds the memory for parsing and storing a manifest to r, in the pool for the manifest's size.
func (b Budget) GrowForManifest(ctx context.Context, r *Reservation, body []byte) error {
	pool := b.Manifests
	if len(body) > meta.MaxInlineBody {
		pool = b.LargeManifests
	}
	if err := r.MoveTo(ctx, pool); err != nil {
		return err
	}
	return r.Grow(ctx, JSONCost(body))
}
