package objectfile

import (
	"fmt"
	"strings"

	"github.com/pontoon-registry/pontoon/proto/option"
)

// options sets each option from its key.
func (e *entry) options(options []option.Option) {
	for _, o := range options {
		switch {
		case o.Bool != nil:
			*o.Bool = e.flag(o.Name)
		case o.Text != nil:
			*o.Text = e.word(o.Name)
		case o.List != nil:
			*o.List = e.list(o.Name)
		case o.Duration != nil:
			*o.Duration = e.duration(o.Name)
		}
	}
}

// options adds a key for each option that is set.
func (m mapping) options(options []option.Option) {
	for _, o := range options {
		switch {
		case o.Bool != nil:
			m.flag(o.Name, *o.Bool)
		case o.Text != nil:
			m.word(o.Name, *o.Text)
		case o.List != nil:
			m.list(o.Name, *o.List)
		case o.Duration != nil:
			m.duration(o.Name, *o.Duration, 0)
		}
	}
}

// optionProperties returns the lines of the JSON Schema for the options.
func optionProperties(options []option.Option) string {
	var lines []string
	for _, o := range options {
		valueType := `"type": "boolean"`
		switch {
		case o.Text != nil:
			valueType = `"$ref": "#/definitions/text"`
		case o.List != nil:
			valueType = `"$ref": "#/definitions/list"`
		case o.Duration != nil:
			valueType = `"$ref": "#/definitions/duration"`
		}
		lines = append(lines, fmt.Sprintf(`%q: {"description": %q, %s}`, o.Name, o.Doc(), valueType))
	}
	return strings.Join(lines, ",\n        ")
}
