// Package verdictfile reads signers, signature policies (requirements) and vulnerability policies (gates) from a YAML
// file and the files that it references, and writes such a file.
//
// # Guarantees
//
//   - Each problem is reported with its line.
//   - An empty, misspelled or truncated value never weakens a rule silently.
//
// # Non-guarantees
//
//   - The package does not contact a node.
package verdictfile

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Kind names the file in its marker comments.
const Kind yamlfile.Kind = "verdict policy"

const day = 24 * time.Hour

// The top-level keys of the rules. Their earlier names, require and gates, are also accepted. A file may use both names.
const (
	signatureKey     = "signature_policies"
	vulnerabilityKey = "vulnerability_policies"
)

// plainKeys maps the earlier names, which meta.PolicyError also uses, to the current names.
var plainKeys = map[string]string{"require": signatureKey, "gates": vulnerabilityKey}

// File is a parsed policy file.
type File struct {
	Policy *metav1.VerdictPolicy
	// Ragged is the number of the last line if it lacks a newline, which suggests truncation. Otherwise it is 0.
	Ragged   int
	Warnings []string
}

type reader struct {
	*yamlfile.Reader
	// project is empty for the registry-wide policy.
	project string
	// folder is the base directory for relative paths.
	folder string
	// lines holds the first line of each entry, by section and name.
	lines map[[2]string]int
	// signers maps a signer's name in the file to the names of the signers that it expands to.
	signers map[string][]string
	// partial is true if rules may name signers that the file does not define.
	partial  bool
	warnings []string
	// files lists the paths of the files that have been read.
	files []string
}

// Parse parses body, the content of the file at path. Relative paths are resolved against the file's directory. The error
// is a *config.Error.
func Parse(path string, body []byte) (*File, error) { return ParseFor("", path, body) }

// ParseFor is like Parse for the policy of a project, or for the registry-wide policy if project is empty. A rule of a
// project applies to all its repositories by default.
func ParseFor(project, path string, body []byte) (*File, error) {
	if project != "" {
		if err := meta.CheckProjectPolicy(project, nil); err != nil {
			return nil, err
		}
	}
	r := &reader{project: project, folder: filepath.Dir(path), lines: map[[2]string]int{}, signers: map[string][]string{}}
	r.Reader = Kind.Parse(path, body, "the keys signers, signature_policies and vulnerability_policies")
	r.rejectPrivateKeys()
	if r.Err() != nil {
		return nil, r.Err()
	}
	p := &metav1.VerdictPolicy{Source: string(r.Body)}
	top := r.Section("", r.Root, "signers", signatureKey, vulnerabilityKey, "require", "gates")
	hasRules := cmp.Or(top[signatureKey], top[vulnerabilityKey], top["require"], top["gates"]) != nil
	if !hasRules && r.Err() == nil {
		r.Fail(0, "", "has neither signature_policies nor vulnerability_policies and may be truncated. "+
			"For a policy without rules, write `signature_policies: []`")
	}
	for _, n := range r.Items(top, "signers") {
		p.Signers = append(p.Signers, r.signer(n)...)
	}
	for _, n := range slices.Concat(r.Items(top, "require"), r.Items(top, signatureKey)) {
		p.Requirements = append(p.Requirements, r.requirement(n))
	}
	for _, n := range slices.Concat(r.Items(top, "gates"), r.Items(top, vulnerabilityKey)) {
		p.Gates = append(p.Gates, r.gate(n))
	}
	if r.Err() == nil { // avoid duplicate errors
		r.check(p, top)
	}
	if err := r.Err(); err != nil {
		return nil, err
	}
	return &File{p, r.OpenLine, r.warnings}, nil
}

func (r *reader) check(p *metav1.VerdictPolicy, top yamlfile.Section) {
	err := meta.CheckVerdictPolicy(p)
	if r.project != "" {
		err = meta.CheckProjectPolicy(r.project, p)
	}
	if entry, ok := errors.AsType[*meta.PolicyError](err); ok {
		section := cmp.Or(plainKeys[entry.Section], entry.Section)
		if top[entry.Section] == nil {
			entry.Section = section // the message names the key that the file uses
		}
		r.Fail(r.lines[[2]string{section, entry.Name}], "", "%v", err)
	} else if err != nil {
		r.Fail(0, "", "%v", err)
	}
}

// entry parses a list entry and returns its keys and its name.
func (r *reader) entry(section string, n *yaml.Node, known ...string) (yamlfile.Section, string) {
	s := r.Section(section, n, append([]string{"name"}, known...)...)
	r.requireKeys(n, s, "name")
	name := r.localName(r.Word(s, "name"))
	if first := r.lines[[2]string{section, name}]; first > 0 && name != "" {
		r.Fail(n.Line, "name", "%.80q is already used in line %d", name, first)
	}
	r.lines[[2]string{section, name}] = n.Line
	return s, name
}

// localName removes the optional prefix PROJECT/ from a name in a project's policy.
func (r *reader) localName(name string) string {
	if r.project == "" {
		return name
	}
	return strings.TrimPrefix(name, r.project+"/")
}

// requireKeys reports each of the keys that the mapping lacks.
func (r *reader) requireKeys(n *yaml.Node, s yamlfile.Section, keys ...string) {
	for _, key := range keys {
		if s[key] == nil && n.Kind == yaml.MappingNode {
			r.Fail(n.Line, key, "is missing")
		}
	}
}

// repositories parses the repository patterns of a rule.
func (r *reader) repositories(n *yaml.Node, s yamlfile.Section) []string {
	if r.project != "" && s["repositories"] == nil {
		return []string{r.project + "/**"}
	}
	r.requireKeys(n, s, "repositories")
	return r.Patterns(s, "repositories", policy.CheckPattern)
}

func (r *reader) requirement(n *yaml.Node) *metav1.Requirement {
	s, name := r.entry(signatureKey, n, "repositories", "tags", "signed_by", "signed_by_all", "pulls")
	q := &metav1.Requirement{
		Name: name, Repositories: r.repositories(n, s), Tags: r.Patterns(s, "tags", policy.CheckTagPattern),
		RefusePulls: r.deniesPulls(s),
	}
	key := r.oneOf(n, s, "signed_by", "signed_by_all")
	q.All = key == "signed_by_all"
	for _, signer := range r.Patterns(s, key, func(string) error { return nil }) {
		names, known := r.signers[r.localName(signer)]
		q.Signers = append(q.Signers, names...)
		switch {
		case !known && r.partial:
			q.Signers = append(q.Signers, r.localName(signer))
		case !known:
			r.Fail(s[key].Line, key, "got %.80q, expected the name of one of the signers", signer)
		case q.GetAll() && len(names) > 1:
			r.Fail(s[key].Line, key,
				"%s has several trust policy statements, which would all have to pass: select one with the signer's statement key", signer)
		}
	}
	return q
}

func (r *reader) gate(n *yaml.Node) *metav1.Gate {
	s, name := r.entry(vulnerabilityKey, n,
		"repositories", "tags", "severity", "ignore_unfixed", "grace", "pulls", "unscanned", "project_exemptions", "pushes")
	repositories := r.repositories(n, s)
	r.requireKeys(n, s, "severity")
	g := &metav1.Gate{
		Name: name, Repositories: repositories, Tags: r.Patterns(s, "tags", policy.CheckTagPattern),
		IgnoreUnfixed: r.choice(s, "ignore_unfixed", "false", "true"), RefusePulls: r.deniesPulls(s),
		DenyUnscanned: r.choice(s, "unscanned", "allow", "deny"), DenyProjectExemptions: r.choice(s, "project_exemptions", "allow", "deny"),
		AllowPushes: r.choice(s, "pushes", "deny", "allow"),
	}
	g.Severity, _ = meta.ParseSeverity(r.Word(s, "severity"))
	if g.GetSeverity() == 0 && s["severity"] != nil {
		r.Unexpected(s["severity"], "severity", "the lowest severity to deny: critical, high, medium, low or negligible")
	}
	if n := s["grace"]; n != nil {
		grace, err := config.ParseDuration(n.Value)
		g.GraceDays = uint32(grace / day)
		if err != nil || grace < 0 || grace%day != 0 {
			r.Unexpected(n, "grace", "whole days, such as 7d")
		}
	}
	return g
}

// deniesPulls parses the key pulls. The value refuse is the earlier name of deny.
func (r *reader) deniesPulls(s yamlfile.Section) bool {
	if n := s["pulls"]; n != nil && strings.EqualFold(n.Value, "refuse") {
		return r.choice(s, "pulls", "warn", "refuse")
	}
	return r.choice(s, "pulls", "warn", "deny")
}

// choice parses a key with two possible values, and reports whether it has the value other. The default is def.
func (r *reader) choice(s yamlfile.Section, key, def, other string) bool {
	word := strings.ToLower(r.Word(s, key))
	if s[key] != nil && word != def && word != other {
		r.Unexpected(s[key], key, def+" or "+other)
	}
	return word == other
}

// oneOf returns the one key among keys that the mapping has. It reports a problem unless there is exactly one.
func (r *reader) oneOf(n *yaml.Node, s yamlfile.Section, keys ...string) string {
	has := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return s[key] == nil })
	if len(has) == 1 {
		return has[0]
	}
	if n.Kind == yaml.MappingNode {
		r.Fail(n.Line, "", "has %d of the keys %s, expected one", len(has), strings.Join(keys, ", "))
	}
	return ""
}
