package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// policyObjects returns the kinds that are entries of the access policy.
func policyObjects(s projectService) objectFeature {
	return objectFeature{
		kinds: map[metav1.ObjectKind]objectKind{
			metav1.ObjectKind_OBJECT_KIND_GROUP:          groupKind{},
			metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE:    accessRuleKind{},
			metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE:   initialRuleKind{},
			metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION: tagProtectionKind{},
			metav1.ObjectKind_OBJECT_KIND_ROBOT:          robotKind{},
		},
		stages: []objectStage{{orderAccess, s.writePolicy}, {orderAccess, writeRobots}, {orderLogin, writeOwnLogin}},
	}
}

// renamed returns a copy of an entry with another name.
func renamed[T proto.Message](entry T, name string) T {
	entry = proto.CloneOf(entry)
	m := entry.ProtoReflect()
	m.Set(m.Descriptor().Fields().ByName("name"), protoreflect.ValueOfString(name))
	return entry
}

// checkPolicyEntry validates the only entry of a policy.
func checkPolicyEntry(p *metav1.Policy) error {
	if errs := policy.Check(p); len(errs) > 0 {
		return errs[0].Err
	}
	return nil
}

// principalRefs returns the groups and robots among the principals.
func principalRefs(principals ...string) (refs []objectRef) {
	for _, principal := range principals {
		if name, ok := strings.CutPrefix(principal, policy.KindGroup); ok {
			refs = append(refs, objectRef{metav1.ObjectKind_OBJECT_KIND_GROUP, name})
		} else if name, ok := strings.CutPrefix(principal, policy.KindRobot); ok {
			refs = append(refs, objectRef{metav1.ObjectKind_OBJECT_KIND_ROBOT, name})
		}
	}
	return refs
}

// projectRefs returns the projects that the patterns lie in. Deleting a project removes such patterns from rules.
func projectRefs(patterns []string) (refs []objectRef) {
	for _, pattern := range patterns {
		if project, _ := splitObjectName(pattern); project != "" {
			refs = append(refs, objectRef{metav1.ObjectKind_OBJECT_KIND_PROJECT, project})
		}
	}
	return refs
}

// policyEntryScope returns the scope of a rule or protection. All projects share the names of these entries, so a project's admin
// may use only new names that start with the project. Otherwise a denial would reveal the names that others use.
func policyEntryScope(name string, patterns []string) objectScope {
	s := objectScope{project: policy.OnlyProject(patterns), review: patterns, change: patterns}
	project, _ := splitObjectName(name)
	inProject := func(p string) bool { return policy.CommonProject(p) == project }
	if !slices.ContainsFunc(patterns, inProject) || project == "" {
		s.create = []string{policy.Everything}
	}
	return s
}

type groupKind struct{}

func (groupKind) normalize(o *adminv1.Object) error {
	o.GetGroup().Name = ""
	return checkPolicyEntry(&metav1.Policy{Groups: []*metav1.Group{renamed(o.GetGroup(), o.GetName())}})
}

func (groupKind) list(v *meta.View, _ string) (out []*adminv1.Object, _ error) {
	for _, g := range v.Access().Rules().Policy().GetGroups() {
		out = append(out, &adminv1.Object{Name: g.GetName(), Spec: &adminv1.Object_Group{Group: renamed(g, "")}})
	}
	return out, nil
}

func (groupKind) scope(*meta.View, *adminv1.Object) objectScope { return projectScope("") }

func (groupKind) uses(_ *meta.View, o *adminv1.Object) []objectRef {
	return principalRefs(o.GetGroup().GetMembers()...)
}

type accessRuleKind struct{}

func (accessRuleKind) normalize(o *adminv1.Object) error {
	o.GetAccessRule().Name = ""
	if o.GetName() == policy.InitialName {
		return field.Errorf("name", "is reserved for the rule that a new cluster starts with: choose another")
	}
	return checkPolicyEntry(&metav1.Policy{Rules: []*metav1.Rule{renamed(o.GetAccessRule(), o.GetName())}})
}

func (accessRuleKind) list(v *meta.View, _ string) (out []*adminv1.Object, _ error) {
	for _, r := range v.Access().Rules().Policy().GetRules() {
		if r.GetName() != policy.InitialName {
			out = append(out, &adminv1.Object{Name: r.GetName(), Spec: &adminv1.Object_AccessRule{AccessRule: renamed(r, "")}})
		}
	}
	return out, nil
}

func (accessRuleKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	return policyEntryScope(o.GetName(), o.GetAccessRule().GetRepositories())
}

func (accessRuleKind) uses(_ *meta.View, o *adminv1.Object) []objectRef {
	return append(principalRefs(o.GetAccessRule().GetWho()...), projectRefs(o.GetAccessRule().GetRepositories())...)
}

type initialRuleKind struct{}

func (initialRuleKind) normalize(o *adminv1.Object) error {
	switch {
	case o.GetName() != policy.InitialName:
		return field.Errorf("name", "expected %s", policy.InitialName)
	case !o.GetInitialRule().GetRemoved():
		return field.Errorf("removed", "expected true: to keep the rule, omit this object")
	}
	return nil
}

func (initialRuleKind) list(v *meta.View, _ string) ([]*adminv1.Object, error) {
	if hasInitial(v.Access().Rules()) {
		return nil, nil
	}
	return []*adminv1.Object{
		{Name: policy.InitialName, Spec: &adminv1.Object_InitialRule{InitialRule: &adminv1.InitialRuleSpec{Removed: true}}},
	}, nil
}

func (initialRuleKind) scope(*meta.View, *adminv1.Object) objectScope { return projectScope("") }

func (initialRuleKind) uses(*meta.View, *adminv1.Object) []objectRef { return nil }

type tagProtectionKind struct{}

func (tagProtectionKind) normalize(o *adminv1.Object) error {
	p := o.GetTagProtection()
	p.Name, p.Owner = "", nil
	return checkPolicyEntry(&metav1.Policy{Protections: []*metav1.Protection{renamed(p, o.GetName())}})
}

func (tagProtectionKind) list(v *meta.View, _ string) (out []*adminv1.Object, _ error) {
	for _, p := range withoutOwners(v.Access().Rules().Policy().GetProtections()) {
		out = append(out, &adminv1.Object{Name: p.GetName(), Spec: &adminv1.Object_TagProtection{TagProtection: renamed(p, "")}})
	}
	return out, nil
}

func (tagProtectionKind) scope(v *meta.View, o *adminv1.Object) objectScope {
	s := policyEntryScope(o.GetName(), o.GetTagProtection().GetRepositories())
	s.change = slices.Concat(s.change, storedOwner(v.Access().Rules(), refOf(o)))
	return s
}

func (tagProtectionKind) uses(_ *meta.View, o *adminv1.Object) []objectRef {
	p := o.GetTagProtection()
	return append(principalRefs(slices.Concat(p.GetMove(), p.GetDelete())...), projectRefs(p.GetRepositories())...)
}

// entryEditor changes one section of the access policy.
type entryEditor[T namedEntry] map[string]T

func editEntries[T namedEntry](entries []T) entryEditor[T] {
	e := make(entryEditor[T], len(entries))
	for _, entry := range entries {
		e[entry.GetName()] = entry
	}
	return e
}

// set makes a change. spec is the wanted entry, without a name.
func (e entryEditor[T]) set(c *objectChange, spec T) {
	delete(e, c.name)
	if c.want != nil {
		e[c.name] = renamed(spec, c.name)
	}
}

func (e entryEditor[T]) sorted() []T {
	return slices.SortedFunc(maps.Values(e), func(a, b T) int { return cmp.Compare(a.GetName(), b.GetName()) })
}

// policyReferrers are the kinds in the access policy that can name a robot.
var policyReferrers = []metav1.ObjectKind{
	metav1.ObjectKind_OBJECT_KIND_GROUP, metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE, metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION,
}

// writePolicy makes all changes of the access policy in one revision.
func (s projectService) writePolicy(_ context.Context, p *objectPlan) error {
	kinds := append(slices.Clone(policyReferrers), metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE, metav1.ObjectKind_OBJECT_KIND_ROBOT)
	changes := filter(p.changesOf(kinds...), func(c *objectChange) bool {
		return c.kind != metav1.ObjectKind_OBJECT_KIND_ROBOT || (!strings.Contains(c.name, "/") && changesRobotSettings(c))
	})
	if len(changes) == 0 {
		return nil
	}
	now := p.view.rules().Policy()
	command := &metav1.ApplyPolicy{
		Revision: now.GetRevision(),
		Sections: []string{policy.SectionGroups, policy.SectionRules, policy.SectionProtect, policy.SectionRobots},
	}
	groups := editEntries(now.GetGroups())
	rules := editEntries(now.GetRules())
	protections := editEntries(now.GetProtections())
	robots := editEntries(now.GetRobots())
	for _, c := range changes {
		switch c.kind {
		case metav1.ObjectKind_OBJECT_KIND_GROUP:
			groups.set(c, c.want.GetGroup())
		case metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE:
			rules.set(c, c.want.GetAccessRule())
		case metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION:
			protections.set(c, c.want.GetTagProtection())
		case metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE:
			command.EndInitial = true
		default:
			robots.set(c, policyRobot(c.want))
			if c.want == nil {
				command.ForgetRobots = append(command.ForgetRobots, c.name)
			}
		}
	}
	p.checkNamedRobots(robots)
	if len(p.problems) > 0 {
		return nil
	}
	command.Policy = &metav1.Policy{
		Groups:      groups.sorted(),
		Rules:       rules.sorted(),
		Protections: protections.sorted(),
		Robots:      robots.sorted(),
	}
	if _, err := s.preview(p.view, command, false); err != nil {
		p.rejectFullAccess(command, changes)
		if len(p.problems) == 0 {
			p.rejectOneOf(changes, err)
		}
		return nil
	}
	p.run(changes, &metav1.Command{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: command}})
	return nil
}

// checkNamedRobots reports the entries that name a robot which is not among robots. A robot of another project gets the same
// message, unless the rules that the caller sees already name it.
func (p *objectPlan) checkNamedRobots(robots map[string]*metav1.Robot) {
	rules, rights := p.view.rules(), p.view.rights
	named := sync.OnceValue(func() []string { return principalsOf(p.view.reviewScope().show(rules.Policy())) })
	usable := func(name string) bool {
		owner := rules.Owner(policy.KindRobot + name)
		return robots[name] != nil && !robots[name].GetRetired() &&
			(slices.Contains(owner, policy.Everything) || rights.Allows(policy.Administer, owner...) ||
				slices.Contains(named(), policy.KindRobot+name))
	}
	advice := ": add it to the input"
	if !rights.Allows(policy.Administer, policy.Everything) {
		advice = ", or belongs to a project that you do not administer"
	}
	for _, c := range p.upserts(policyReferrers...) {
		for _, ref := range p.kinds[c.kind].uses(p.view.View, c.want) {
			if subject := policy.KindRobot + ref.name; ref.kind == metav1.ObjectKind_OBJECT_KIND_ROBOT && !usable(ref.name) {
				err := invalidField(metav1.Noun_NOUN_POLICY, fieldNaming(c.want, subject), "%s does not exist%s", subject, advice)
				p.reject(c, conflictIf(p.usesRemoved(c), err))
			}
		}
	}
}

// fieldNaming returns the field in which a group, rule or protection names a principal.
func fieldNaming(o *adminv1.Object, principal string) string {
	switch {
	case o.GetGroup() != nil:
		return "members"
	case o.GetAccessRule() != nil:
		return "who"
	case slices.Contains(o.GetTagProtection().GetMove(), principal):
		return "move"
	}
	return "delete"
}

// reviewAccess checks the permissions that result from the whole plan, and warns about likely mistakes.
func reviewAccess(_ context.Context, p *objectPlan) error {
	s, before, after := p.projects, p.before.rules(), p.view.rules()
	grants := p.upserts(metav1.ObjectKind_OBJECT_KIND_PROJECT, metav1.ObjectKind_OBJECT_KIND_MEMBER, metav1.ObjectKind_OBJECT_KIND_ROBOT)
	if s.noRules != nil && len(grants) > 0 && !after.OnlyInitial() {
		p.reject(grants[0], meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_POLICY, "%v", s.noRules))
	}
	kinds := append(slices.Clone(policyReferrers), metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE, metav1.ObjectKind_OBJECT_KIND_ROBOT)
	edited := p.changesOf(kinds...)
	if len(edited) == 0 || before.Policy() == after.Policy() {
		return nil
	}
	known, err := readAccounts(p.view.Access(), s.logins)
	if err != nil {
		return err
	}
	scope := p.before.reviewScope()
	r := policyReview{
		callerView: p.before, accounts: known, before: before, after: after, shown: scope.show(after.Policy()),
		changes: scope.diff(before.Policy(), after.Policy()), deadline: s.reviewDeadline(),
	}
	if r.hasAdmin(before) && !r.hasAdmin(after) && !p.req.GetForce() {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_POLICY,
			"no admin of ** would remain who can log in: "+
				"add one, or force the change to leave administration to the admin sockets of the nodes").See("force")
	}
	for _, loss := range r.losses() {
		verbs := strings.Join(loss.GetVerbs(), ", ")
		p.warn("without the rule initial, these users lose " + verbs + " on **: " + joinFirst(loss.GetUsers()))
	}
	p.warn(r.warnings("'remove_initial_rule: true' (in the API, an object of the kind InitialRule)")...)
	return nil
}
