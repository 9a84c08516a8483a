package main

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// formatted returns a string attribute with its own syntax.
func formatted(name string, format func() string, parse func(string) error, doc string) attribute {
	return attribute{
		name: name, doc: doc, typ: tftypes.String,
		get: func() tftypes.Value { return textValue(format()) },
		set: func(v tftypes.Value) error { return parse(textOf(v)) },
	}
}

func unexpected(got, expected string) error {
	return fmt.Errorf("got %.80q, expected %s", got, expected)
}

func text(name string, field *string, doc string) attribute {
	return formatted(name, func() string { return *field }, func(s string) error { *field = s; return nil }, doc)
}

// publicFile returns an attribute for the content of a PEM file without secrets.
func publicFile(name string, field *string, doc string) attribute {
	return formatted(name, func() string { return cleanFile(*field) }, func(s string) (err error) {
		*field, err = parsePublicFile(s)
		return err
	}, doc)
}

func parsePublicFile(s string) (string, error) {
	if strings.Contains(s, "PRIVATE KEY-----") {
		return "", errors.New("contains a private key, but this attribute is not secret: use only the public key or the certificates")
	}
	if !strings.Contains(s, "-----BEGIN ") {
		return "", errors.New("expected the content of a PEM file: use the function file()")
	}
	return cleanFile(s), nil
}

// cleanFile removes what editors add. It would otherwise change a signer's identity, and all images would be verified again.
func cleanFile(s string) string {
	s = strings.TrimSpace(strings.NewReplacer("\ufeff", "", "\r\n", "\n").Replace(s))
	if s == "" {
		return ""
	}
	return s + "\n"
}

// choice returns an attribute that is one of the words. The position of a word is its value in the field.
func choice[T ~int32](name string, field *T, words []string, doc string) attribute {
	return formatted(name, func() string {
		if int(*field) >= len(words) { // added by a later release
			return strconv.Itoa(int(*field))
		}
		return words[*field]
	}, func(s string) error {
		i := slices.Index(words, strings.ToLower(s))
		*field = T(i)
		if i < 0 {
			return unexpected(s, "one of "+strings.TrimPrefix(strings.Join(words, ", "), ", "))
		}
		return nil
	}, doc)
}

// either returns an attribute that is the word off or the word on.
func either(name string, field *bool, off, on, doc string) attribute {
	return formatted(name, func() string { return map[bool]string{false: off, true: on}[*field] }, func(s string) error {
		*field = strings.EqualFold(s, on)
		if !*field && !strings.EqualFold(s, off) {
			return unexpected(s, off+" or "+on)
		}
		return nil
	}, doc).or(off)
}

func texts(name string, field *[]string, doc string) attribute {
	return attribute{
		name: name, doc: doc, typ: textSet,
		get: func() tftypes.Value { return textSetValue(*field) },
		set: func(v tftypes.Value) error {
			*field = textsOf(v)
			if slices.Contains(*field, "") {
				return errors.New("has an element that is empty or null")
			}
			return nil
		},
	}
}

func boolean(name string, field *bool, doc string) attribute {
	return attribute{
		name: name, doc: doc, typ: tftypes.Bool,
		get: func() tftypes.Value { return tftypes.NewValue(tftypes.Bool, *field) },
		set: func(v tftypes.Value) error { return v.As(field) },
	}
}

// number returns an attribute for a number that is not negative.
func number[T int32 | int64 | float64](name string, field *T, doc string) attribute {
	return attribute{
		name: name, doc: doc, typ: tftypes.Number,
		get: func() tftypes.Value { return tftypes.NewValue(tftypes.Number, big.NewFloat(float64(*field))) },
		set: func(v tftypes.Value) error {
			var exact big.Float
			if err := v.As(&exact); err != nil {
				return err
			}
			n, _ := exact.Float64()
			*field = T(n)
			if n < 0 || math.IsInf(n, 0) || float64(*field) != n {
				return fmt.Errorf("%g is negative, too large or not a whole number", n)
			}
			return nil
		},
	}
}

// quantity returns an attribute for a number with a unit.
func quantity(name string, field *int64, format func(int64) string, parse func(string) (int64, bool), expected, doc string) attribute {
	return formatted(name, func() string { return format(*field) }, func(s string) error {
		n, ok := parse(s)
		*field = n
		if !ok || n < 0 {
			return unexpected(s, expected)
		}
		return nil
	}, doc)
}

func size(name string, field *int64, doc string) attribute {
	return quantity(name, field, formatSize, units.ParseBytes, "a size such as 500GiB or 1.5TB", doc)
}

func bandwidth(field *int64, doc string) attribute {
	a := quantity("bandwidth", field, formatSize, func(s string) (int64, bool) {
		n, _, ok := units.ParseRate(s)
		return n, ok
	}, "a rate such as 50MiB/s or 100Mbit/s", doc)
	a.warn = func(s string) string {
		_, warning, _ := units.ParseRate(s)
		return warning
	}
	return a
}

// age returns an attribute for nanoseconds that decide how long data is kept.
func age(name string, field *int64, doc string) attribute {
	a := quantity(name, field, formatDuration, units.ParseDuration, "a duration such as 90s, 12h or 7d", doc)
	a.warn = units.MinutesWarning
	return a
}

func duration(name string, field **durationpb.Duration, doc string) attribute {
	return formatted(name, func() string { return formatDuration(int64((*field).AsDuration())) }, func(s string) error {
		var n int64
		err := age(name, &n, "").set(textValue(s))
		*field = durationpb.New(time.Duration(n))
		return err
	}, doc)
}

// formatSize formats bytes without rounding.
func formatSize(n int64) string {
	for i := 5; i > 0 && n != 0; i-- {
		if binary := int64(1) << (10 * i); n%binary == 0 {
			return fmt.Sprintf("%d%ciB", n/binary, " KMGTP"[i])
		}
		if decimal := int64(math.Pow10(3 * i)); n%decimal == 0 {
			return fmt.Sprintf("%d%cB", n/decimal, " KMGTP"[i])
		}
	}
	return strconv.FormatInt(n, 10)
}

// formatDuration formats nanoseconds without rounding.
func formatDuration(n int64) string {
	if n == 0 {
		return "0"
	}
	if parsed, _ := units.ParseDuration(units.Duration(n)); parsed == n {
		return units.Duration(n)
	}
	return time.Duration(n).String()
}

// object returns an attribute with nested attributes. It is null unless present is true. Setting it calls attach, after the
// nested fields are set.
func object(name string, present bool, attach func() error, doc string, nested ...attribute) attribute {
	t := tftypes.Object{AttributeTypes: map[string]tftypes.Type{}}
	for _, a := range nested {
		t.AttributeTypes[a.name] = a.typ
	}
	return attribute{
		name: name, doc: doc, typ: t, nested: nested,
		get: func() tftypes.Value {
			if !present {
				return tftypes.NewValue(t, nil)
			}
			return getAll(nested).as(t)
		},
		set: func(v tftypes.Value) error {
			if err := setAll(nested, valuesOf(v)); err != nil {
				return err
			}
			return attach()
		},
	}
}

// orNew returns p, or a new value if p is nil.
func orNew[T any](p *T) *T {
	if p == nil {
		return new(T)
	}
	return p
}
