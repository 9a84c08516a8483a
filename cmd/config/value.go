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

// value is a field of Config that reads itself from YAML. The error says what
// came and what was expected.
type value interface {
	set(n *yaml.Node) error
	// plain is the value as YAML and JSON show it.
	plain() any
}

// expected is the one form of such errors.
func expected(n *yaml.Node, want string, args ...any) error {
	return fmt.Errorf("got %s, expected %s", kindOf(n), fmt.Sprintf(want, args...))
}

// text is a string; check, if any, answers what was expected instead.
type text struct {
	at    *string
	check func(string) string
}

func (t text) set(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode {
		return expected(n, "text")
	}
	said := n.Value
	if t.check != nil {
		if want := t.check(said); want != "" {
			said = strings.ToLower(said) // words are read in any case, as in distribution
			if t.check(said) != "" {
				return expected(n, "%s", want)
			}
		}
	}
	*t.at = said
	return nil
}

func (t text) plain() any { return *t.at }

// trimmed is a text without the spaces and line ends around it, which files of secrets and blocks of YAML bring along.
func trimmed(n *yaml.Node) *yaml.Node {
	if n.Kind != yaml.ScalarNode || strings.TrimSpace(n.Value) == n.Value {
		return n
	}
	short := *n
	short.Value = strings.TrimSpace(n.Value)
	return &short
}

// mention is a key that says all by being there. One that is there and says no must not be taken for a yes.
type mention struct{}

func (mention) set(n *yaml.Node) error {
	if on := true; n.Value != "" && (flag{&on}).set(n) == nil && !on {
		return expected(n, "no value: to turn it off, remove the key")
	}
	return nil
}

func (mention) plain() any { return "" }

// oneOf checks for one of a few words; notes say more of words that others know.
func oneOf(words ...string) func(string) string {
	return func(s string) string {
		if slices.Contains(words, s) {
			return ""
		}
		return strings.Join(words, " or ")
	}
}

// hostPort checks an address to listen on or to reach.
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

// optional lets the empty text pass.
func optional(check func(string) string) func(string) string {
	return func(s string) string {
		if s == "" {
			return ""
		}
		return check(s)
	}
}

// prefix checks an IP prefix.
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
	on, known := truth(n.Value)
	if n.Kind != yaml.ScalarNode || !known {
		return expected(n, "true or false")
	}
	*f.at = on
	return nil
}

// truth reads a boolean by the words of YAML 1.1, which distribution reads, and of Go.
func truth(s string) (on, known bool) {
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

// amount is a number of bytes within bounds, such as 256MiB.
type amount struct {
	at       *int64
	min, max int64
}

func (v amount) set(n *yaml.Node) error {
	size, ok := units.ParseBytes(n.Value)
	if n.Kind != yaml.ScalarNode || !ok || size < v.min || size > v.max {
		return expected(n, "bytes from %s to %s, such as 64MiB", bytesOf(v.min), bytesOf(v.max))
	}
	*v.at = size
	return nil
}

func (v amount) plain() any { return bytesOf(*v.at) }

// rate is a number of bytes per second within bounds, such as 32MiB/s or 100Mbit/s.
type rate struct{ amount }

func (v rate) set(n *yaml.Node) error {
	size, _, ok := units.ParseRate(n.Value)
	if n.Kind != yaml.ScalarNode || !ok || size < v.min || size > v.max {
		return expected(n, "a rate from %s/s to %s/s, such as 32MiB/s or 100Mbit/s", bytesOf(v.min), bytesOf(v.max))
	}
	*v.at = size
	return nil
}

// bytesOf writes bytes exactly, in the largest unit that divides them.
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

// span is a duration within bounds.
type span struct {
	at       *time.Duration
	min, max time.Duration
}

func (v span) set(n *yaml.Node) error {
	d, err := ParseDuration(n.Value)
	if n.Kind != yaml.ScalarNode || err != nil || d < v.min || d > v.max {
		return expected(n, "a duration from %s to %s, such as 30s, 1h or 1d", short(v.min), short(v.max))
	}
	*v.at = d
	return nil
}

func (v span) plain() any { return short(*v.at) }

// short writes 1h instead of 1h0m0s.
func short(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = s[:len(s)-2]
	}
	if strings.HasSuffix(s, "h0m") {
		s = s[:len(s)-2]
	}
	return s
}

// listBound is how many entries a list or table may have.
const listBound = 256

// list is a list of texts; one text with commas is one too.
type list struct {
	at    *[]string
	check func(string) string
}

func (l list) set(n *yaml.Node) error {
	var items []string
	switch n.Kind {
	case yaml.ScalarNode:
		for s := range strings.SplitSeq(n.Value, ",") {
			if s = strings.TrimSpace(s); s != "" {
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
	if len(items) > listBound {
		return fmt.Errorf("got %d entries, expected at most %d", len(items), listBound)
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

// table is a section whose names are free, each with one or more texts.
type table struct{ at *map[string][]string }

func (t table) set(n *yaml.Node) error {
	if n.Kind != yaml.MappingNode {
		return expected(n, "a map of names and values")
	}
	all := Entries(n)
	if len(all)/2 > listBound {
		return fmt.Errorf("got %d entries, expected at most %d", len(all)/2, listBound)
	}
	for i := 0; i+1 < len(all); i += 2 {
		if err := t.setAt(all[i].Value, Resolve(all[i+1])); err != nil {
			return err
		}
	}
	return nil
}

// setAt sets one name; headers of HTTP have no case, so the last spelling wins.
func (t table) setAt(name string, n *yaml.Node) error {
	var items []string
	switch n.Kind {
	case yaml.ScalarNode:
		items = []string{n.Value}
	default:
		if err := (list{at: &items}).set(n); err != nil {
			return fmt.Errorf("%s: %w", clip(name), err)
		}
	}
	m := maps.Clone(*t.at)
	if m == nil {
		m = map[string][]string{}
	}
	maps.DeleteFunc(m, func(k string, _ []string) bool { return strings.EqualFold(k, name) })
	m[name] = items
	*t.at = m
	return nil
}

func (t table) plain() any { return maps.Clone(*t.at) }
