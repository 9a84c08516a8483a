// Package selector parses and evaluates host selectors, such as `zone=a|b,gpu,name!=build-*`. The syntax extends the
// equality-based label selectors of Kubernetes with wildcards and alternatives.
package selector

import (
	"fmt"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

const maxBytes = 4096

// Selector is a list of conditions that a host must all meet. The zero value selects every host.
type Selector []condition

type condition struct {
	key string
	// patterns is nil if the condition only requires the key.
	patterns []string
	negated  bool
}

// Parse parses a comma-separated list of KEY=VALUE, KEY!=VALUE, KEY and !KEY. In a value, * matches any characters, and |
// separates alternatives.
func Parse(text string) (s Selector, err error) {
	if len(text) > maxBytes {
		return nil, fmt.Errorf("got %d bytes, expected at most %d", len(text), maxBytes)
	}
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		var c condition
		key, value, hasValue := strings.Cut(strings.TrimSpace(part), "=")
		if hasValue {
			key, c.negated = strings.CutSuffix(key, "!")
			for pattern := range strings.SplitSeq(strings.TrimPrefix(value, "="), "|") {
				c.patterns = append(c.patterns, strings.TrimSpace(pattern))
			}
		} else {
			key, c.negated = strings.CutPrefix(key, "!")
		}
		c.key = strings.TrimSpace(key)
		if c.key == "" || strings.ContainsAny(c.key, " \t!*|()<>") {
			return nil, fmt.Errorf("got %.80q, expected KEY=VALUE, KEY!=VALUE, KEY or !KEY, as in name=gpu-*,zone=a|b", part)
		}
		s = append(s, c)
	}
	return s, nil
}

// Matches reports whether a host meets all conditions. lookup returns the host's value for a key.
func (s Selector) Matches(lookup func(key string) (value string, ok bool)) bool {
	for _, c := range s {
		value, ok := lookup(c.key)
		if met := ok && (c.patterns == nil || policy.MatchesTag(c.patterns, value)); met == c.negated {
			return false
		}
	}
	return true
}
