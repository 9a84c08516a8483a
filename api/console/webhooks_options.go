package console

import (
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// optionKey returns the key of an option's label.
func optionKey(o option.Option) string { return "hooks.option." + o.Name }

// addOptionLabels derives a label from the description of each option that has no English label.
func addOptionLabels(texts map[string]string) {
	for _, o := range option.Webhook(&adminv1.WebhookOptions{}) {
		if texts[optionKey(o)] != "" {
			continue
		}
		label := strings.TrimSuffix(o.Doc(), ".")
		switch {
		case o.List != nil:
			label += ", separated by commas"
		case o.Duration != nil:
			label += ", in seconds"
		}
		texts[optionKey(o)] = label
	}
}

// optionFields returns a form field for each option. Durations are in seconds.
func optionFields(options []option.Option) (fields formFields) {
	for _, o := range options {
		f := formField{Name: o.Name, Key: optionKey(o)}
		switch {
		case o.Bool != nil:
			f.Kind, f.Value = checkField, checked(*o.Bool)
		case o.Text != nil:
			f.Value = *o.Text
		case o.List != nil:
			f.Value = strings.Join(*o.List, ", ")
		case o.Duration != nil:
			f.Kind = numberField
			if d := *o.Duration; d != nil {
				f.Value = strconv.FormatFloat(d.AsDuration().Seconds(), 'f', -1, 64)
			}
		}
		fields = append(fields, f)
	}
	return fields
}

// parseOptionFields sets the options from the submitted optionFields.
func parseOptionFields(v *visit, options []option.Option) error {
	for _, o := range options {
		switch {
		case o.Bool != nil:
			*o.Bool = v.form(o.Name) != ""
		case o.Text != nil:
			*o.Text = v.form(o.Name)
		case o.List != nil:
			*o.List = v.formList(o.Name)
		case o.Duration != nil:
			seconds, err := formNumber(v, o.Name, o.Description.GetMax().AsDuration().Seconds())
			if err != nil {
				return err
			}
			if seconds > 0 {
				*o.Duration = durationpb.New(time.Duration(seconds * float64(time.Second)))
			}
		}
	}
	return nil
}
