package verdictfile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Difference returns a readable diff of two policies, and reports whether to lacks any line that from has. A changed key
// file appears in the diff even if the policy text is the same.
func Difference(from, to *metav1.VerdictPolicy) (text string, lacks bool) {
	before, after := entries(from), entries(to)
	both := maps.Clone(before)
	maps.Copy(both, after)
	var out strings.Builder
	for _, name := range slices.Sorted(maps.Keys(both)) {
		sign := "~"
		if before[name] == nil {
			sign = "+"
		} else if after[name] == nil {
			sign = "-"
		}
		removed, added := without(before[name], after[name], "-"), without(after[name], before[name], "+")
		lacks = lacks || removed != ""
		if removed+added != "" {
			out.WriteString(sign + " " + name + "\n" + removed + added)
		}
	}
	return out.String(), lacks
}

func without(lines, others []string, sign string) (text string) {
	for _, line := range lines {
		if !slices.Contains(others, line) {
			text += "    " + sign + " " + line + "\n"
		}
	}
	return text
}

// entries returns the diff lines of each signer and rule, keyed by its heading.
func entries(p *metav1.VerdictPolicy) map[string][]string {
	all := map[string][]string{}
	add := func(entry string, given bool, key string, words ...string) {
		if given && len(words) > 0 {
			all[entry] = append(all[entry], key+": "+strings.Join(slices.Sorted(slices.Values(words)), ", "))
		}
	}
	for _, s := range p.GetSigners() {
		entry, m := "signer "+s.GetName(), s.ProtoReflect()
		if kind := m.WhichOneof(m.Descriptor().Oneofs().ByName("kind")); kind != nil {
			add(entry, true, string(kind.Name()), fmt.Sprintf("content %.6x", meta.SignerID(s)))
		}
		subject := cmp.Or(s.GetKeyless().GetSubject(), s.GetKeyless().GetSubjectPattern(),
			s.GetCertificate().GetSubject(), s.GetCertificate().GetSubjectPattern())
		add(entry, subject != "", "subject", meta.Line(subject, 300))
		add(entry, true, "repositories", s.GetRepositories()...)
		add(entry, true, "except", s.GetExcept()...)
	}
	for _, q := range p.GetRequirements() {
		entry := "signature policy " + q.GetName()
		add(entry, true, "repositories", q.GetRepositories()...)
		add(entry, true, "tags", q.GetTags()...)
		add(entry, !q.GetAll(), "signed_by", q.GetSigners()...)
		add(entry, q.GetAll(), "signed_by_all", q.GetSigners()...)
		add(entry, q.GetRefusePulls(), "pulls", "deny")
	}
	for _, g := range p.GetGates() {
		entry := "vulnerability policy " + g.GetName()
		add(entry, true, "repositories", g.GetRepositories()...)
		add(entry, true, "tags", g.GetTags()...)
		add(entry, true, "severity", meta.SeverityName(g.GetSeverity()))
		add(entry, g.GetIgnoreUnfixed(), "ignore_unfixed", "true")
		add(entry, g.GetGraceDays() > 0, "grace", fmt.Sprintf("%dd", g.GetGraceDays()))
		add(entry, g.GetRefusePulls(), "pulls", "deny")
		add(entry, g.GetDenyUnscanned(), "unscanned", "deny")
		add(entry, g.GetDenyProjectExemptions(), "project_exemptions", "deny")
		add(entry, g.GetAllowPushes(), "pushes", "allow")
	}
	return all
}
