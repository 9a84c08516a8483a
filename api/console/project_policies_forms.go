package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// policyEntry is a signer or a rule.
type policyEntry interface {
	proto.Message
	GetName() string
}

// entryForm describes the form of one kind of policy entry.
type entryForm struct {
	kind, newTitle string
	// old is the entry that the URL names. It is a nil pointer for a new entry.
	old          policyEntry
	fields, more formFields
	// store puts the submitted entry into policyEditor.own, and returns the policy to preview.
	store func(name string) (*metav1.VerdictPolicy, error)
}

// edit returns the page that adds an entry, or edits the entry that the URL names.
func (e *policyEditor) edit(f entryForm) (*page, error) {
	v, name, title := e.v, e.v.query("name"), e.v.text(f.newTitle)
	switch {
	case name == "":
		f.fields = slices.Insert(f.fields, 0, formField{Name: "name", Key: "policies.name", Required: true})
	case f.old.GetName() == "":
		return v.gone(e.at.URL, name)
	default:
		title = v.text("policies.edit", name)
	}
	name = cmp.Or(name, v.form("name"))
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(f.old)
	form := &inputForm{
		ID: "save-" + f.kind, Key: "frame.button.save", Cancel: e.at.URL, Seen: fingerprint(encoded), Fields: f.fields, More: f.more,
		Do: func() error {
			res, err := e.set(e.own, false)
			if err != nil {
				return err
			}
			return v.doneWith(e.at.URL, warningsAbout(res, f.kind, name), "policies.saved", name)
		},
	}
	form.withReview(v, func() (element, string, error) {
		p, err := f.store(name)
		if err != nil {
			return nil, "", err
		}
		whole, err := e.set(e.own, true) // all rules decide pulls, and the first call gets the most time
		if err != nil {
			return nil, "", err
		}
		res, err := e.set(p, true)
		return group{policyEffect(res), warnings(whole.GetPulls().GetSummary())}, reviewOfPulls(p, whole.GetPulls()), err
	})
	return &page{Title: title, Object: e.object(e.own, f.kind, f.old.GetName()), Body: []element{form}}, err
}

// reviewOfPulls returns the fingerprint of a change that may stop pulls, or "". It omits the affected images, because constant
// pushes would then prevent saving.
func reviewOfPulls(change proto.Message, pulls *adminv1.PullComparison) string {
	if pulls.GetDenied()+pulls.GetPending()+pulls.GetUnchecked() == 0 {
		return ""
	}
	return fingerprint(change, pulls.GetDenied() > 0)
}

// warningsAbout returns the warnings that say that the rule which was just saved may have no effect.
func warningsAbout(res *adminv1.SetVerdictPolicyResponse, kind, name string) (out []string) {
	for _, w := range res.GetRuleWarnings() {
		sameKind := kind != signerEntry && w.GetVulnerabilityRule() == (kind == vulnerabilityRuleEntry)
		if sameKind && w.GetRule() == name {
			out = append(out, w.GetMessage())
		}
	}
	return out
}

func (e *policyEditor) set(p *metav1.VerdictPolicy, preview bool) (*adminv1.SetVerdictPolicyResponse, error) {
	res, err := invoke(e.v, e.api.SetProjectPolicy, &adminv1.SetProjectPolicyRequest{
		Project:  e.at.Name(),
		Policy:   p,
		Revision: e.own.GetRevision(),
		Preview:  preview,
	})
	return res.GetResult(), err
}

// policyEffect shows which existing tags would violate the previewed rules.
func policyEffect(res *adminv1.SetVerdictPolicyResponse) element {
	examples := &table{Key: "policies.violating", Columns: []column{{Key: "policies.violating"}, {Key: "policies.reason", Text: true}}}
	for _, tag := range res.GetExamples() {
		name := words.ImageName(tag)
		failed := slices.DeleteFunc(tag.GetRulings(), func(r *adminv1.Ruling) bool { return r.GetStanding() != "unmet" })
		examples.add(name, []element{code(name), stacked(each(failed, func(r *adminv1.Ruling) element { return english(r.GetWhy()) }))})
	}
	summary := good
	if res.GetUnmet() > 0 {
		summary = warn
	}
	return group{
		note(summary, group{
			tr("policies.effect", number(res.GetTags()), number(res.GetUnmet())),
			when(res.GetUntagged() > 0, tr("policies.effect.untagged", number(res.GetUntagged()))),
			when(res.GetPending() > 0, tr("policies.effect.pending", number(res.GetPending()))),
			when(res.GetUnmet() > 0 && res.GetPullsRefused() == 0, tr("policies.effect.kept")),
		}),
		when(res.GetPullsRefused() > 0, note(bad, tr("policies.effect.pulls", number(res.GetPullsRefused())))),
		warnings(res.GetWarnings()),
		when(len(examples.Rows) > 0, examples),
	}
}

func (e *policyEditor) signerForm() (*page, error) {
	v, old := e.v, named(e.own.GetSigners(), e.v.query("name"))
	if old.GetCertificate() != nil || old.GetNotation() != nil {
		return nil, badRequest("policies.file.only")
	}
	f := entryForm{
		kind: signerEntry, newTitle: "policies.key.new", old: old,
		fields: formFields{{Name: "key", Key: "policies.key", Kind: areaField, Value: old.GetKey().GetPem(), Required: true}},
		more:   formFields{{Name: "repositories", Key: "policies.signer.repositories", Value: strings.Join(old.GetRepositories(), " ")}},
	}
	k := old.GetKeyless()
	keyless := k != nil || (old == nil && v.query("type") == "keyless")
	if keyless {
		f.newTitle, f.fields = "policies.keyless.new", formFields{
			{Name: "issuer", Key: "policies.issuer", Value: k.GetIssuer(), Required: true},
			{Name: "subject", Key: "policies.subject", Value: k.GetSubject() + k.GetSubjectPattern(), Required: true},
			{Name: "regexp", Key: "policies.regexp", Kind: checkField, Value: checked(k.GetSubjectPattern() != "")},
			{Name: "trusted_root", Key: "policies.root", Kind: areaField, Value: k.GetTrustedRoot(), Required: true},
		}
	}
	for name := range v.r.PostForm {
		if strings.Contains(v.form(name), "PRIVATE KEY") {
			v.r.PostForm.Del(name) // the form must not show it again
			f.store = func(string) (*metav1.VerdictPolicy, error) { return nil, badRequest("policies.private") }
			return e.edit(f)
		}
	}
	f.store = func(name string) (*metav1.VerdictPolicy, error) {
		s := &metav1.Signer{Name: name, Repositories: v.formList("repositories"), Except: old.GetExcept()}
		// A policy file also ends each text with one newline, so both give the signer the same ID.
		s.Kind = &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: v.formText("key") + "\n"}}
		if keyless {
			k := &metav1.KeylessSigner{Issuer: v.form("issuer"), Subject: v.form("subject"), TrustedRoot: v.formText("trusted_root") + "\n"}
			if v.form("regexp") != "" {
				k.Subject, k.SubjectPattern = "", k.GetSubject()
			}
			s.Kind = &metav1.Signer_Keyless{Keyless: k}
		}
		e.own.Signers = append(withoutEntry(e.own.GetSigners(), old.GetName()), s)
		return &metav1.VerdictPolicy{Signers: e.own.GetSigners(), Requirements: e.own.GetRequirements()}, nil
	}
	return e.edit(f)
}

// ruleFields returns the fields that all rules have, around those of one kind of rule.
func (e *policyEditor) ruleFields(old policyRule, own ...formField) formFields {
	return slices.Concat(formFields{
		{
			Name:     "repositories",
			Key:      "policies.repositories",
			Value:    cmp.Or(strings.Join(old.GetRepositories(), " "), e.at.Pattern()),
			Required: true,
		},
		{Name: "tags", Key: "policies.tags", Value: strings.Join(old.GetTags(), " ")},
	}, own, formFields{{Name: "deny_pulls", Key: "policies.pulls.field", Kind: checkField, Value: checked(old.GetRefusePulls())}})
}

func (e *policyEditor) signatureRuleForm() (*page, error) {
	v, old := e.v, named(e.own.GetRequirements(), e.v.query("name"))
	var signers []string
	for _, s := range e.own.GetSigners() {
		signers = append(signers, s.GetName())
	}
	chosen := old.GetSigners()
	switch {
	case len(signers) == 0:
		return &page{Title: v.text("policies.signature.new"), Body: []element{
			note(info, group{tr("policies.signer.first"), anchor(e.at.link(signerEntry), tr("policies.key.new"))}),
		}}, nil
	case len(signers) == 1:
		chosen = signers
	}
	return e.edit(entryForm{
		kind: signatureRuleEntry, newTitle: "policies.signature.new", old: old,
		fields: e.ruleFields(old,
			formField{Name: "signers", Key: "policies.signed.field", Kind: checksField, Choices: signers, Value: strings.Join(chosen, " ")},
			formField{Name: "all", Key: "policies.all", Kind: checkField, Value: checked(old.GetAll())}),
		store: func(name string) (*metav1.VerdictPolicy, error) {
			r := &metav1.Requirement{
				Name: name, Repositories: v.formList("repositories"), Tags: v.formList("tags"), RefusePulls: v.form("deny_pulls") != "",
				Signers: v.formList("signers"), All: v.form("all") != "",
			}
			if len(r.GetSigners()) == 0 {
				return nil, badRequest("policies.signer.choose")
			}
			e.own.Requirements = append(withoutEntry(e.own.GetRequirements(), old.GetName()), r)
			return &metav1.VerdictPolicy{Signers: e.own.GetSigners(), Requirements: []*metav1.Requirement{r}}, nil
		},
	})
}

func (e *policyEditor) vulnerabilityRuleForm() (*page, error) {
	v, old := e.v, named(e.own.GetGates(), e.v.query("name"))
	return e.edit(entryForm{
		kind: vulnerabilityRuleEntry, newTitle: "policies.vulnerability.new", old: old,
		fields: e.ruleFields(old,
			formField{
				Name:      "severity",
				Key:       "policies.severity",
				Kind:      selectField,
				Choices:   []string{"critical", "high", "medium", "low", "negligible"},
				ChoiceKey: "look.word.",
				Value:     meta.SeverityName(cmp.Or(old.GetSeverity(), metav1.Severity_SEVERITY_HIGH)),
			},
			formField{Name: "grace", Key: "policies.grace", Kind: numberField, Value: strconv.Itoa(int(old.GetGraceDays()))},
			formField{Name: "ignore_unfixed", Key: "policies.unfixed", Kind: checkField, Value: checked(old.GetIgnoreUnfixed())},
			formField{Name: "allow_pushes", Key: "policies.pushes", Kind: checkField, Value: checked(old.GetAllowPushes())},
			formField{Name: "deny_unscanned", Key: "policies.unscanned", Kind: checkField, Value: checked(old.GetDenyUnscanned())}),
		store: func(name string) (*metav1.VerdictPolicy, error) {
			grace, err := strconv.ParseUint(cmp.Or(v.form("grace"), "0"), 10, 32)
			if err != nil {
				return nil, badRequest("policies.bad.days")
			}
			g := &metav1.Gate{
				Name: name, Repositories: v.formList("repositories"), Tags: v.formList("tags"), RefusePulls: v.form("deny_pulls") != "",
				GraceDays: uint32(grace), IgnoreUnfixed: v.form("ignore_unfixed") != "", DenyUnscanned: v.form("deny_unscanned") != "",
				AllowPushes: v.form("allow_pushes") != "",
			}
			g.Severity, _ = meta.ParseSeverity(v.form("severity")) // the API rejects a missing severity
			e.own.Gates = append(withoutEntry(e.own.GetGates(), old.GetName()), g)
			return &metav1.VerdictPolicy{Gates: []*metav1.Gate{g}}, nil
		},
	})
}

// removal returns the page that removes a signer or a rule.
func (e *policyEditor) removal() (*page, error) {
	v, p, name, consequence := e.v, e.own, e.v.query("name"), tr("policies.remove.rule")
	before, entry := proto.Size(p), e.object(p, v.query("kind"), name)
	var users []string
	switch v.query("kind") {
	case signerEntry:
		p.Signers, consequence = withoutEntry(p.GetSigners(), name), tr("policies.remove.signer")
		for _, r := range p.GetRequirements() {
			if slices.Contains(r.GetSigners(), name) {
				users = append(users, r.GetName())
			}
		}
	case signatureRuleEntry:
		p.Requirements = withoutEntry(p.GetRequirements(), name)
	case vulnerabilityRuleEntry:
		p.Gates = withoutEntry(p.GetGates(), name)
	}
	switch title := v.text("policies.remove", name); {
	case proto.Size(p) == before:
		return v.gone(e.at.URL, name)
	case len(users) > 0:
		return &page{Title: title, Object: entry, Body: []element{note(warn, tr("policies.remove.used", code(users...)))}}, nil
	default:
		return confirmation(title, &inputForm{ID: "remove", Key: "frame.button.remove", Cancel: e.at.URL, Do: func() error {
			if _, err := e.set(p, false); err != nil {
				return err
			}
			return v.done(e.at.URL, "policies.removed", name)
		}}, paragraph(consequence)).about(entry.kind, entry.name), nil
	}
}

func (c *Console) exemptionForm(v *visit, at place) (*page, error) {
	return &page{Title: v.text("policies.exemption.new"), Body: []element{&inputForm{
		ID: "save-exemption", Key: "frame.button.save", Cancel: at.URL,
		Fields: formFields{
			{Name: "id", Key: "policies.cve", Value: v.query("id"), Required: true},
			{
				Name:     "repositories",
				Key:      "policies.exemption.repositories",
				Value:    cmp.Or(v.query("repositories"), at.Pattern()),
				Required: true,
			},
			{Name: "days", Key: "policies.days", Kind: numberField, Value: "30", Required: true},
			{Name: "reason", Key: "policies.reason", Required: true},
		},
		More: formFields{{Name: "package", Key: "policies.package"}},
		Do: func() error {
			days, err := strconv.ParseUint(v.form("days"), 10, 15)
			if err != nil || days == 0 {
				return badRequest("policies.bad.days")
			}
			if !strings.HasPrefix(v.form("repositories"), at.Name()+"/") {
				return badRequest("policies.bad.scope", at.Pattern())
			}
			e := &adminv1.Exemption{
				Id: v.form("id"), Package: v.form("package"), Repositories: v.form("repositories"), Reason: v.form("reason"),
				Until: timestamppb.New(time.Now().Add(time.Duration(days) * 24 * time.Hour)),
			}
			e.Name = strings.ToLower(strings.ReplaceAll(strings.TrimSuffix(e.GetId()+"-"+e.GetPackage(), "-"), ":", "-")) // as in the CLI
			res, err := invoke(v, c.api.Verdict.SetExemption, &adminv1.SetExemptionRequest{Exemption: e})
			if err != nil {
				return err
			}
			return v.doneWith(at.URL, res.GetWarnings(), "policies.saved", e.GetId())
		},
	}}}, nil
}

func (c *Console) exemptionRemoval(v *visit, at place) (*page, error) {
	all, err := c.exemptionsOf(v, at)
	if err != nil {
		return nil, err
	}
	e := &adminv1.Exemption{Name: v.query("name"), Repositories: v.query("repositories")}
	if !slices.ContainsFunc(all, func(o *adminv1.Exemption) bool {
		return o.GetName() == e.GetName() && o.GetRepositories() == e.GetRepositories()
	}) {
		return v.gone(at.URL, e.GetName())
	}
	title := v.text("policies.remove", e.GetName())
	preview := func() (element, string, error) {
		res, err := invoke(v, c.api.Verdict.SetExemption, &adminv1.SetExemptionRequest{Exemption: e, DryRun: true})
		changes := res.GetPulls().GetSummary()
		shown := group{warnings(changes), when(len(changes) == 0, note(good, tr("policies.effect.none")))}
		return shown, reviewOfPulls(e, res.GetPulls()), err
	}
	form := &inputForm{ID: "remove", Key: "frame.button.remove", Cancel: at.URL, Do: func() error {
		if _, err := invoke(v, c.api.Verdict.SetExemption, &adminv1.SetExemptionRequest{Exemption: e}); err != nil {
			return err
		}
		return v.done(at.URL, "policies.removed", e.GetName())
	}}
	return confirmation(title, form.withReview(v, preview), paragraph(tr("policies.remove.exemption", code(e.GetRepositories())))), nil
}
