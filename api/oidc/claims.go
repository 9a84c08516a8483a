package oidc

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4/json"
)

var errUnreadable = errors.New("has claims that cannot be read, or one twice")

// claims has the form of auth.IDToken.Claims.
type claims map[string][]string

// single returns a claim's value, or "" unless it has exactly one.
func (c claims) single(name string) string {
	if len(c[name]) != 1 {
		return ""
	}
	return c[name][0]
}

// flatten converts a JSON payload to claims. It rejects names that could collide, and keeps numbers as they are written.
func flatten(payload []byte) (claims, error) {
	var top map[string]any
	dec := json.NewDecoder(bytes.NewReader(payload))
	dec.SetNumberType(json.UnmarshalJSONNumber)
	if dec.Decode(&top) != nil {
		return nil, errUnreadable
	}
	c := claims{}
	for name, value := range top {
		for i, r := range name {
			if r != '/' {
				continue
			}
			if _, object := top[name[:i]].(map[string]any); object {
				return nil, fmt.Errorf("has a claim %.80q that could pass for a member of its claim %.80q", name, name[:i])
			}
		}
		c.add(name, value)
	}
	return c, nil
}

// add adds a value, escaping member names as in RFC 6901. It skips objects inside lists, because their members would be
// mixed.
func (c claims) add(name string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for member, v := range value {
			c.add(name+"/"+strings.ReplaceAll(strings.ReplaceAll(member, "~", "~0"), "/", "~1"), v)
		}
	case []any:
		for _, v := range value {
			if _, object := v.(map[string]any); !object {
				c.add(name, v)
			}
		}
	case string, bool, json.Number:
		c[name] = append(c[name], fmt.Sprint(value))
	}
}

// describe formats the token's values of the wanted claims for an error message.
func (c claims) describe(wanted map[string][]string) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if c[name] == nil {
			parts = append(parts, "no claim "+name)
		} else {
			parts = append(parts, fmt.Sprintf("%s %.200q", name, strings.Join(c[name], ", ")))
		}
	}
	return strings.Join(parts, " and ")
}
