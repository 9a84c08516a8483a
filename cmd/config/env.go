package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pontoon-registry/pontoon/api/reread"
)

// EnvPrefix is the prefix of all environment variables that override settings.
const EnvPrefix = "REGISTRY_"

// serviceVariable matches the variables that Kubernetes injects into pods for a Service whose name starts with
// "registry". See "Accessing the Service" on kubernetes.io.
var serviceVariable = regexp.MustCompile(`^REGISTRY(_[A-Z0-9_]+)?_` +
	`(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)$`)

// variable is an environment variable that overrides a setting.
type variable struct {
	name, value string
	path        []string
}

// readEnv applies REGISTRY_ variables over the file, using distribution's syntax: REGISTRY_HTTP_ADDR sets http.addr, a
// list index is a path element, and a section takes YAML. In addition, NAME_FILE names a file that holds the value.
func (p *parser) readEnv(env []string) {
	var variables []variable
	for _, kv := range env {
		name, value, _ := strings.Cut(kv, "=")
		rest, ok := strings.CutPrefix(name, EnvPrefix)
		v := variable{name, unquote(value), strings.Split(rest, "_")}
		if ok && name != PathVariable && !p.isServiceVariable(v) && !p.isClientAuthFile(v) {
			variables = append(variables, v)
		}
	}
	// Apply a section before its keys, and list entry 2 before entry 10.
	slices.SortStableFunc(variables, func(a, b variable) int {
		return slices.CompareFunc(a.path, b.path, comparePart)
	})
	set := map[string]bool{}
	for _, v := range variables {
		set[v.name] = v.value != ""
	}
	for _, v := range variables {
		if v.value == "" {
			p.applyEmpty(v)
		} else {
			p.override(v, set)
		}
	}
}

// unquote removes the quotes that Compose leaves in a value (- NAME="value"). Distribution removes them by parsing values
// as YAML.
func unquote(s string) string {
	if len(s) < 2 || s[0] != s[len(s)-1] || (s[0] != '"' && s[0] != '\'') {
		return s
	}
	var text string
	if yaml.Unmarshal([]byte(s), &text) != nil {
		return s
	}
	return text
}

// isServiceVariable reports whether Kubernetes injected v for a Service. A valid setting takes precedence, because log
// fields can have any name.
func (p *parser) isServiceVariable(v variable) bool {
	if !serviceVariable.MatchString(v.name) && (v.path[len(v.path)-1] != "PORT" || !strings.Contains(v.value, "://")) {
		return false
	}
	key, rest := p.find(v.path)
	return key == nil || key.class != supported || !acceptsSubpath(key, rest)
}

// isClientAuthFile reports whether v is REGISTRY_AUTH_FILE as podman, skopeo and buildah use it; see
// containers-auth.json(5). That file may be missing before the first login, or readable only by its owner.
func (p *parser) isClientAuthFile(v variable) bool {
	if v.name != "REGISTRY_AUTH_FILE" || v.value == "" {
		return false
	}
	body, err := readBounded(v.value)
	var logins map[string]json.RawMessage
	switch {
	case err != nil && filepath.Base(v.value) == "auth.json":
	case err == nil && json.Unmarshal(body, &logins) == nil && (logins["auths"] != nil || logins["credHelpers"] != nil):
	default:
		return false
	}
	p.notice("$"+v.name, "", "was ignored: it points to the credentials file of a client such as podman, not to a Pontoon setting")
	return true
}

// applyEmpty handles a variable with an empty value, which Compose produces from ${NAME:-}. As in distribution, it clears
// a value from the file, but only if the key has no default and accepts an empty value. It never clears a key that
// restricts access, and it reports clearing most LDAP settings as a problem.
func (p *parser) applyEmpty(v variable) {
	key, rest := p.find(v.path)
	switch {
	case key == nil:
	case key.class == unsupported:
		key.unsupported.add(rest, "")
	case key.class != supported || p.sections[key.path]:
	case strings.HasPrefix(key.path, "auth.ldap.") && !key.secret && key.def == "" && p.source[key.path] != "":
		p.problems = append(p.problems, Problem{
			Where: "$" + v.name,
			Key:   key.path,
			Text:  "is empty, which would clear this login setting of the configuration file: unset the variable",
		})
	case len(rest) == 0 && !key.restricts:
		p.put(key.path, scalar(""), "$"+v.name)
	}
}

func comparePart(a, b string) int {
	i, aerr := strconv.Atoi(a)
	j, berr := strconv.Atoi(b)
	if aerr == nil && berr == nil {
		return cmp.Compare(i, j)
	}
	return cmp.Compare(a, b)
}

// override applies one variable.
func (p *parser) override(v variable, set map[string]bool) {
	where := "$" + v.name
	// A map would treat _FILE as part of a name.
	header := strings.HasPrefix(dotted(v.path), endpointsPath) && strings.HasSuffix(v.name, "_FILE")
	if !header && p.putPath(v.path, v.value, where) {
		return
	}
	last := len(v.path) - 1
	base := strings.TrimSuffix(v.name, "_FILE")
	if v.path[last] != "FILE" || last == 0 || (!p.knows(v.path[:last]) && !p.hasSection(dotted(v.path[:last]), v.value)) {
		p.ignore(v)
		return
	}
	if set[base] {
		p.problems = append(p.problems, Problem{Where: where, Text: "conflicts with $" + base + ": set only one of them"})
		return
	}
	v.value = p.expandPath(v.value)
	if info, err := os.Stat(v.value); err == nil && info.Mode().IsRegular() {
		p.valueFiles[dotted(v.path[:last])] = v.value
	}
	text, err := readValue(v.value)
	if Misplaced(v.value) {
		err = ErrMisplaced
	}
	if err != nil {
		p.problems = append(p.problems, Problem{Where: where, Key: dotted(v.path[:last]), Text: err.Error()})
		return
	}
	if _, err := reread.Secret(text); err != nil {
		p.emptyFiles[dotted(v.path[:last])] = fmt.Errorf("%s %w", v.value, err)
	}
	p.putPath(v.path[:last], strings.TrimRight(string(text), "\r\n"), where)
}

// ignore adds a notice that explains why a variable has no effect.
func (p *parser) ignore(v variable) {
	for _, key := range p.keys {
		if key.class == ignored && envName(key.path) == "$"+v.name { // find splits a name such as max_retries
			p.put(key.path, scalar(v.value), "$"+v.name)
			return
		}
	}
	if name := strings.TrimSuffix(dotted(v.path), ".file"); p.sections[name] {
		p.notice("$"+v.name, "", "was ignored: expected a YAML section with keys such as %s", p.example(name))
		return
	}
	if key, rest := p.find(v.path); key != nil && len(rest) > 0 && acceptsSubpath(key, slices.Concat([]string{"0"}, rest)) {
		p.notice("$"+v.name, "", "was ignored because it has no list index: set %s to a YAML list, or add an index as in %[1]s_0_%s",
			envName(key.path), strings.Join(rest, "_"))
		return
	}
	p.notice("$"+v.name, "", "is not a Pontoon setting and was ignored%s", p.nearest(dotted(v.path)))
}

// readValue reads the file of a NAME_FILE variable.
func readValue(path string) ([]byte, error) {
	body, err := readBounded(path)
	if err == nil {
		body, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), body) // PowerShell's > writes UTF-16
	}
	return body, err
}

// isSection reports whether s is intended as YAML for the named section, even if it is malformed. Other tools keep
// arbitrary tokens in REGISTRY_AUTH_TOKEN, so for that section s must also mention one of its keys.
func (p *parser) isSection(name, s string) bool {
	if !p.sections[name] || p.byPath[name] != nil || (parseStructured(s).Kind != yaml.MappingNode && !strings.HasPrefix(s, "{")) {
		return false
	}
	bare := strings.NewReplacer(`"`, "", "'", "", " ", "").Replace(strings.ToLower(s))
	return name != "auth.token" || slices.ContainsFunc(p.keys, func(key key) bool {
		return parentOf(key.path) == name && strings.Contains(bare, lastOf(key.path)+":")
	})
}

// hasSection is like isSection for the content of a file.
func (p *parser) hasSection(name, path string) bool {
	if !p.sections[name] {
		return false
	}
	text, err := readValue(p.expandPath(path))
	return err == nil && p.isSection(name, string(text))
}

func dotted(path []string) string { return strings.ToLower(strings.Join(path, ".")) }

// knows reports whether putPath would accept the path.
func (p *parser) knows(path []string) bool {
	key, rest := p.find(path)
	if key == nil {
		return p.sections[dotted(path)]
	}
	return acceptsSubpath(key, rest)
}

// find returns the key whose path is the longest prefix of path, and the remaining elements.
func (p *parser) find(path []string) (*key, []string) {
	for n := len(path); n > 0; n-- {
		if key := p.byPath[dotted(path[:n])]; key != nil {
			return key, path[n:]
		}
	}
	return nil, path
}

// acceptsSubpath reports whether rest can follow the key's path. Lists accept an index, maps a name, and ignored or
// unsupported keys anything.
func acceptsSubpath(key *key, rest []string) bool {
	if len(rest) == 0 || key.class != supported {
		return true
	}
	switch into := key.into.(type) {
	case list:
		_, err := strconv.ParseUint(rest[0], 10, 8)
		return err == nil && len(rest) == 1
	case *sections:
		return into.acceptsSubpath(rest)
	case secretJSON:
		return rest[len(rest)-1] != "FILE"
	case stringMap, platforms:
		return true
	}
	return false
}

// putPath sets the value at path. It returns false if the path is unknown.
func (p *parser) putPath(path []string, s, where string) bool {
	if name := dotted(path); p.isSection(name, s) {
		p.put(name, parseStructured(s), where) // also for a section that accepts a scalar, such as storage
		return true
	}
	if !p.knows(path) {
		return false
	}
	key, rest := p.find(path)
	spelled := dotted(path[:len(path)-len(rest)])
	switch {
	case key == nil:
		p.put(dotted(path), parseStructured(s), where) // a section
		return true
	case key.class == unsupported:
		key.unsupported.add(rest, s)
		p.source[key.path] = where
		return true
	case key.class == ignored || len(rest) == 0:
		p.put(spelled, p.nodeFor(key, s), where)
		return true
	}
	p.checkOneName(key, spelled, where)
	p.mark(key.path, where)
	if err := putInto(key, rest, s); err != nil {
		p.problem(key.path, "%s", err)
	}
	return true
}

// nodeFor parses s as YAML if the key accepts a list or map. Other values are literal, because a password may look like
// YAML.
func (p *parser) nodeFor(key *key, s string) *yaml.Node {
	switch key.into.(type) {
	case list, stringMap, platforms, *sections:
		return parseStructured(s)
	}
	if p.sections[key.path] {
		return parseStructured(s)
	}
	return scalar(s)
}

// parseStructured parses s as a YAML map or list. If it is neither, it returns s as a literal scalar.
func parseStructured(s string) *yaml.Node {
	var doc yaml.Node
	if yaml.NewDecoder(strings.NewReader(s)).Decode(&doc) != nil {
		return scalar(s)
	}
	if n := Resolve(doc.Content[0]); n.Kind != yaml.ScalarNode {
		return n
	}
	return scalar(s)
}

func putInto(key *key, rest []string, s string) error {
	switch into := key.into.(type) {
	case list:
		i, err := strconv.Atoi(rest[0])
		if err != nil {
			return err
		}
		return into.setAt(i, s)
	case stringMap:
		var doc yaml.Node
		n := scalar(s)
		if yaml.Unmarshal([]byte(s), &doc) == nil && len(doc.Content) == 1 && doc.Content[0].Kind == yaml.SequenceNode {
			n = doc.Content[0]
		}
		return into.setAt(strings.Join(rest, "_"), n)
	case secretJSON:
		return into.setField(strings.ToLower(strings.Join(rest, "_")), s)
	case *sections:
		into.setAt(rest, s)
		return nil
	case platforms:
		var current yaml.Node
		if err := current.Encode(into.plain()); err != nil {
			return err
		}
		return into.set(graft(&current, rest, parseStructured(s)))
	}
	return os.ErrInvalid
}
