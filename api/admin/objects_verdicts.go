package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// verdictKinds are the kinds of the entries in a signature and vulnerability policy.
var verdictKinds = []metav1.ObjectKind{
	metav1.ObjectKind_OBJECT_KIND_SIGNER, metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE, metav1.ObjectKind_OBJECT_KIND_VULNERABILITY_RULE,
}

func verdictObjects(c Config) objectFeature {
	if c.Signatures == nil {
		return objectFeature{}
	}
	s := verdictService{signatures: c.Signatures}
	f := objectFeature{
		kinds:  map[metav1.ObjectKind]objectKind{},
		stages: []objectStage{{orderSettings, s.writePolicies}, {orderCleanup, warnOfPolicies}},
	}
	for _, kind := range verdictKinds {
		f.kinds[kind] = verdictKind(kind)
	}
	return f
}

// verdictKind is one of verdictKinds.
type verdictKind metav1.ObjectKind

func (verdictKind) normalize(o *adminv1.Object) error {
	project, _ := splitObjectName(o.GetName())
	var whole []string
	if project != "" {
		whole = []string{policyScope(project)}
	}
	p := &metav1.VerdictPolicy{}
	if s := o.GetSigner(); s != nil {
		normalizeSigner(s)
		if slices.ContainsFunc(signerTexts(s), func(text *string) bool { return strings.Contains(*text, "PRIVATE KEY") }) {
			return errors.New("contains a private key: give only the public key or the certificates")
		}
	}
	if r := o.GetSignatureRule(); r != nil {
		r.Name = ""
		if len(r.GetRepositories()) == 0 {
			r.Repositories = whole
		}
		for _, name := range slices.Compact(slices.Sorted(slices.Values(r.GetSigners()))) { // writePolicies checks that they exist
			p.Signers = append(p.Signers, &metav1.Signer{Name: name, Kind: &metav1.Signer_Key{}})
		}
	}
	if g := o.GetVulnerabilityRule(); g != nil {
		g.Name = ""
		if len(g.GetRepositories()) == 0 {
			g.Repositories = whole
		}
	}
	addVerdictEntry(p, o)
	return checkVerdictEntry(o, p)
}

// checkVerdictEntry validates a policy that consists of an object and placeholders for its signers.
func checkVerdictEntry(o *adminv1.Object, p *metav1.VerdictPolicy) error {
	err := meta.CheckVerdictPolicy(p)
	if project, _, inProject := strings.Cut(o.GetName(), "/"); inProject {
		err = meta.CheckProjectPolicy(project, p)
	}
	entry, ok := errors.AsType[*meta.PolicyError](err)
	switch {
	case !ok:
		return err
	case entry.Section == "signers" && o.GetSigner() == nil:
		return field.Errorf("signers", "got %.80q, expected the name of a signer in the same policy, without the project", entry.Name)
	}
	return entry.Err
}

// signerTexts returns the fields of a signer that have the content of a file.
func signerTexts(s *metav1.Signer) (texts []*string) {
	switch {
	case s.GetKey() != nil:
		return []*string{&s.GetKey().Pem}
	case s.GetCertificate() != nil:
		return []*string{&s.GetCertificate().Roots}
	case s.GetKeyless() != nil:
		return []*string{&s.GetKeyless().TrustedRoot}
	}
	for _, store := range s.GetNotation().GetStores() {
		texts = append(texts, &store.Pem)
	}
	return texts
}

// normalizeSigner ends each file with one newline, as policy files do. A signer's ID depends on these texts, and a new ID requires
// all signatures to be verified again.
func normalizeSigner(s *metav1.Signer) {
	s.Name, s.Id = "", nil
	for _, text := range signerTexts(s) {
		*text = strings.TrimSpace(strings.ReplaceAll(strings.TrimPrefix(*text, "\uFEFF"), "\r\n", "\n")) + "\n"
	}
}

// addVerdictEntry appends an object, which may be nil, to its section of a policy.
func addVerdictEntry(p *metav1.VerdictPolicy, o *adminv1.Object) {
	_, name := splitObjectName(o.GetName())
	switch spec := proto.CloneOf(o).GetSpec().(type) {
	case *adminv1.Object_Signer:
		spec.Signer.Name, p.Signers = name, append(p.Signers, spec.Signer)
	case *adminv1.Object_SignatureRule:
		spec.SignatureRule.Name, p.Requirements = name, append(p.Requirements, spec.SignatureRule)
	case *adminv1.Object_VulnerabilityRule:
		spec.VulnerabilityRule.Name, p.Gates = name, append(p.Gates, spec.VulnerabilityRule)
	}
}

// verdictPolicyOf returns a copy of a project's policy, or of the registry's if project is empty. The copy is never nil.
func verdictPolicyOf(v *meta.View, project string) (p *metav1.VerdictPolicy, err error) {
	p = v.VerdictPolicy()
	if project != "" {
		p, err = v.ProjectPolicy(project)
	}
	return proto.CloneOf(cmp.Or(p, &metav1.VerdictPolicy{})), err
}

func (k verdictKind) list(v *meta.View, first string) (out []*adminv1.Object, err error) {
	projects := []string{first}
	if first == "" {
		projects, _, err = v.ProjectsWithPolicy("", math.MaxInt32, func(string) bool { return true })
	}
	for _, project := range append(projects, "") {
		p, readErr := verdictPolicyOf(v, project)
		err = cmp.Or(err, readErr)
		prefix := strings.TrimPrefix(project+"/", "/")
		switch metav1.ObjectKind(k) {
		case metav1.ObjectKind_OBJECT_KIND_SIGNER:
			for _, s := range p.GetSigners() {
				out = append(out, &adminv1.Object{Name: prefix + s.GetName(), Spec: &adminv1.Object_Signer{Signer: s}})
				normalizeSigner(s)
			}
		case metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE:
			for _, r := range p.GetRequirements() {
				out = append(out, &adminv1.Object{Name: prefix + r.GetName(), Spec: &adminv1.Object_SignatureRule{SignatureRule: r}})
				r.Name = ""
			}
		default:
			for _, g := range p.GetGates() {
				out = append(out, &adminv1.Object{
					Name: prefix + g.GetName(),
					Spec: &adminv1.Object_VulnerabilityRule{VulnerabilityRule: g},
				})
				g.Name = ""
			}
		}
	}
	return out, err
}

func (verdictKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	project, _ := splitObjectName(o.GetName())
	return projectScope(project)
}

func (verdictKind) uses(_ *meta.View, o *adminv1.Object) (refs []objectRef) {
	prefix := o.GetName()[:strings.IndexByte(o.GetName(), '/')+1]
	for _, name := range o.GetSignatureRule().GetSigners() {
		refs = append(refs, objectRef{metav1.ObjectKind_OBJECT_KIND_SIGNER, prefix + name})
	}
	return refs
}

// groupByProject groups changes by the project in their names.
func groupByProject(changes []*objectChange) map[string][]*objectChange {
	groups := map[string][]*objectChange{}
	for _, c := range changes {
		project, _ := splitObjectName(c.name)
		groups[project] = append(groups[project], c)
	}
	return groups
}

// writePolicies sets each changed policy with one command.
func (s verdictService) writePolicies(_ context.Context, p *objectPlan) error {
	groups := groupByProject(p.changesOf(verdictKinds...))
	for _, project := range slices.Sorted(maps.Keys(groups)) {
		next, err := verdictPolicyOf(p.view.View, project)
		if err != nil {
			return err
		}
		revision := next.GetRevision()
		next.Source, next.Revision, next.Applied = "", 0, nil // the file no longer describes the policy
		for _, c := range groups[project] {
			removeVerdictEntry(next, c.objectRef)
			addVerdictEntry(next, c.want)
		}
		if !s.checkChangedEntries(p, project, next, groups[project]) {
			continue
		}
		if project != "" && p.rejectFullPolicy(project, next, groups[project]) {
			continue
		}
		command := &metav1.Command{
			Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Revision: revision, Policy: next}},
		}
		if project != "" {
			command.Kind = &metav1.Command_SetProjectPolicy{
				SetProjectPolicy: &metav1.SetProjectPolicy{Project: project, Revision: revision, Policy: next},
			}
		}
		p.run(groups[project], command)
	}
	return nil
}

func removeVerdictEntry(p *metav1.VerdictPolicy, ref objectRef) {
	switch _, name := splitObjectName(ref.name); ref.kind {
	case metav1.ObjectKind_OBJECT_KIND_SIGNER:
		p.Signers = slices.DeleteFunc(p.Signers, func(s *metav1.Signer) bool { return s.GetName() == name })
	case metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE:
		p.Requirements = slices.DeleteFunc(p.Requirements, func(r *metav1.Requirement) bool { return r.GetName() == name })
	default:
		p.Gates = slices.DeleteFunc(p.Gates, func(g *metav1.Gate) bool { return g.GetName() == name })
	}
}

// checkChangedEntries reports the signers that cannot verify anything, and the rules whose signers next lacks. It returns false if
// there are any.
func (s verdictService) checkChangedEntries(p *objectPlan, project string, next *metav1.VerdictPolicy, changes []*objectChange) bool {
	known := len(p.problems)
	for _, c := range changes {
		if signer := c.want.GetSigner(); signer != nil {
			if err := s.checkSigner(project, signer); err != nil {
				p.reject(c, invalid(metav1.Noun_NOUN_VERDICT, "%w", err))
				p.markUnconditional(c)
			}
		}
		for _, name := range c.want.GetSignatureRule().GetSigners() {
			if !slices.ContainsFunc(next.GetSigners(), func(s *metav1.Signer) bool { return s.GetName() == name }) {
				err := invalidField(metav1.Noun_NOUN_VERDICT, "signers", "no signer is named %s: add it to the input",
					strings.TrimPrefix(project+"/"+name, "/"))
				p.reject(c, conflictIf(p.usesRemoved(c), err))
			}
		}
	}
	return len(p.problems) == known
}

// warnOfPolicies adds the warnings about new and changed rules. They depend on the caches, which are written later than policies.
func warnOfPolicies(_ context.Context, p *objectPlan) error {
	changed := &metav1.VerdictPolicy{}
	for _, c := range p.upserts(verdictKinds...) {
		if r := proto.CloneOf(c.want.GetSignatureRule()); r != nil {
			r.Name, changed.Requirements = c.name, append(changed.Requirements, r)
		}
		if g := proto.CloneOf(c.want.GetVulnerabilityRule()); g != nil {
			g.Name, changed.Gates = c.name, append(changed.Gates, g)
		}
	}
	if proto.Size(changed) == 0 {
		return nil
	}
	warnings, _, err := policyWarnings(p.view.View, "", changed)
	p.warn(warnings...)
	return err
}
