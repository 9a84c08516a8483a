// Package option lists the options of webhooks, as webhook.proto describes them. It is for Pontoon's own nodes and clients, which
// derive their validation, flags, file keys, form fields and Terraform attributes from the list.
//
// Options are matched by field name. The functions panic if a message lacks an option's field, or has it with an unsupported
// type. That depends only on the .proto files, and the package's tests detect it.
package option

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Option is the description of an option, bound to a field of a message.
type Option struct {
	// Name is the name of the field, file key, form field and Terraform attribute. Flag is the name of the flag.
	Name, Flag  string
	Description *adminv1.OptionDescription

	// Exactly one of these points to the field.
	Bool     *bool
	Text     *string
	List     *[]string
	Duration **durationpb.Duration
}

func webhookFields() protoreflect.FieldDescriptors {
	return new(adminv1.WebhookOptions).ProtoReflect().Descriptor().Fields()
}

// WebhookNames returns the names of the options of a webhook.
func WebhookNames() (names []string) {
	fields := webhookFields()
	for i := range fields.Len() {
		names = append(names, fields.Get(i).TextName())
	}
	return names
}

// Webhook returns the options of a webhook, bound to the fields of m, or to those of an empty message if m is nil.
func Webhook[M adminv1.WebhookOptions | adminv1.WebhookSpec](m *M) (all []Option) {
	fields, message := webhookFields(), reflect.ValueOf(cmp.Or(m, new(M))).Elem()
	for i := range fields.Len() {
		all = append(all, bind(fields.Get(i), message))
	}
	return all
}

func bind(f protoreflect.FieldDescriptor, message reflect.Value) Option {
	o := Option{Name: f.TextName(), Description: proto.GetExtension(f.Options(), adminv1.E_Describe).(*adminv1.OptionDescription)}
	o.Flag = cmp.Or(o.Description.GetFlag(), strings.ReplaceAll(o.Name, "_", "-"))
	switch field := message.FieldByName(capitalize(f.JSONName())).Addr().Interface().(type) {
	case *bool:
		o.Bool = field
	case *string:
		o.Text = field
	case *[]string:
		o.List = field
	case **durationpb.Duration:
		o.Duration = field
	default:
		panic(fmt.Sprintf("option %s: expected a bool, a string, a repeated string or a Duration", o.Name))
	}
	return o
}

// Usage returns the help text of the flag, with the limits and the default.
func (o Option) Usage() string {
	d := o.Description
	usage := d.GetHelp()
	if d.GetMax() != nil {
		usage += fmt.Sprintf(", from %s to %s", formatDuration(d.GetMin()), formatDuration(d.GetMax()))
	}
	if d.GetDefault() != nil {
		usage += fmt.Sprintf(" (default %s)", formatDuration(d.GetDefault()))
	}
	return usage
}

// valueName matches the name of a flag's value in a help text.
var valueName = regexp.MustCompile("`[A-Z]+`")

// Doc returns Usage as a sentence.
func (o Option) Doc() string {
	text := valueName.ReplaceAllStringFunc(o.Usage(), func(name string) string { return strings.ToLower(strings.Trim(name, "`")) })
	return capitalize(text) + "."
}

func capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

func formatDuration(d *durationpb.Duration) string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.AsDuration().String())
}

// Copy replaces the named fields of to with those of from, which may be a nil pointer. It converts between a Duration and its stored
// form, an int64 of nanoseconds. Lists and Durations are shared, not cloned.
func Copy(to, from proto.Message, names ...string) {
	target, source := to.ProtoReflect(), from.ProtoReflect()
	for _, name := range names {
		out, in := target.Descriptor().Fields().ByTextName(name), source.Descriptor().Fields().ByTextName(name)
		switch value := source.Get(in); {
		case !source.Has(in):
			target.Clear(out)
		case in.Kind() == out.Kind():
			target.Set(out, value)
		case in.Kind() == protoreflect.Int64Kind:
			d := durationpb.New(time.Duration(value.Int()))
			target.Set(out, protoreflect.ValueOfMessage(d.ProtoReflect()))
		default:
			d := value.Message().Interface().(*durationpb.Duration)
			target.Set(out, protoreflect.ValueOfInt64(int64(d.AsDuration())))
		}
	}
}
