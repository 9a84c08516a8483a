// Package apidoc generates the OpenAPI description and the reference page of the admin API from its .proto files. Both
// describe the Connect protocol with JSON bodies. `make reference` runs it; it is not part of the pontoon binary.
//
// The output depends only on the .proto files, and is the same on every run.
package apidoc

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// API is a set of services, with all the messages and enums that they use. Each list is sorted by name.
type API struct {
	services []protoreflect.ServiceDescriptor
	messages []protoreflect.MessageDescriptor
	enums    []protoreflect.EnumDescriptor
	// permission returns a sentence that states the permission required for a URL path.
	permission func(path string) string
}

// errorDetail is the message that clients read from errors. No request or response refers to it.
const errorDetail = "pontoon.admin.v1.ObjectProblems"

// Load compiles the .proto files under root that match pattern.
func Load(ctx context.Context, root, pattern string, permission func(path string) string) (*API, error) {
	names, err := fs.Glob(os.DirFS(root), pattern)
	if err != nil {
		return nil, fmt.Errorf("find %s: %w", pattern, err)
	}
	compiler := protocompile.Compiler{
		Resolver:       protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{root}}),
		SourceInfoMode: protocompile.SourceInfoStandard,
	}
	files, err := compiler.Compile(ctx, names...)
	if err != nil {
		return nil, fmt.Errorf("compile %s: %w", pattern, err)
	}
	api := &API{permission: permission}
	used := usedTypes{map[protoreflect.FullName]protoreflect.MessageDescriptor{}, map[protoreflect.FullName]protoreflect.EnumDescriptor{}}
	for _, file := range files {
		api.services = append(api.services, items(file.Services())...)
	}
	for _, service := range api.services {
		for _, method := range items(service.Methods()) {
			if comment(method) == "" {
				return nil, fmt.Errorf("%s has no comment, which the reference needs", method.FullName())
			}
			used.add(method.Input())
			used.add(method.Output())
		}
	}
	detail, err := files.AsResolver().FindMessageByName(errorDetail)
	if err != nil {
		return nil, fmt.Errorf("find %s: %w", errorDetail, err)
	}
	used.add(detail.Descriptor())
	sortByName(api.services)
	api.messages, api.enums = sortByName(slices.Collect(maps.Values(used.messages))), sortByName(slices.Collect(maps.Values(used.enums)))
	for _, message := range api.messages {
		if message.ParentFile().Package() == "google.protobuf" {
			return nil, fmt.Errorf("%s has a JSON form of its own: add it to wellKnownTypes", message.FullName())
		}
	}
	return api, nil
}

type usedTypes struct {
	messages map[protoreflect.FullName]protoreflect.MessageDescriptor
	enums    map[protoreflect.FullName]protoreflect.EnumDescriptor
}

// add adds a message and the types of its fields, recursively.
func (u usedTypes) add(message protoreflect.MessageDescriptor) {
	if _, wellKnown := wellKnownTypes[message.FullName()]; wellKnown || u.messages[message.FullName()] != nil {
		return
	}
	u.messages[message.FullName()] = message
	for _, field := range items(message.Fields()) {
		switch value := valueOf(field); {
		case value.Message() != nil:
			u.add(value.Message())
		case value.Enum() != nil:
			u.enums[value.Enum().FullName()] = value.Enum()
		}
	}
}

// jsonType is the JSON form of a protobuf type, as OpenAPI's type and format, and as a label for readers.
type jsonType struct{ typ, format, label string }

// The JSON forms are specified at https://protobuf.dev/programming-guides/json/.
var (
	wellKnownTypes = map[protoreflect.FullName]jsonType{
		"google.protobuf.Timestamp": {"string", "date-time", "timestamp"},
		"google.protobuf.Duration":  {"string", "google-duration", "duration"},
	}
	scalarTypes = map[protoreflect.Kind]jsonType{
		protoreflect.BoolKind:     {"boolean", "", "boolean"},
		protoreflect.StringKind:   {"string", "", "string"},
		protoreflect.BytesKind:    {"string", "byte", "bytes"},
		protoreflect.FloatKind:    {"number", "float", "number"},
		protoreflect.DoubleKind:   {"number", "double", "number"},
		protoreflect.Int32Kind:    {"integer", "int32", "int32"},
		protoreflect.Sint32Kind:   {"integer", "int32", "int32"},
		protoreflect.Sfixed32Kind: {"integer", "int32", "int32"},
		protoreflect.Uint32Kind:   {"integer", "int64", "uint32"},
		protoreflect.Fixed32Kind:  {"integer", "int64", "uint32"},
		protoreflect.Int64Kind:    {"string", "int64", "int64"},
		protoreflect.Sint64Kind:   {"string", "int64", "int64"},
		protoreflect.Sfixed64Kind: {"string", "int64", "int64"},
		protoreflect.Uint64Kind:   {"string", "uint64", "uint64"},
		protoreflect.Fixed64Kind:  {"string", "uint64", "uint64"},
	}
)

// valueOf returns the descriptor of a map's values, or else the field itself.
func valueOf(field protoreflect.FieldDescriptor) protoreflect.FieldDescriptor {
	if field.IsMap() {
		return field.MapValue()
	}
	return field
}

// typeOf returns the type of a field's values: either a message or enum of the API, or a JSON type.
func typeOf(field protoreflect.FieldDescriptor) (protoreflect.Descriptor, jsonType) {
	value := valueOf(field)
	if value.Enum() != nil {
		return value.Enum(), jsonType{}
	}
	if value.Message() == nil {
		return nil, scalarTypes[value.Kind()]
	}
	if wellKnown, ok := wellKnownTypes[value.Message().FullName()]; ok {
		return nil, wellKnown
	}
	return value.Message(), jsonType{}
}

func pathOf(method protoreflect.MethodDescriptor) string {
	return "/" + string(method.Parent().FullName()) + "/" + string(method.Name())
}

// describeMethod returns a method's comment, followed by its permission and its properties.
func (a *API) describeMethod(method protoreflect.MethodDescriptor) string {
	parts := []string{comment(method), a.permission(pathOf(method))}
	options, ok := method.Options().(*descriptorpb.MethodOptions)
	if ok && options.GetIdempotencyLevel() == descriptorpb.MethodOptions_NO_SIDE_EFFECTS {
		parts = append(parts, "Read-only.")
	}
	if method.IsStreamingServer() {
		parts = append(parts, "The response is a stream, which needs a Connect or gRPC client.")
	}
	return strings.TrimSpace(strings.Join(parts, " "))
}

// describeField returns a field's comment, and names the group of alternatives that it belongs to.
func describeField(field protoreflect.FieldDescriptor) string {
	if oneof := field.ContainingOneof(); oneof != nil && !oneof.IsSynthetic() {
		return strings.TrimSpace(fmt.Sprintf("One of the alternatives for %s. %s", oneof.Name(), comment(field)))
	}
	return comment(field)
}

// comment returns the comment above or next to a declaration, as one line.
func comment(d protoreflect.Descriptor) string {
	location := d.ParentFile().SourceLocations().ByDescriptor(d)
	return strings.Join(strings.Fields(location.LeadingComments+" "+location.TrailingComments), " ")
}

// items converts one of protoreflect's lists to a slice.
func items[T protoreflect.Descriptor](list interface {
	Len() int
	Get(i int) T
},
) []T {
	all := make([]T, list.Len())
	for i := range all {
		all[i] = list.Get(i)
	}
	return all
}

func sortByName[T protoreflect.Descriptor](all []T) []T {
	slices.SortFunc(all, func(a, b T) int { return cmp.Compare(a.FullName(), b.FullName()) })
	return all
}
