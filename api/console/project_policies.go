package console

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The kinds of policy entries. Each is also the path of the page that edits such an entry.
const signerEntry, signatureRuleEntry, vulnerabilityRuleEntry = "signer", "signature-rule", "vulnerability-rule"

var policyKinds = map[string]metav1.ObjectKind{
	signerEntry:            signerKind,
	signatureRuleEntry:     signatureRuleKind,
	vulnerabilityRuleEntry: vulnerabilityRuleKind,
}

func (c *Console) routePolicies() {
	c.projectTab("policies", c.withPolicy(c.policyOverview))
	c.projectTab("policies/"+signerEntry, c.withPolicy((*policyEditor).signerForm))
	c.projectTab("policies/"+signatureRuleEntry, c.withPolicy((*policyEditor).signatureRuleForm))
	c.projectTab("policies/"+vulnerabilityRuleEntry, c.withPolicy((*policyEditor).vulnerabilityRuleForm))
	c.projectTab("policies/remove", c.withPolicy((*policyEditor).removal))
	c.projectTab("policies/exemption", c.exemptionForm)
	c.projectTab("policies/exemption/remove", c.exemptionRemoval)
}

// policyEditor shows and changes the policy of one project during one request.
type policyEditor struct {
	v   *visit
	at  place
	api adminv1connect.ProjectPolicyServiceClient
	// own is the project's policy, which the forms modify before they send it. registry has the registry-wide rules.
	own, registry *metav1.VerdictPolicy
}

func (c *Console) withPolicy(build func(*policyEditor) (*page, error)) pageBuilder {
	return func(v *visit, at place) (*page, error) {
		e := &policyEditor{v: v, at: at, api: c.api.ProjectPolicy, own: &metav1.VerdictPolicy{}}
		res, err := invoke(v, e.api.GetProjectPolicy, &adminv1.GetProjectPolicyRequest{Project: at.Name()})
		if err != nil {
			return nil, err
		}
		proto.Merge(e.own, res.GetPolicy())
		e.registry, e.own.Source = res.GetRegistry(), "" // after a change, the file no longer describes the policy
		return build(e)
	}
}

// object identifies an entry of own or of registry.
func (e *policyEditor) object(p *metav1.VerdictPolicy, kind, name string) objectRef {
	if p == e.own {
		name = e.at.Name() + "/" + name
	}
	return objectRef{policyKinds[kind], name}
}

func (c *Console) policyOverview(e *policyEditor) (*page, error) {
	exemptions, err := c.exemptionsOf(e.v, e.at)
	if err != nil {
		return nil, err
	}
	add := func(key, id, path string, pairs ...string) action {
		return action{Key: key, ID: id, Icon: "plus", Href: e.at.link(path, pairs...), Hidden: e.at.readOnly()}
	}
	signers, signatureRules, vulnerabilityRules := e.tables(e.own, "policies.own.", !e.at.readOnly())
	return &page{Help: tr("policies.help"), Body: []element{
		section{Title: tr("policies.own.signers"), Help: tr("policies.signers.help"), Body: []element{signers}, Actions: []action{
			add("policies.key.new", "new-signer", signerEntry),
			add("policies.keyless.new", "new-keyless-signer", signerEntry, "type", "keyless"),
		}},
		section{Title: tr("policies.own.signature"), Help: tr("policies.signature.help"), Body: []element{signatureRules},
			Actions: []action{add("policies.signature.new", "new-signature-rule", signatureRuleEntry)}},
		section{Title: tr("policies.own.vulnerability"), Help: tr("policies.vulnerability.help"), Body: []element{vulnerabilityRules},
			Actions: []action{add("policies.vulnerability.new", "new-vulnerability-rule", vulnerabilityRuleEntry)}},
		section{Title: tr("policies.exemptions"), Help: tr("policies.exemptions.help"), Body: []element{exemptionTable(e.at, exemptions)},
			Actions: []action{add("policies.exemption.new", "new-exemption", "exemption")}},
		c.immutableTagsSection(e.v, e.at),
		e.registrySection(),
	}}, nil
}

func (e *policyEditor) registrySection() element {
	s := section{Title: tr("policies.registry"), Help: tr("policies.registry.help")}
	signers, signatureRules, vulnerabilityRules := e.tables(e.registry, "policies.registry.", false)
	for _, t := range []*table{signatureRules, signers, vulnerabilityRules} {
		if len(t.Rows) > 0 {
			t.Columns[0].Key = t.Key // the tables share one heading
			s.Body = append(s.Body, t)
		}
	}
	if len(s.Body) == 0 {
		s.Body = []element{paragraph(tr("policies.registry.none"))}
	}
	return s
}

// tables lists the entries of a policy. keys is the prefix of the translation keys of the tables' names.
func (e *policyEditor) tables(p *metav1.VerdictPolicy, keys string, editable bool) (signers, signatureRules, vulnerabilityRules *table) {
	actions := func(kind, name string, hasForm bool) []action {
		return []action{
			{Key: "frame.button.edit", Href: e.at.link(kind, "name", name), Hidden: !editable || !hasForm},
			{Key: "frame.button.remove", Href: e.at.link("remove", "kind", kind, "name", name), Hidden: !editable},
		}
	}
	ruleColumns := func() []column {
		return []column{
			{Key: "act.name"},
			{Key: "policies.scope", Text: true},
			{Key: "policies.requires", Text: true},
			{Key: "policies.pulls", Text: true},
		}
	}
	signers = &table{
		Key:     keys + "signers",
		Empty:   "policies.signers.none",
		Columns: []column{{Key: "act.name"}, {Key: "policies.identity", Text: true}},
	}
	signatureRules = &table{Key: keys + "signature", Empty: "policies.signature.none", Columns: ruleColumns()}
	vulnerabilityRules = &table{Key: keys + "vulnerability", Empty: "policies.vulnerability.none", Columns: ruleColumns()}
	for _, s := range p.GetSigners() {
		signers.addObject(e.object(p, signerEntry, s.GetName()), s.GetName(), []element{plain(s.GetName()), signerIdentity(s)},
			actions(signerEntry, s.GetName(), s.GetKey() != nil || s.GetKeyless() != nil)...)
	}
	for _, r := range p.GetRequirements() {
		signatureRules.addObject(e.object(p, signatureRuleEntry, r.GetName()), r.GetName(), ruleCells(r, requiredSigners(r)),
			actions(signatureRuleEntry, r.GetName(), true)...)
	}
	for _, g := range p.GetGates() {
		vulnerabilityRules.addObject(e.object(p, vulnerabilityRuleEntry, g.GetName()), g.GetName(), ruleCells(g, gateTerms(g)),
			actions(vulnerabilityRuleEntry, g.GetName(), true)...)
	}
	return signers, signatureRules, vulnerabilityRules
}

// policyRule is a signature rule or a vulnerability rule.
type policyRule interface {
	GetName() string
	GetRepositories() []string
	GetTags() []string
	GetRefusePulls() bool
}

func ruleCells(r policyRule, requires element) []element {
	tags, pulls := tr("policies.tags.all"), badge(neutral, tr("policies.pulls.warn"))
	if len(r.GetTags()) > 0 {
		tags = tr("policies.tags.some", code(r.GetTags()...))
	}
	if r.GetRefusePulls() {
		pulls = badge(warn, tr("policies.pulls.deny"))
	}
	return []element{plain(r.GetName()), stacked{code(r.GetRepositories()...), muted(tags)}, requires, pulls}
}

func requiredSigners(r *metav1.Requirement) element {
	if r.GetAll() {
		return tr("policies.signed.all", code(r.GetSigners()...))
	}
	return trCount("policies.signed.any", len(r.GetSigners()), code(r.GetSigners()...))
}

func gateTerms(g *metav1.Gate) element {
	return lines(
		tr("policies.below", tr("look.word."+meta.SeverityName(g.GetSeverity()))),
		when(g.GetIgnoreUnfixed(), muted(tr("policies.unfixed"))),
		when(g.GetGraceDays() > 0, muted(tr("policies.grace.shown", trCount("time.days", g.GetGraceDays())))),
		when(g.GetDenyUnscanned(), muted(tr("policies.unscanned"))),
		when(g.GetAllowPushes(), muted(tr("policies.pushes"))),
		when(g.GetDenyProjectExemptions(), muted(tr("policies.exemptions.denied"))))
}

func signerIdentity(s *metav1.Signer) element {
	var kind element
	switch k, c := s.GetKeyless(), s.GetCertificate(); {
	case k != nil:
		kind = tr("policies.kind.keyless", code(k.GetSubject()+k.GetSubjectPattern()), code(k.GetIssuer()))
	case c != nil:
		kind = tr("policies.kind.certificate", code(c.GetSubject()+c.GetSubjectPattern()))
	case s.GetNotation() != nil:
		kind = tr("policies.kind.notation")
	default:
		kind = trCount("policies.kind.key", strings.Count(s.GetKey().GetPem(), "-----BEGIN "))
	}
	return lines(kind, when(len(s.GetRepositories()) > 0, muted(tr("policies.trusted", code(s.GetRepositories()...)))))
}

// lines stacks the elements that are not nil.
func lines(all ...element) element {
	return stacked(slices.DeleteFunc(all, func(e element) bool { return e == nil }))
}

// exemptionsOf returns the exemptions that apply in a project, including the registry-wide ones.
func (c *Console) exemptionsOf(v *visit, at place) ([]*adminv1.Exemption, error) {
	if !at.Permissions.Has(string(policy.Pull)) { // an auditor may not see vulnerabilities
		return nil, nil
	}
	res, err := invoke(v, c.api.Verdict.ListExceptions, &adminv1.ListExceptionsRequest{})
	return slices.DeleteFunc(res.GetExemptions(), func(e *adminv1.Exemption) bool {
		return e.GetRepositories() != policy.Everything && !strings.HasPrefix(e.GetRepositories(), at.Name()+"/")
	}), err
}

func exemptionTable(at place, all []*adminv1.Exemption) element {
	t := &table{Key: "policies.exemptions", Empty: "policies.exemptions.none", Columns: []column{
		{Key: "policies.cve"},
		{Key: "policies.scope", Text: true},
		{Key: "policies.reason", Text: true},
		{Key: "policies.until", Text: true},
	}}
	if !at.Permissions.Has(string(policy.Pull)) {
		t.Empty = "policies.exemptions.hidden"
	}
	for _, e := range all {
		ignored := when(len(e.GetIgnoredBy()) > 0, badge(warn, tr("policies.ignored", code(e.GetIgnoredBy()...))))
		t.add(e.GetName(), []element{
			lines(plain(e.GetId()), code(e.GetPackage()), ignored), lines(code(e.GetRepositories()), shortened(e.GetDigest())),
			lines(plain(e.GetReason()), muted(plain(e.GetSet().GetBy()))), ago(e.GetUntil()),
		}, action{
			Key: "frame.button.remove", Href: at.link("exemption/remove", "name", e.GetName(), "repositories", e.GetRepositories()),
			Hidden: at.readOnly() || e.GetRepositories() == policy.Everything,
		})
	}
	return t
}
