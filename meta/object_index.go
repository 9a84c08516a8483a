package meta

import (
	"bytes"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// objectIndex reports which objects exist. It decodes each row of rules once, so it is valid only until the next write.
type objectIndex struct {
	r        *rows
	version  uint32 // of the cluster
	rules    *policy.Rules
	verdicts *metav1.VerdictPolicy
	// retention holds the full names of the rules in each retention policy that was read, and policies the admission policies.
	// Both are keyed by project.
	retention map[string]map[string]bool
	policies  map[string]*metav1.VerdictPolicy
	// exemptions holds the names of the exemptions with each pattern that was read.
	exemptions map[string]map[string]bool
}

func newObjectIndex(r *rows, version uint32, rules *policy.Rules, verdicts *metav1.VerdictPolicy) objectIndex {
	return objectIndex{
		r: r, version: version, rules: rules, verdicts: verdicts,
		retention: map[string]map[string]bool{}, policies: map[string]*metav1.VerdictPolicy{}, exemptions: map[string]map[string]bool{},
	}
}

func (t *change) objectIndex() objectIndex {
	return newObjectIndex(&t.rows, t.system.GetVersion(), t.rules, t.verdicts)
}

// state reports whether an object exists, and returns its source.
func (x objectIndex) state(kind metav1.ObjectKind, name string) (exists bool, source string) {
	if !x.exists(kind, name) {
		return false, ""
	}
	return true, x.r.objectSource(kind, name)
}

func hasEntry[T any](sorted []*T, key func(*T) string, name string) bool {
	_, entry := findEntry(sorted, key, name)
	return entry != nil
}

func (x objectIndex) exists(kind metav1.ObjectKind, name string) bool {
	project, own, inProject := strings.Cut(name, "/")
	if !inProject {
		project, own = "", name
	}
	switch kind {
	case metav1.ObjectKind_OBJECT_KIND_PROJECT:
		return x.rules.Project(name) != nil
	case metav1.ObjectKind_OBJECT_KIND_MEMBER:
		return hasEntry(x.rules.Project(project).GetMembers(), (*metav1.ProjectMember).GetSubject, own)
	case metav1.ObjectKind_OBJECT_KIND_GROUP:
		return hasEntry(x.rules.Policy().GetGroups(), (*metav1.Group).GetName, name)
	case metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE:
		return hasEntry(x.rules.Policy().GetRules(), (*metav1.Rule).GetName, name)
	case metav1.ObjectKind_OBJECT_KIND_ROBOT:
		robot := x.rules.Robot(policy.KindRobot + name)
		return robot != nil && !robot.GetRetired()
	case metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION:
		return hasEntry(x.rules.Policy().GetProtections(), (*metav1.Protection).GetName, name)
	case metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS:
		return hasEntry(x.rules.Project(project).GetProtections(), (*metav1.Protection).GetName, own)
	case metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE:
		return x.retentionRules(project)[name] || x.retentionRules("")[name]
	case metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE:
		p := x.r.retentionPolicyOf(strings.TrimPrefix(name, "*"))
		return p.GetSchedule() != "" || p.GetApproveAbove() != 0
	case metav1.ObjectKind_OBJECT_KIND_SIGNER:
		return hasEntry(x.admissionPolicy(project).GetSigners(), (*metav1.Signer).GetName, own)
	case metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE:
		return hasEntry(x.admissionPolicy(project).GetRequirements(), (*metav1.Requirement).GetName, own)
	case metav1.ObjectKind_OBJECT_KIND_VULNERABILITY_RULE:
		return hasEntry(x.admissionPolicy(project).GetGates(), (*metav1.Gate).GetName, own)
	case metav1.ObjectKind_OBJECT_KIND_QUOTA:
		return x.r.has(nameKey(nil, rangeQuota, name))
	case metav1.ObjectKind_OBJECT_KIND_REMOTE:
		return x.r.has(nameKey(nil, rangeRemote, name))
	case metav1.ObjectKind_OBJECT_KIND_CACHE:
		return x.r.has(nameKey(nil, rangeProxy, strings.TrimSuffix(name, policy.Everything)))
	case metav1.ObjectKind_OBJECT_KIND_MIRROR:
		return x.r.has(nameKey(nil, rangeMirror, name))
	case metav1.ObjectKind_OBJECT_KIND_WEBHOOK:
		return x.r.has(nameKey(nil, rangeWebhook, name))
	case metav1.ObjectKind_OBJECT_KIND_EXEMPTION:
		return x.version >= version11 && x.exemptionNames(strings.TrimSuffix(name, own) + policy.Everything)[own]
	case metav1.ObjectKind_OBJECT_KIND_DESCRIPTION:
		l := x.r.life(name)
		return x.version >= version11 && (x.r.description(l).GetText() != "" || x.r.readme(l) != "")
	}
	return false
}

func (x objectIndex) retentionRules(project string) map[string]bool {
	if x.retention[project] == nil {
		x.retention[project] = map[string]bool{}
		for _, rule := range x.r.retentionPolicyOf(project).GetRules() {
			x.retention[project][retention.FullName(rule)] = true
		}
	}
	return x.retention[project]
}

func (x objectIndex) exemptionNames(pattern string) map[string]bool {
	if x.exemptions[pattern] == nil {
		x.exemptions[pattern] = map[string]bool{}
		for _, e := range x.r.exemptions(pattern) {
			if e.GetRepositories() == pattern {
				x.exemptions[pattern][e.GetName()] = true
			}
		}
	}
	return x.exemptions[pattern]
}

func (x objectIndex) admissionPolicy(project string) *metav1.VerdictPolicy {
	if project == "" {
		return x.verdicts
	}
	if _, read := x.policies[project]; !read {
		x.policies[project] = x.r.projectPolicy(project)
	}
	return x.policies[project]
}

var (
	policyKinds = []metav1.ObjectKind{
		metav1.ObjectKind_OBJECT_KIND_GROUP,
		metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE,
		metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION,
		metav1.ObjectKind_OBJECT_KIND_ROBOT,
	}
	projectKinds = []metav1.ObjectKind{
		metav1.ObjectKind_OBJECT_KIND_PROJECT,
		metav1.ObjectKind_OBJECT_KIND_MEMBER,
		metav1.ObjectKind_OBJECT_KIND_ROBOT,
		metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS,
	}
	retentionKinds = []metav1.ObjectKind{metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE, metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE}
	admissionKinds = []metav1.ObjectKind{
		metav1.ObjectKind_OBJECT_KIND_SIGNER,
		metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE,
		metav1.ObjectKind_OBJECT_KIND_VULNERABILITY_RULE,
	}
	// kindsInRow has the kinds of objects that are entries in a row of a key range.
	kindsInRow = [256][]metav1.ObjectKind{
		rangePolicyHistory: policyKinds, rangeProject: projectKinds, rangeRetention: retentionKinds, rangeProjectRetention: retentionKinds,
		rangeVerdictPolicy: admissionKinds, rangeProjectPolicy: admissionKinds,
		rangeExemption: {metav1.ObjectKind_OBJECT_KIND_EXEMPTION},
	}
	// kindOfRow has the kind of object that a whole row of a key range is.
	kindOfRow = [256]metav1.ObjectKind{
		rangeQuota:   metav1.ObjectKind_OBJECT_KIND_QUOTA,
		rangeRemote:  metav1.ObjectKind_OBJECT_KIND_REMOTE,
		rangeProxy:   metav1.ObjectKind_OBJECT_KIND_CACHE,
		rangeMirror:  metav1.ObjectKind_OBJECT_KIND_MIRROR,
		rangeWebhook: metav1.ObjectKind_OBJECT_KIND_WEBHOOK,
		// A description ends with its repository. Clearing it also deletes the row of its README.
		rangeRepository: metav1.ObjectKind_OBJECT_KIND_DESCRIPTION,
		rangeReadme:     metav1.ObjectKind_OBJECT_KIND_DESCRIPTION,
	}
)

// dropStaleSources deletes the sources of the objects that the command has deleted, so that a later object of the same name is
// not managed. It derives them from the command's writes, and therefore covers every way to delete an object.
func (t *change) dropStaleSources() {
	var prefixes [][]byte
	for key, w := range t.buf.writes { // the order has no effect
		kind, kinds := kindOfRow[key[0]], kindsInRow[key[0]]
		if kinds == nil && (kind == 0 || !w.del) {
			continue
		}
		name, _ := cutName([]byte(key[1:]))
		switch {
		case kind == metav1.ObjectKind_OBJECT_KIND_CACHE:
			prefixes = append(prefixes, addName(sourcePrefix(kind), name+policy.Everything))
		case key[0] == rangeReadme:
			repository, _, _ := strings.Cut(name, "@")
			prefixes = append(prefixes, addName(sourcePrefix(kind), repository))
		case key[0] == rangeExemption && name == policy.Everything:
			name = ""
		case kind != 0:
			prefixes = append(prefixes, addName(sourcePrefix(kind), name))
		case key[0] == rangePolicyHistory:
			prefixes = append(prefixes, prefixKey(nil, rangeDelegated))
		}
		for _, kind := range kinds {
			prefixes = append(prefixes, append(sourcePrefix(kind), namePrefix(name)...))
			if name != "" {
				prefixes = append(prefixes, addName(sourcePrefix(kind), name))
			}
		}
	}
	if len(prefixes) == 0 {
		return
	}
	var stale [][]byte
	index := t.objectIndex()
	for _, prefix := range prefixes {
		t.scan(prefix, nil, func(k, _ []byte) bool {
			if name, _ := cutName(k[2:]); !index.exists(metav1.ObjectKind(k[1]), name) {
				stale = append(stale, bytes.Clone(k))
			}
			return true
		})
	}
	for _, key := range stale {
		t.del(key)
	}
}

func delegatedKey(kind metav1.ObjectKind, name string) []byte {
	return addName([]byte{rangeDelegated, byte(kind)}, name)
}

// recordDelegated records the entries that the next revision of the access policy adds, unless the actor is an admin of **.
func (t *change) recordDelegated(next *metav1.Policy) {
	if t.system.GetVersion() < version10 || t.rights.Allows(policy.Administer, policy.Everything) {
		return
	}
	before := t.objectIndex()
	record := func(kind metav1.ObjectKind, name string) {
		if !before.exists(kind, name) {
			t.put(delegatedKey(kind, name), &metav1.DelegatedEntry{Revision: next.GetRevision() + 1})
		}
	}
	for _, rule := range next.GetRules() {
		record(metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE, rule.GetName())
	}
	for _, p := range next.GetProtections() {
		record(metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION, p.GetName())
	}
	for _, robot := range slices.DeleteFunc(slices.Clone(next.GetRobots()), (*metav1.Robot).GetRetired) {
		record(metav1.ObjectKind_OBJECT_KIND_ROBOT, robot.GetName())
	}
}

// DelegatedAfter returns the rules, protections and robots of the access policy that admins of less than ** have added after a
// revision, and since version 10.
func (a Access) DelegatedAfter(revision uint64) (*metav1.Policy, error) {
	out, p := &metav1.Policy{}, a.rules.Policy()
	a.r.scan(prefixKey(nil, rangeDelegated), nil, func(k, value []byte) bool {
		var row metav1.DelegatedEntry
		if !a.r.decode(k, value, &row) || row.GetRevision() <= revision {
			return true
		}
		switch name, _ := cutName(k[2:]); metav1.ObjectKind(k[1]) {
		case metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE:
			out.Rules = appendEntry(out.Rules, p.GetRules(), (*metav1.Rule).GetName, name)
		case metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION:
			out.Protections = appendEntry(out.Protections, p.GetProtections(), (*metav1.Protection).GetName, name)
		default:
			out.Robots = appendEntry(out.Robots, p.GetRobots(), (*metav1.Robot).GetName, name)
		}
		return true
	})
	return out, a.r.err
}

// appendEntry appends the entry of a sorted list that has a name, if there is one.
func appendEntry[T any](to, sorted []*T, key func(*T) string, name string) []*T {
	if _, entry := findEntry(sorted, key, name); entry != nil {
		return append(to, entry)
	}
	return to
}
