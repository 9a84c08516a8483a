package meta

import (
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/meta/field"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Error is the rejection of a command or a read. It is the same on every node (META-2) and keeps its fields across a
// connection. Inspect it with KindOf, field.Of or errors.As, never by its text.
type Error struct {
	Kind    metav1.Kind
	Noun    metav1.Noun
	Message string
	// Names holds up to ten digests that are missing, or that use the object in question. For a denial by access rules it
	// has two elements, either of which may be empty: the protection or the closest rule, and the tag.
	Names []string
	// Current is the digest that the tag has now. It is set only for KIND_PRECONDITION.
	Current string
	// wanted is the work that a KIND_PENDING error waits for. It is not sent over the network; see View.Unasked.
	wanted []*metav1.Wanted
	// detail is nil if the error names no field or object.
	detail *field.Error
}

func (e *Error) Error() string { return e.Message }

// Unwrap returns the error's details as a *field.Error, or nil if it has none.
func (e *Error) Unwrap() error {
	if e == nil || e.detail == nil {
		return nil
	}
	return e.detail
}

// Refuse returns an *Error with a formatted message. It keeps the details of an argument for %w (see package field), but does not
// wrap that argument.
func Refuse(kind metav1.Kind, noun metav1.Noun, format string, args ...any) *Error {
	cause := fmt.Errorf(format, args...)
	e := &Error{Kind: kind, Noun: noun, Message: cause.Error()}
	if _, ok := errors.AsType[*field.Error](cause); ok {
		e.detail = field.Of(cause)
		e.detail.Err = errors.New(e.Message)
	}
	return e
}

// See sets the fields with which the caller can resolve the error, and returns e. Unlike those of field.See(e), they are part of Proto.
func (e *Error) See(related ...string) *Error {
	e.detail = field.Of(e)
	e.detail.Err, e.detail.Related = errors.New(e.Message), related
	return e
}

// inObject sets the name of the object that the error is about, and returns e. Unlike that of field.InObject, it is part of Proto.
func (e *Error) inObject(name string) *Error {
	e.detail = field.Of(field.InObject(name, e))
	e.detail.Err = errors.New(e.Message)
	return e
}

// KindOf returns the kind of the *Error in err's chain, or KIND_UNSPECIFIED if there is none.
func KindOf(err error) metav1.Kind {
	var e *Error
	if errors.As(err, &e) {
		return e.Kind
	}
	return metav1.Kind_KIND_UNSPECIFIED
}

// NounOf returns the type of object that the *Error in err's chain is about, or NOUN_UNSPECIFIED if there is none.
func NounOf(err error) metav1.Noun {
	var e *Error
	if errors.As(err, &e) {
		return e.Noun
	}
	return metav1.Noun_NOUN_UNSPECIFIED
}

// RuleOf reports whether err is a denial by access rules, and returns the name of the protection or of the closest rule.
func RuleOf(err error) (rule string, ok bool) {
	var e *Error
	if errors.As(err, &e) && len(e.Names) == 2 && (e.Kind == metav1.Kind_KIND_IMMUTABLE || e.Noun == metav1.Noun_NOUN_POLICY) {
		return e.Names[0], true
	}
	return "", false
}

// Proto converts the error to the form that is used in a Result and on the network.
func (e *Error) Proto() *metav1.Refusal {
	r := &metav1.Refusal{Kind: e.Kind, Noun: e.Noun, Message: e.Message, Names: e.Names, Current: e.Current}
	if e.detail != nil {
		d := field.Of(e)
		r.Detail = &metav1.RefusalDetail{Field: d.Field, Problem: d.Problem, Object: d.Object, RelatedFields: d.Related}
	}
	return r
}

// FromRefusal converts a result's rejection to an *Error. It returns nil if r is nil.
func FromRefusal(r *metav1.Refusal) error {
	if r == nil {
		return nil
	}
	e := &Error{Kind: r.GetKind(), Noun: r.GetNoun(), Message: r.GetMessage(), Names: r.GetNames(), Current: r.GetCurrent()}
	if d := r.GetDetail(); d != nil {
		e.detail = &field.Error{
			Err: errors.New(e.Message), Field: d.GetField(), Problem: d.GetProblem(), Object: d.GetObject(), Related: d.GetRelatedFields(),
		}
	}
	return e
}

func unknown(noun metav1.Noun, format string, args ...any) *Error {
	return Refuse(metav1.Kind_KIND_UNKNOWN, noun, format, args...)
}

func invalid(noun metav1.Noun, format string, args ...any) *Error {
	return Refuse(metav1.Kind_KIND_INVALID, noun, format, args...)
}

func invalidField(noun metav1.Noun, name, format string, args ...any) *Error {
	return invalid(noun, "%w", field.Errorf(name, format, args...))
}

func conflict(noun metav1.Noun, format string, args ...any) *Error {
	return Refuse(metav1.Kind_KIND_CONFLICT, noun, format, args...)
}

func tooLarge(noun metav1.Noun, format string, args ...any) *Error {
	return Refuse(metav1.Kind_KIND_TOO_LARGE, noun, format, args...)
}
