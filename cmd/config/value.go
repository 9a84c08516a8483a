package config

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// value parses YAML into a field of Config. Its errors state the actual and the expected value.
type value interface {
	set(n *yaml.Node) error
	// plain returns the value for YAML and JSON output.
	plain() any
}

// expected returns an error of the form "got X, expected Y".
func expected(n *yaml.Node, want string, args ...any) error {
	return fmt.Errorf("got %s, expected %s", kindOf(n), fmt.Sprintf(want, args...))
}

// text is a string value. The optional check returns "" for a valid string, and otherwise describes the expected value.
type text struct {
	at    *string
	check func(string) string
}

func (t text) set(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode {
		return expected(n, "text")
	}
	given := n.Value
	if t.check != nil {
		if want := t.check(given); want != "" {
			given = strings.ToLower(given) // keywords are case-insensitive, as in distribution
			if t.check(given) != "" {
				return expected(n, "%s", want)
			}
		}
	}
	*t.at = given
	return nil
}

func (t text) plain() any { return *t.at }

// trimmed removes the white space around a scalar, which secret files and YAML block scalars often have.
func trimmed(n *yaml.Node) *yaml.Node {
	if n.Kind != yaml.ScalarNode || strings.TrimSpace(n.Value) == n.Value {
		return n
	}
	short := *n
	short.Value = strings.TrimSpace(n.Value)
	return &short
}

// presenceFlag is a key that takes effect by being present. It rejects a false value, which must not be treated as true.
type presenceFlag struct{}

func (presenceFlag) set(n *yaml.Node) error {
	if on := true; n.Value != "" && (flag{&on}).set(n) == nil && !on {
		return expected(n, "no value: to turn it off, remove the key")
	}
	return nil
}

func (presenceFlag) plain() any { return "" }

// oneOf returns a check that accepts only the given words.
func oneOf(words ...string) func(string) string {
	return func(s string) string {
		if slices.Contains(words, s) {
			return ""
		}
		return strings.Join(words, " or ")
	}
}

// hostPort validates a host:port address.
func hostPort(s string) string {
	const want = "host:port with a port of 0 to 65535"
	_, port, err := net.SplitHostPort(s)
	if err != nil {
		return want
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return want
	}
	return ""
}

// optional wraps check to accept the empty string too.
func optional(check func(string) string) func(string) string {
	return func(s string) string {
		if s == "" {
			return ""
		}
		return check(s)
	}
}

// prefix validates an IP range or a single IP address.
func prefix(s string) string {
	if _, err := netip.ParsePrefix(s); err == nil {
		return ""
	}
	if _, err := netip.ParseAddr(s); err == nil {
		return ""
	}
	return "an IP range such as 10.0.0.0/8"
}

// flag is a boolean.
type flag struct{ at *bool }

func (f flag) set(n *yaml.Node) error {
	on, known := parseBool(n.Value)
	if n.Kind != yaml.ScalarNode || !known {
		return expected(n, "true or false")
	}
	*f.at = on
	return nil
}

// parseBool accepts the boolean words of YAML 1.1, which distribution uses, and those of Go.
func parseBool(s string) (on, known bool) {
	switch strings.ToLower(s) {
	case "true", "yes", "on", "y", "t", "1":
		return true, true
	case "false", "no", "off", "n", "f", "0":
		return false, true
	}
	return false, false
}

func (f flag) plain() any { return *f.at }

// number is an integer within bounds.
type number struct {
	at       *int64
	min, max int64
}

func (v number) set(n *yaml.Node) error {
	i, err := strconv.ParseInt(n.Value, 10, 64)
	if n.Kind != yaml.ScalarNode || err != nil || i < v.min || i > v.max {
		return expected(n, "a number from %d to %d", v.min, v.max)
	}
	*v.at = i
	return nil
}

func (v number) plain() any { return *v.at }

// byteSize is a number of bytes within bounds, such as 256MiB.
type byteSize struct {
	at       *int64
	min, max int64
}

func (v byteSize) set(n *yaml.Node) error {
	size, ok := units.ParseBytes(n.Value)
	if n.Kind != yaml.ScalarNode || !ok || size < v.min || size > v.max {
		return expected(n, "bytes from %s to %s, such as 64MiB", bytesOf(v.min), bytesOf(v.max))
	}
	*v.at = size
	return nil
}

func (v byteSize) plain() any { return bytesOf(*v.at) }

// rate is a number of bytes per second within bounds, such as 32MiB/s or 100Mbit/s.
type rate struct{ byteSize }

func (v rate) set(n *yaml.Node) error {
	size, _, ok := units.ParseRate(n.Value)
	if n.Kind != yaml.ScalarNode || !ok || size < v.min || size > v.max {
		return expected(n, "a rate from %s/s to %s/s, such as 32MiB/s or 100Mbit/s", bytesOf(v.min), bytesOf(v.max))
	}
	*v.at = size
	return nil
}

// bytesOf formats n exactly, in the largest unit that divides it.
func bytesOf(n int64) string {
	for _, u := range []struct {
		shift int
		name  string
	}{{40, "TiB"}, {30, "GiB"}, {20, "MiB"}, {10, "KiB"}} {
		if n != 0 && n&(1<<u.shift-1) == 0 {
			return strconv.FormatInt(n>>u.shift, 10) + u.name
		}
	}
	return strconv.FormatInt(n, 10)
}

// odd is a number that must be odd: an even number of voters tolerates no more failures than one less.
type odd struct{ number }

func (v odd) set(n *yaml.Node) error {
	if i, err := strconv.ParseInt(n.Value, 10, 64); err == nil && i%2 == 0 {
		return expected(n, "an odd number from %d to %d", v.min, v.max)
	}
	return v.number.set(n)
}

// ParseDuration parses a duration such as 30s, 1d12h or 2w. See units.ParseDuration for the syntax.
func ParseDuration(s string) (time.Duration, error) {
	n, ok := units.ParseDuration(s)
	if !ok {
		return 0, fmt.Errorf("got %q, expected a duration such as 14d, 1d12h or 30m", s)
	}
	return time.Duration(n), nil
}

// duration is a time.Duration within bounds.
type duration struct {
	at       *time.Duration
	min, max time.Duration
}

func (v duration) set(n *yaml.Node) error {
	d, err := ParseDuration(n.Value)
	if n.Kind != yaml.ScalarNode || err != nil || d < v.min || d > v.max {
		return expected(n, "a duration from %s to %s, such as 30s, 1h or 1d", shortDuration(v.min), shortDuration(v.max))
	}
	*v.at = d
	return nil
}

func (v duration) plain() any { return shortDuration(*v.at) }

// shortDuration formats d without trailing zero units: 1h instead of 1h0m0s.
func shortDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = s[:len(s)-2]
	}
	if strings.HasSuffix(s, "h0m") {
		s = s[:len(s)-2]
	}
	return s
}

// maxListEntries is the maximum number of entries in a list or map.
const maxListEntries = 256

// list is a list of strings. It also accepts one comma-separated string.
type list struct {
	at    *[]string
	check func(string) string
}

func (l list) set(n *yaml.Node) error {
	var items []string
	switch n.Kind {
	case yaml.ScalarNode:
		for s := range strings.SplitSeq(n.Value, ",") {
			s = strings.TrimSpace(s)
			if s != "" {
				items = append(items, s)
			}
		}
	case yaml.SequenceNode:
		for _, child := range n.Content {
			child = Resolve(child)
			if child.Kind != yaml.ScalarNode {
				return expected(child, "text in the list")
			}
			items = append(items, child.Value)
		}
	default:
		return expected(n, "a list")
	}
	return l.replace(items)
}

func (l list) replace(items []string) error {
	if len(items) > maxListEntries {
		return fmt.Errorf("got %d entries, expected at most %d", len(items), maxListEntries)
	}
	for _, s := range items {
		if l.check == nil {
			continue
		}
		if want := l.check(s); want != "" {
			return expected(scalar(s), "%s", want)
		}
	}
	*l.at = items
	return nil
}

// setAt replaces or appends one entry (REGISTRY_..._0).
func (l list) setAt(i int, s string) error {
	if i > len(*l.at) {
		return fmt.Errorf("got entry %d of a list with %d entries, expected consecutive indexes from 0", i, len(*l.at))
	}
	items := slices.Clone(*l.at)
	if i == len(items) {
		items = append(items, s)
	} else {
		items[i] = s
	}
	return l.replace(items)
}

func (l list) plain() any { return slices.Clone(*l.at) }

// stringMap is a section with arbitrary keys, each with one or more strings.
type stringMap struct{ at *map[string][]string }

func (m stringMap) set(n *yaml.Node) error {
	if n.Kind != yaml.MappingNode {
		return expected(n, "a map of names and values")
	}
	all := Entries(n)
	if len(all)/2 > maxListEntries {
		return fmt.Errorf("got %d entries, expected at most %d", len(all)/2, maxListEntries)
	}
	for i := 0; i+1 < len(all); i += 2 {
		if err := m.setAt(all[i].Value, Resolve(all[i+1])); err != nil {
			return err
		}
	}
	return nil
}

// setAt sets one entry. Names are case-insensitive, like HTTP headers, and the last spelling wins.
func (m stringMap) setAt(name string, n *yaml.Node) error {
	var items []string
	switch n.Kind {
	case yaml.ScalarNode:
		items = []string{n.Value}
	default:
		if err := (list{at: &items}).set(n); err != nil {
			return fmt.Errorf("%s: %w", clip(name), err)
		}
	}
	updated := maps.Clone(*m.at)
	if updated == nil {
		updated = map[string][]string{}
	}
	maps.DeleteFunc(updated, func(k string, _ []string) bool { return strings.EqualFold(k, name) })
	updated[name] = items
	*m.at = updated
	return nil
}

func (m stringMap) plain() any { return maps.Clone(*m.at) }
