package main

import (
	"errors"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// attribute binds an attribute of a resource to fields of an object, as package flag binds a flag to a variable.
type attribute struct {
	name, doc string
	typ       tftypes.Type
	// get returns the canonical spelling of the fields.
	get func() tftypes.Value
	// set parses a known value into the fields. Except for a secret, it is not called for an empty value.
	set func(tftypes.Value) error
	// warn, if not nil, returns a warning about a text that is probably a mistake.
	warn func(string) string
	// nested has the attributes of an object.
	nested []attribute

	isRequired bool
	// isRequiredUnlessImported is true for a secret that every object has. A generated configuration cannot contain it.
	isRequiredUnlessImported bool
	// identifies is true if the attribute is a part of the object's name.
	identifies bool
	// renames is true for the name of a rule, which can change in place.
	renames bool
	// replaces, if not nil, reports whether a change needs a new object.
	replaces func(before, after tftypes.Value) bool
	// fallback is used in place of an empty value, unless it is null.
	fallback tftypes.Value
	// derived is true if the default depends on other attributes.
	derived bool

	// secret is the field of a secret, and nil for other attributes.
	secret **adminv1.ObjectSecret
	// generate, if not nil, returns the secret to use if the configuration has none.
	generate func() string
}

func (a attribute) required() attribute {
	a.isRequired = true
	return a
}

// identity makes the attribute a part of the object's name.
func (a attribute) identity() attribute {
	a.identifies, a.replaces = true, func(before, after tftypes.Value) bool { return !before.Equal(after) }
	return a.required()
}

// or sets the default of a text, or of a set with one element.
func (a attribute) or(fallback string) attribute {
	a.fallback = textValue(fallback)
	if a.typ.Is(textSet) {
		a.fallback = textSetValue([]string{fallback})
	}
	a.doc += fmt.Sprintf(" Defaults to `%s`.", fallback)
	return a
}

var errEmpty = errors.New("must not be empty")

// attributeError is an invalid value.
type attributeError struct {
	name string
	err  error
}

func (e *attributeError) Error() string { return e.name + ": " + e.err.Error() }

// setAll parses the values into the attributes' fields. It skips unknown values.
func setAll(attributes []attribute, from values) error {
	for _, a := range attributes {
		v := from[a.name]
		if isEmpty(v) && a.isRequired {
			return &attributeError{a.name, errEmpty}
		}
		if isEmpty(v) && a.secret == nil {
			v = a.fallback
		}
		if v.IsNull() || !v.IsFullyKnown() {
			continue
		}
		if err := a.set(v); err != nil {
			return &attributeError{a.name, err}
		}
	}
	return nil
}

func getAll(attributes []attribute) values {
	all := values{}
	for _, a := range attributes {
		all[a.name] = a.get()
	}
	return all
}

// warningsOf returns the warnings about a value and about the values nested in it.
func (a attribute) warningsOf(v tftypes.Value) (all []string) {
	if a.warn != nil && a.warn(textOf(v)) != "" {
		all = append(all, a.warn(textOf(v)))
	}
	for _, n := range a.nested {
		if !v.IsNull() {
			all = append(all, n.warningsOf(valuesOf(v)[n.name])...)
		}
	}
	return all
}

// schemaOf returns the schema of attributes. The optional attributes of a resource are also computed, because Terraform
// otherwise requires the plan of an omitted attribute to be null, and so reports null and an empty value as different.
func schemaOf(attributes []attribute, computed bool) map[string]schema.Attribute {
	all := map[string]schema.Attribute{}
	for _, a := range attributes {
		req, opt, comp, sens := a.isRequired, !a.isRequired, computed && !a.isRequired, a.secret != nil
		switch t := frameworkType(a.typ).(type) {
		case types.ObjectType:
			all[a.name] = schema.SingleNestedAttribute{
				Attributes:          schemaOf(a.nested, false),
				Required:            req,
				Optional:            opt,
				Computed:            comp,
				MarkdownDescription: a.doc,
			}
		case types.SetType:
			all[a.name] = schema.SetAttribute{
				ElementType:         t.ElemType,
				Required:            req,
				Optional:            opt,
				Computed:            comp,
				MarkdownDescription: a.doc,
			}
		case types.MapType:
			all[a.name] = schema.MapAttribute{
				ElementType:         t.ElemType,
				Required:            req,
				Optional:            opt,
				Computed:            comp,
				Sensitive:           sens,
				MarkdownDescription: a.doc,
			}
		default:
			switch t {
			case types.BoolType:
				all[a.name] = schema.BoolAttribute{Required: req, Optional: opt, Computed: comp, MarkdownDescription: a.doc}
			case types.NumberType:
				all[a.name] = schema.NumberAttribute{Required: req, Optional: opt, Computed: comp, MarkdownDescription: a.doc}
			default:
				all[a.name] = schema.StringAttribute{
					Required:            req,
					Optional:            opt,
					Computed:            comp,
					Sensitive:           sens,
					MarkdownDescription: a.doc,
				}
			}
		}
	}
	return all
}

func frameworkType(t tftypes.Type) attr.Type {
	switch t := t.(type) {
	case tftypes.Set:
		return types.SetType{ElemType: frameworkType(t.ElementType)}
	case tftypes.Map:
		return types.MapType{ElemType: frameworkType(t.ElementType)}
	case tftypes.Object:
		object := types.ObjectType{AttrTypes: map[string]attr.Type{}}
		for name, one := range t.AttributeTypes {
			object.AttrTypes[name] = frameworkType(one)
		}
		return object
	}
	switch {
	case t.Is(tftypes.Bool):
		return types.BoolType
	case t.Is(tftypes.Number):
		return types.NumberType
	}
	return types.StringType
}
