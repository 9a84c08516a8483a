package main

import (
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// The server never returns a secret. The state has one of these placeholders for a secret that Terraform did not set.
const (
	// imported is a secret that existed before the import. It is kept unless the configuration has a different one.
	imported = "(imported: the secret is not known)"
	// changed is a secret that was set or removed by hand. The next apply replaces it.
	changed = "(changed outside of Terraform)"
)

// placeholder returns the value of a secret attribute for imported, changed, or "" if there is no secret.
func (a attribute) placeholder(s string) tftypes.Value {
	switch {
	case a.typ.Is(tftypes.String):
		return textValue(s)
	case s == "":
		return values{}.as(a.typ)
	}
	return values{s: textValue("")}.as(a.typ)
}

// is reports whether v is the given placeholder of a secret.
func (a attribute) is(v tftypes.Value, placeholder string) bool {
	return a.secret != nil && !v.IsNull() && v.Equal(a.placeholder(placeholder))
}

func secret(name string, field **adminv1.ObjectSecret, doc string) attribute {
	return typedSecret(name, field, tftypes.String, func(v tftypes.Value) (string, error) { return textOf(v), nil }, doc)
}

// typedSecret returns an attribute for a secret that format converts to text. A placeholder keeps the stored secret.
func typedSecret(
	name string, field **adminv1.ObjectSecret, t tftypes.Type, format func(tftypes.Value) (string, error), doc string,
) attribute {
	a := attribute{name: name, doc: doc, typ: t, secret: field}
	a.get = func() tftypes.Value {
		if *field == nil {
			return a.placeholder("")
		}
		return a.placeholder(imported)
	}
	a.set = func(v tftypes.Value) error {
		if a.is(v, imported) || a.is(v, changed) {
			return nil
		}
		s, err := format(v)
		*field = &adminv1.ObjectSecret{Value: &s}
		return err
	}
	return a
}

// secretLine returns an attribute for a password or token. It drops the byte order mark and line ending that file() keeps.
func secretLine(name string, field **adminv1.ObjectSecret, doc string) attribute {
	return typedSecret(name, field, tftypes.String, func(v tftypes.Value) (string, error) { return cleanLine(textOf(v)), nil }, doc)
}

func cleanLine(s string) string { return strings.TrimRight(strings.TrimPrefix(s, "\ufeff"), "\r\n") }

func headers(field **adminv1.ObjectSecret, doc string) attribute {
	return typedSecret("headers", field, tftypes.Map{ElementType: tftypes.String}, func(v tftypes.Value) (string, error) {
		all, lines := valuesOf(v), []string{}
		for _, name := range slices.Sorted(maps.Keys(all)) {
			line := name + ": " + cleanLine(textOf(all[name]))
			if strings.ContainsAny(line, "\r\n") || strings.Contains(name, ":") {
				return "", errors.New("a header has a line break, or a colon in its name")
			}
			lines = append(lines, line)
		}
		return strings.Join(lines, "\n"), nil
	}, doc)
}

// robotSecret returns the attribute for a robot's secret. The provider generates the secret, so that a repeated call sends
// the same one.
func robotSecret(robot *adminv1.RobotSpec, doc string) attribute {
	a := typedSecret("secret", &robot.Secret, tftypes.String, func(v tftypes.Value) (string, error) {
		s := cleanLine(textOf(v))
		if kind, _, ok := policy.ParseSecret(s); s != "" && (!ok || kind != policy.KindRobot) {
			return "", errors.New("is not a robot secret: omit the attribute to generate one, or run `pontoon robot generate-secret`")
		}
		return s, nil
	}, doc)
	a.generate = func() string {
		if len(robot.GetTrust()) > 0 {
			return ""
		}
		var random [32]byte
		_, _ = rand.Read(random[:]) // never fails
		s, _ := policy.NewSecret(policy.KindRobot, random)
		return s
	}
	return a
}
