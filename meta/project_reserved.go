package meta

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// An object in a project is reserved if only a registry-wide admin can create it. Since version 11, only such an admin can change or
// delete it.

func mayChangeReserved(system *metav1.System, rights policy.Rights) bool {
	return system.GetVersion() < version11 || rights.Allows(policy.Administer, policy.Everything)
}

// denyReserved returns KIND_DENIED unless the actor may change reserved objects. reason names the object, and says why it is reserved.
func (t *change) denyReserved(noun metav1.Noun, reason string) error {
	if mayChangeReserved(t.system, t.rights) {
		return nil
	}
	return Refuse(metav1.Kind_KIND_DENIED, noun, "%s, so only a registry-wide admin can change or delete it", reason)
}

// isReservedRemote reports whether only a registry-wide admin may pull from or push to a remote.
func (r *rows) isReservedRemote(name string, pull bool) bool {
	if RemoteOwners(name) != policy.Everything {
		return false
	}
	return !pull || !r.remote(name).GetShared()
}

func (t *change) mayChangeMirror(m *metav1.Mirror) error {
	if !t.isReservedRemote(m.GetRule().GetRemote(), m.GetRule().GetPull()) {
		return nil
	}
	return t.denyReserved(metav1.Noun_NOUN_MIRROR, "replication rule "+m.GetName()+": uses a registry-wide remote")
}

// mayChangeProxyAt authorizes a change of the project's proxy that serves a pattern. A new proxy below that one counts as a change,
// because it takes over some of its repositories.
func (t *change) mayChangeProxyAt(pattern string) error {
	p := t.proxyOf(pattern)
	if p == nil || p.GetRepositories() == policy.Everything || !t.isReservedRemote(p.GetRemote(), true) {
		return nil
	}
	return t.denyReserved(metav1.Noun_NOUN_PROXY, "cache "+p.GetRepositories()+": uses a remote that is not shared")
}

// mayDropRemoteLogin authorizes the deletion of a remote, which may be nil, or of its ECR login.
func (t *change) mayDropRemoteLogin(row *metav1.Remote) error {
	if row.GetEcr() == nil {
		return nil
	}
	return t.denyReserved(metav1.Noun_NOUN_REMOTE, "remote "+row.GetName()+": uses the nodes' AWS credentials")
}

// mayDropProjectAutomation authorizes dropProjectAutomation.
func (t *change) mayDropProjectAutomation(project string) (err error) {
	for _, rule := range t.reservedRulesLostWith(project) {
		if retention.Project(rule) == project {
			reason := "retention rule " + retention.FullName(rule) + ": is in the registry-wide file"
			err = cmp.Or(err, t.denyReserved(metav1.Noun_NOUN_RETENTION, reason))
		}
	}
	for _, m := range t.mirrorsUnder(project + "/") {
		if m.GetRule().GetRepositories() != project {
			err = cmp.Or(err, t.mayChangeMirror(m))
		}
	}
	for _, name := range t.namesIn(rangeRemote, project) {
		err = cmp.Or(err, t.mayDropRemoteLogin(t.remote(name)))
	}
	return err
}

// reservedRulesLostWith returns the reserved retention rules that the deletion of a project changes or deletes.
func (r *rows) reservedRulesLostWith(project string) []*metav1.RetentionRule {
	_, changed := retention.WithoutProject(r.retentionPolicy().GetRules(), project)
	reserved := reservedRules(changed, r.retentionState())
	return slices.DeleteFunc(changed, func(rule *metav1.RetentionRule) bool { return !reserved[retention.FullName(rule)] })
}

// reservedRules returns the full names of the reserved rules among rules of the registry's policy.
func reservedRules(rules []*metav1.RetentionRule, s *metav1.RetentionState) map[string]bool {
	reserved := map[string]bool{}
	for _, rule := range rules {
		reserved[retention.FullName(rule)] = true
	}
	for _, name := range s.GetDelegatedRules() {
		delete(reserved, name)
	}
	return reserved
}

// lockedRules returns the full names of the reserved retention rules, or nil if the caller may change them.
func (r *rows) lockedRules(system *metav1.System, rights policy.Rights) map[string]bool {
	if mayChangeReserved(system, rights) {
		return nil
	}
	return reservedRules(r.retentionPolicy().GetRules(), r.retentionState())
}

// Locked returns the full names of the rules that the caller may not change, even as an admin of their repositories.
func (r Retention) Locked(rights policy.Rights) map[string]bool {
	return r.v.lockedRules(r.v.system, rights)
}

// replacePolicies returns the policies that result from a SetRetention command. The registry-wide file takes over a project's rule
// that it overwrites, because a project could otherwise control a rule of that file by using its name first.
func (r *rows) replacePolicies(system *metav1.System, rights policy.Rights, before retention.Policies, c *metav1.SetRetention,
) (retention.Policies, error) {
	if system.GetVersion() >= version11 && c.GetProject() == "" && mayChangeReserved(system, rights) {
		before = withoutOverwritten(before, c.GetPolicy().GetRules())
	}
	return before.ReplaceExcept(c.GetProject(), c.GetPolicy(), rights, r.lockedRules(system, rights))
}

// withoutOverwritten returns a copy of the policies without the rules that differ from the given rule of the same full name.
func withoutOverwritten(policies retention.Policies, given []*metav1.RetentionRule) retention.Policies {
	out, next := retention.Policies{}, rulesByFullName(given)
	for project, p := range policies { // the order has no effect
		out[project] = proto.CloneOf(p)
		out[project].Rules = slices.DeleteFunc(out[project].Rules, func(rule *metav1.RetentionRule) bool {
			other := next[retention.FullName(rule)]
			return other != nil && !proto.Equal(rule, other)
		})
	}
	return out
}

func rulesByFullName(rules []*metav1.RetentionRule) map[string]*metav1.RetentionRule {
	byName := map[string]*metav1.RetentionRule{}
	for _, rule := range rules {
		byName[retention.FullName(rule)] = rule
	}
	return byName
}

// delegatedRules returns RetentionState.delegated_rules after a change of the registry's policy. That policy also holds the rules that
// an admin of several projects sets across them. A registry-wide admin takes over such a rule by changing it.
func (t runs) delegatedRules(s *metav1.RetentionState, before, after *metav1.RetentionPolicy) (names []string) {
	if t.tx.system.GetVersion() < version11 {
		return nil
	}
	old := rulesByFullName(before.GetRules())
	reserved, takesOver := reservedRules(before.GetRules(), s), mayChangeReserved(t.tx.system, t.tx.rights)
	for _, rule := range after.GetRules() {
		name := retention.FullName(rule)
		if !reserved[name] && (!takesOver || proto.Equal(rule, old[name])) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
