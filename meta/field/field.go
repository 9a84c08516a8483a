// Package field attaches the names of fields and objects to errors, so that callers do not have to parse messages.
//
// A field is a field of an API message, or a key of the configuration. A message does not name command-line flags: each front end
// translates the fields of an error to its own flags, keys or form fields.
//
// # Guarantees
//
//   - The details survive wrapping with %w, including by meta.Refuse.
//
// # Non-guarantees
//
//   - Not every error about a field has details. The message must be understandable without them.
package field

import (
	"errors"
	"fmt"
)

// Error is an error with details, all of which are optional. Use Of to read them.
type Error struct {
	// Err provides the message.
	Err error
	// Field is the invalid field, such as "role" or "rule.schedule".
	Field string
	// Problem is the message without its leading field name or label.
	Problem string
	// Object is the name of the rejected object, for requests that have several.
	Object string
	// Related lists the fields with which the caller can resolve the error, such as "force".
	Related []string
	// Values lists the rejected values of Field. It is not sent over the network.
	Values []string
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Errorf returns an error about a field, with the message "NAME: PROBLEM".
func Errorf(name, format string, args ...any) error {
	return Prefixf(name, name+": ", format, args...)
}

// Sentencef is like Errorf, for a message of the form "NAME PROBLEM".
func Sentencef(name, format string, args ...any) error {
	return Prefixf(name, name+" ", format, args...)
}

// Prefixf is like Errorf, for a message that starts with prefix instead of the name. Either may be empty.
func Prefixf(name, prefix, format string, args ...any) error {
	problem := fmt.Errorf(format, args...)
	e := Of(problem)
	e.Err = fmt.Errorf("%s%w", prefix, problem)
	e.Field, e.Problem = name, problem.Error()
	return e
}

// See returns err, which must not be nil, with the fields that can resolve it.
func See(err error, related ...string) error {
	e := Of(err)
	e.Related = related
	return e
}

// InObject returns err, which must not be nil, with the name of the rejected object.
func InObject(name string, err error) error {
	e := Of(err)
	e.Object = fmt.Sprintf("%.512s", name) // an invalid name may have any length
	return e
}

// Of returns a new *Error that wraps err and has its details, if any. If a wrapper has added text to the message, Problem is empty,
// because it would lack that text.
func Of(err error) *Error {
	var e Error
	if found, ok := errors.AsType[*Error](err); ok {
		e = *found
		if err.Error() != found.Error() {
			e.Problem = ""
		}
	}
	e.Err = err
	return &e
}

// Split returns the field and the problem of err. If err has no Problem, it returns no field and the whole message.
func Split(err error) (name, problem string) {
	if e := Of(err); e.Problem != "" {
		return e.Field, e.Problem
	}
	return "", err.Error()
}
