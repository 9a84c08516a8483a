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

// EnvPrefix begins every variable that is a setting.
const EnvPrefix = "REGISTRY_"

// kubernetes is what a Service puts into the environment of every pod beside it (kubernetes.io, "Accessing the Service":
// environment variables), if its name is "registry" or begins with it.
var kubernetes = regexp.MustCompile(`^REGISTRY(_[A-Z0-9_]+)?_(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)$`)

// variable is one override.
type variable struct {
	name, value string
	path        []string
}

// readEnv puts REGISTRY_... over what the file said, as distribution spells it:
// REGISTRY_HTTP_ADDR is http.addr, a list's index is a path element, a section takes
// YAML; and NAME_FILE names a file that holds the value.
func (k *keyring) readEnv(env []string) {
	var variables []variable
	for _, kv := range env {
		name, value, _ := strings.Cut(kv, "=")
		rest, ok := strings.CutPrefix(name, EnvPrefix)
		v := variable{name, unquote(value), strings.Split(rest, "_")}
		if ok && name != PathVariable && !k.ofKubernetes(v) && !k.ofClients(v) {
			variables = append(variables, v)
		}
	}
	// Sections come before what is in them, and entry 2 of a list before entry 10.
	slices.SortStableFunc(variables, func(a, b variable) int {
		return slices.CompareFunc(a.path, b.path, comparePart)
	})
	set := map[string]bool{}
	for _, v := range variables {
		set[v.name] = v.value != ""
	}
	for _, v := range variables {
		if v.value == "" {
			k.emptied(v)
		} else {
			k.override(v, set)
		}
	}
}

// unquote takes off the quotes that Compose leaves in a value of a list (- NAME="value"). Distribution reads values as YAML.
func unquote(s string) string {
	if len(s) < 2 || s[0] != s[len(s)-1] || s[0] != '"' && s[0] != '\'' {
		return s
	}
	var text string
	if yaml.Unmarshal([]byte(s), &text) != nil {
		return s
	}
	return text
}

// ofKubernetes is true for a variable of a Service, unless it is a setting: fields of the log have any name.
func (k *keyring) ofKubernetes(v variable) bool {
	if !kubernetes.MatchString(v.name) && (v.path[len(v.path)-1] != "PORT" || !strings.Contains(v.value, "://")) {
		return false
	}
	key, rest := k.find(v.path)
	return key == nil || key.class != honoured || !takes(key, rest)
}

// ofClients is true for the file of logins that podman, skopeo and buildah find by the name of a file with auth
// (containers-auth.json(5)). It need not be there before the first login, and may be for its owner only.
func (k *keyring) ofClients(v variable) bool {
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
	k.notice("$"+v.name, "", "was ignored: it points to the credentials file of a client such as podman, not to a Pontoon setting")
	return true
}

// emptied reads a variable without a value, such as Compose makes of ${NAME:-}. It takes back a text of the file, as in
// distribution, and otherwise says nothing.
func (k *keyring) emptied(v variable) {
	key, rest := k.find(v.path)
	switch {
	case key == nil:
	case key.class == refused:
		key.wish.add(rest, "")
	case key.class != honoured || k.sections[key.path]:
	case strings.HasPrefix(key.path, "auth.ldap.") && !key.secret && key.def == "" && k.source[key.path] != "":
		k.problems = append(k.problems, Problem{Where: "$" + v.name, Key: key.path, Text: "is empty, which would clear this login setting of the configuration file: unset the variable"})
	case len(rest) == 0 && !key.narrows:
		k.put(key.path, scalar(""), "$"+v.name)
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
func (k *keyring) override(v variable, set map[string]bool) {
	where := "$" + v.name
	header := strings.HasPrefix(dotted(v.path), endpointsPath) && strings.HasSuffix(v.name, "_FILE") // a table would take it for a name
	if !header && k.putPath(v.path, v.value, where) {
		return
	}
	last := len(v.path) - 1
	base := strings.TrimSuffix(v.name, "_FILE")
	if v.path[last] != "FILE" || last == 0 || !k.knows(v.path[:last]) && !k.hasSection(dotted(v.path[:last]), v.value) {
		k.ignore(v)
		return
	}
	if set[base] {
		k.problems = append(k.problems, Problem{Where: where, Text: "conflicts with $" + base + ": set only one of them"})
		return
	}
	v.value = k.locate(v.value)
	if info, err := os.Stat(v.value); err == nil && info.Mode().IsRegular() {
		k.from[dotted(v.path[:last])] = v.value
	}
	text, err := readValue(v.value)
	if Misplaced(v.value) {
		err = ErrMisplaced
	}
	if err != nil {
		k.problems = append(k.problems, Problem{Where: where, Key: dotted(v.path[:last]), Text: err.Error()})
		return
	}
	if _, err := reread.Secret(text); err != nil {
		k.hollow[dotted(v.path[:last])] = fmt.Errorf("%s %w", v.value, err)
	}
	k.putPath(v.path[:last], strings.TrimRight(string(text), "\r\n"), where)
}

// ignore says why a variable has no effect.
func (k *keyring) ignore(v variable) {
	if name := strings.TrimSuffix(dotted(v.path), ".file"); k.sections[name] {
		k.notice("$"+v.name, "", "was ignored: expected a YAML section with keys such as %s", k.example(name))
		return
	}
	if key, rest := k.find(v.path); key != nil && len(rest) > 0 && takes(key, slices.Concat([]string{"0"}, rest)) {
		k.notice("$"+v.name, "", "was ignored because it has no list index: set %s to a YAML list, or add an index as in %[1]s_0_%s",
			envName(key.path), strings.Join(rest, "_"))
		return
	}
	k.notice("$"+v.name, "", "is not a Pontoon setting and was ignored%s", k.nearest(dotted(v.path)))
}

// readValue reads the file of a NAME_FILE variable.
func readValue(path string) ([]byte, error) {
	body, err := readBounded(path)
	if err == nil {
		body, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), body) // PowerShell's > writes UTF-16
	}
	return body, err
}

// isSection says whether a text is meant as the section of that name, well formed or not. Other tools keep a token of any shape
// in REGISTRY_AUTH_TOKEN, so there it must also name a key.
func (k *keyring) isSection(name, s string) bool {
	if !k.sections[name] || k.byPath[name] != nil || structure(s).Kind != yaml.MappingNode && !strings.HasPrefix(s, "{") {
		return false
	}
	bare := strings.NewReplacer(`"`, "", "'", "", " ", "").Replace(strings.ToLower(s))
	return name != "auth.token" || slices.ContainsFunc(k.keys, func(key key) bool {
		return parentOf(key.path) == name && strings.Contains(bare, lastOf(key.path)+":")
	})
}

// hasSection is isSection for a file.
func (k *keyring) hasSection(name, path string) bool {
	if !k.sections[name] {
		return false
	}
	text, err := readValue(k.locate(path))
	return err == nil && k.isSection(name, string(text))
}

func dotted(path []string) string { return strings.ToLower(strings.Join(path, ".")) }

// knows answers whether putPath would take the path.
func (k *keyring) knows(path []string) bool {
	key, rest := k.find(path)
	if key == nil {
		return k.sections[dotted(path)]
	}
	return takes(key, rest)
}

// find answers the key whose path begins the given one, and what is left of it.
func (k *keyring) find(path []string) (*key, []string) {
	for n := len(path); n > 0; n-- {
		if key := k.byPath[dotted(path[:n])]; key != nil {
			return key, path[n:]
		}
	}
	return nil, path
}

// takes says whether a key has room for further path elements: an index, a name, or, if it is not honoured, anything.
func takes(key *key, rest []string) bool {
	if len(rest) == 0 || key.class != honoured {
		return true
	}
	switch into := key.into.(type) {
	case list:
		_, err := strconv.ParseUint(rest[0], 10, 8)
		return err == nil && len(rest) == 1
	case *sections:
		return into.takes(rest)
	case table, platforms:
		return true
	}
	return false
}

// putPath applies a value at a path; false when there is no such path.
func (k *keyring) putPath(path []string, s, where string) bool {
	if name := dotted(path); k.isSection(name, s) {
		k.put(name, structure(s), where) // also below a section that takes a word, as storage does
		return true
	}
	if !k.knows(path) {
		return false
	}
	key, rest := k.find(path)
	spelled := dotted(path[:len(path)-len(rest)])
	switch {
	case key == nil:
		k.put(dotted(path), structure(s), where) // a section
		return true
	case key.class == refused:
		key.wish.add(rest, s)
		k.source[key.path] = where
		return true
	case key.class == needless || len(rest) == 0:
		k.put(spelled, k.nodeFor(key, s), where)
		return true
	}
	k.checkOneName(key, spelled, where)
	k.mark(key.path, where)
	if err := putInto(key, rest, s); err != nil {
		k.problem(key.path, "%s", err)
	}
	return true
}

// nodeFor reads a variable as YAML where structure is possible, and as it stands elsewhere: a password may look like YAML.
func (k *keyring) nodeFor(key *key, s string) *yaml.Node {
	switch key.into.(type) {
	case list, table, platforms, *sections:
		return structure(s)
	}
	if k.sections[key.path] {
		return structure(s)
	}
	return scalar(s)
}

// structure reads a section or list, or else the text as it stands.
func structure(s string) *yaml.Node {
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
	case table:
		var doc yaml.Node
		n := scalar(s)
		if yaml.Unmarshal([]byte(s), &doc) == nil && len(doc.Content) == 1 && doc.Content[0].Kind == yaml.SequenceNode {
			n = doc.Content[0]
		}
		return into.setAt(strings.Join(rest, "_"), n)
	case *sections:
		into.setAt(rest, s)
		return nil
	case platforms:
		var now yaml.Node
		if err := now.Encode(into.plain()); err != nil {
			return err
		}
		return into.set(graft(&now, rest, structure(s)))
	}
	return os.ErrInvalid
}
