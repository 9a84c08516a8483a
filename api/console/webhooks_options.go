package console

import (
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/proto/option"
)

// optionFields returns a form field for each option. Durations are in seconds.
func optionFields(options []option.Option) (fields formFields) {
	for _, o := range options {
		f := formField{Name: o.Name, Key: "hooks.option." + o.Name}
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
