package verdictfile

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Format returns a policy as a file. Keys, certificates and trusted roots are written inline.
// The file has the earlier keys require and gates, which every release reads.
func Format(p *metav1.VerdictPolicy) ([]byte, error) {
	root := newMapping()
	root.set("signers", sequence(p.GetSigners(), formatSigner))
	root.set("require", sequence(p.GetRequirements(), formatRequirement))
	root.set("gates", sequence(p.GetGates(), formatGate))
	return Kind.Format("", root.Node)
}

// mapping builds a YAML mapping. Its methods omit empty values.
type mapping struct{ *yaml.Node }

func newMapping() mapping { return mapping{&yaml.Node{Kind: yaml.MappingNode}} }

func (m mapping) set(key string, value *yaml.Node) {
	m.Content = append(m.Content, yamlfile.Word(key), value)
}

func (m mapping) word(key, value string) {
	if value != "" {
		m.set(key, yamlfile.Word(value))
	}
}

func (m mapping) words(key string, values []string) {
	if len(values) > 0 {
		m.set(key, yamlfile.Words(values))
	}
}

func (m mapping) option(given bool, key, value string) {
	if given {
		m.set(key, &yaml.Node{Kind: yaml.ScalarNode, Value: value})
	}
}

func (m mapping) text(key, content string) { m.set(key, yamlfile.Block(content)) }

type named interface{ GetName() string }

func sequence[T named](entries []T, format func(mapping, T)) *yaml.Node {
	n := &yaml.Node{Kind: yaml.SequenceNode}
	for _, entry := range entries {
		n.Content = append(n.Content, formatEntry(entry, format))
	}
	return n
}

func formatEntry[T named](entry T, format func(mapping, T)) *yaml.Node {
	m := newMapping()
	m.word("name", entry.GetName())
	format(m, entry)
	return m.Node
}

func formatSigner(m mapping, s *metav1.Signer) {
	fields := newMapping()
	m.words("repositories", s.GetRepositories())
	m.words("except_repositories", s.GetExcept())
	switch kind := s.GetKind().(type) {
	case *metav1.Signer_Key:
		m.text("key", kind.Key.GetPem())
	case *metav1.Signer_Certificate:
		fields.word("subject", kind.Certificate.GetSubject())
		fields.word("subject_pattern", kind.Certificate.GetSubjectPattern())
		fields.text("roots", kind.Certificate.GetRoots())
		m.set("certificate", fields.Node)
	case *metav1.Signer_Keyless:
		fields.word("issuer", kind.Keyless.GetIssuer())
		fields.word("subject", kind.Keyless.GetSubject())
		fields.word("subject_pattern", kind.Keyless.GetSubjectPattern())
		fields.text("trusted_root", kind.Keyless.GetTrustedRoot())
		m.set("keyless", fields.Node)
	case *metav1.Signer_Notation:
		fields.word("statement", kind.Notation.GetStatement())
		fields.set("trust_stores", sequence(kind.Notation.GetStores(), func(m mapping, store *metav1.TrustStore) {
			m.text("certificates", store.GetPem())
		}))
		m.set("notation", fields.Node)
	}
}

func formatRequirement(m mapping, r *metav1.Requirement) {
	m.words("repositories", r.GetRepositories())
	m.words("tags", r.GetTags())
	if r.GetAll() {
		m.words("signed_by_all", r.GetSigners())
	} else {
		m.words("signed_by", r.GetSigners())
	}
	m.option(r.GetRefusePulls(), "pulls", "refuse")
}

func formatGate(m mapping, g *metav1.Gate) {
	m.words("repositories", g.GetRepositories())
	m.words("tags", g.GetTags())
	m.word("severity", meta.SeverityName(g.GetSeverity()))
	m.option(g.GetIgnoreUnfixed(), "ignore_unfixed", "true")
	m.option(g.GetGraceDays() > 0, "grace", fmt.Sprintf("%dd", g.GetGraceDays()))
	m.option(g.GetRefusePulls(), "pulls", "refuse")
	m.option(g.GetDenyUnscanned(), "unscanned", "deny")
	m.option(g.GetDenyProjectExemptions(), "project_exemptions", "deny")
	m.option(g.GetAllowPushes(), "pushes", "allow")
}
