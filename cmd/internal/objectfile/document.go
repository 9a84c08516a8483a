package objectfile

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/internal/accessfile"
	"github.com/pontoon-registry/pontoon/cmd/retentionfile"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The top-level keys that are not lists of objects.
const (
	sectionMembers   = "members"
	sectionInitial   = "remove_initial_rule"
	sectionRetention = "retention"
)

// allProjects is the name of the registry-wide retention schedule.
const allProjects = "*"

// document is one YAML document of a file.
type document struct {
	*file
	// r collects the problems of the document's structure.
	r        *yamlfile.Reader
	sections yamlfile.Section
}

// newDocument recognizes the kind of a document and reads its top-level keys. It returns nil if there are none.
func (f *file) newDocument(root *yaml.Node) *document {
	d := &document{file: f, r: f.reader.Part(root)}
	switch keys := keysOf(root); {
	case root.Kind != yaml.MappingNode: // it may be a secret, so its text is not shown
		d.r.Fail(root.Line, "", "expected sections such as projects, robots or webhooks")
		f.failAll(d.r.Err())
		return nil
	case keys["algorithm"] != nil:
		d.parseHarbor()
	case isRetentionFile(keys):
		d.sections = yamlfile.Section{sectionRetention: root}
	default:
		d.sections = d.r.Section("", root, append(sectionKeys(), "$schema")...)
		delete(d.sections, "$schema")
		onlyAccess := len(d.sections) > 0 && onlyHas(d.sections, policy.SectionGroups, policy.SectionRules, policy.SectionProtect)
		f.ImplyRobots = f.ImplyRobots || onlyAccess
	}
	return d
}

func onlyHas(s yamlfile.Section, keys ...string) bool {
	return !slices.ContainsFunc(slices.Collect(maps.Keys(s)), func(key string) bool {
		return !slices.Contains(keys, key) && !strings.HasPrefix(key, "x-")
	})
}

// isRetentionFile tells a file of retention rules from one of access rules. Both have the key rules.
func isRetentionFile(top yamlfile.Section) bool {
	isAccessRule := func(n *yaml.Node) bool { return lineOfKey(n, "who") > 0 || lineOfKey(n, "role") > 0 }
	rules := top["rules"]
	return top["schedule"] != nil || top["approve_above"] != nil ||
		(rules != nil && onlyHas(top, "rules") && len(rules.Content) > 0 && !slices.ContainsFunc(rules.Content, isAccessRule))
}

// parse parses either the section signers or all other sections.
func (d *document) parse(signers bool) {
	for _, key := range sectionKeys() {
		n := d.sections[key]
		switch {
		case n == nil || signers != (key == "signers"):
		case key == sectionInitial:
			d.add(n, parseInitialRule)
		case d.isEmpty(key, n):
		case key == sectionMembers:
			d.r.Pairs(key, n, d.parseMembers)
		case key == policy.SectionGroups:
			d.r.Pairs(key, n, func(name, members *yaml.Node) {
				d.add(name, func(e *entry) []*adminv1.Object {
					group := accessfile.ParseGroup(e.Reader, name, members)
					return one(name.Value, &adminv1.Object{Spec: &adminv1.Object_Group{Group: group}})
				})
			})
		case key == sectionRetention:
			d.parseRetention(n)
		default:
			k := kinds[slices.IndexFunc(kinds, func(k kind) bool { return plainSection(k.section) == plainSection(key) })]
			for _, item := range d.r.Items(d.sections, key) {
				d.add(item, k.parse)
			}
		}
	}
	if !signers {
		d.failAll(d.r.Err())
	}
}

// isEmpty reports whether n has no entries. An omitted value is a problem, because the file may be truncated.
func (d *document) isEmpty(key string, n *yaml.Node) bool {
	if yamlfile.Null(n) {
		d.r.Fail(n.Line, key, "is empty, so the file may be truncated. Omit the key, or write []")
		return true
	}
	return n.Kind != yaml.ScalarNode && len(n.Content) == 0
}

func (d *document) parseMembers(project, members *yaml.Node) {
	if d.isEmpty(sectionMembers, members) {
		return
	}
	d.r.Pairs(sectionMembers, members, func(subject, role *yaml.Node) {
		d.add(subject, func(e *entry) []*adminv1.Object {
			if strings.Contains(project.Value, "/") {
				e.Unexpected(project, sectionMembers, "the name of a project")
			}
			member := &adminv1.MemberSpec{Role: e.Text("role", role)}
			return one(project.Value+"/"+subject.Value, &adminv1.Object{Spec: &adminv1.Object_Member{Member: member}})
		})
	})
}

// parseRetention parses the section retention, or a whole file of retention rules.
func (d *document) parseRetention(n *yaml.Node) {
	s := d.r.Section(sectionRetention, n, "schedule", "approve_above", "rules", "projects")
	addSchedule := func(project string, n *yaml.Node, s yamlfile.Section) {
		d.add(n, func(e *entry) []*adminv1.Object {
			return retentionSchedule(project, retentionfile.ParseSettings(e.Reader, s))
		})
	}
	if s["schedule"] != nil || s["approve_above"] != nil {
		addSchedule(cmp.Or(d.Project, allProjects), n, s)
	}
	if s["projects"] != nil && !d.isEmpty("projects", s["projects"]) {
		d.r.Pairs("projects", s["projects"], func(project, settings *yaml.Node) {
			addSchedule(project.Value, settings, d.r.Section("projects", settings, "schedule", "approve_above"))
		})
	}
	for _, item := range d.r.Items(s, "rules") {
		d.add(item, parseRetentionRule)
	}
}

// parseHarbor converts a retention policy that was exported from Harbor.
func (d *document) parseHarbor() {
	converted, err := retentionfile.Parse(d.path, d.r.Body, d.Project)
	if d.failAll(err) {
		return
	}
	for _, text := range converted.Warnings {
		d.warn(0, "", text)
	}
	d.add(d.r.Root, func(*entry) (objects []*adminv1.Object) {
		for _, rule := range converted.Policy.GetRules() {
			objects = append(objects, retentionRule(&adminv1.RetentionRuleSpec{Rule: rule})...)
		}
		if converted.Policy.GetSchedule() != "" {
			objects = append(objects, retentionSchedule(d.Project, converted.Policy)...)
		}
		return objects
	})
}

func retentionSchedule(project string, p *metav1.RetentionPolicy) []*adminv1.Object {
	spec := &adminv1.RetentionScheduleSpec{Schedule: p.GetSchedule(), ApproveAbove: p.GetApproveAbove()}
	return one(project, &adminv1.Object{Spec: &adminv1.Object_RetentionSchedule{RetentionSchedule: spec}})
}

// one returns a list with the object o, which it names.
func one(name string, o *adminv1.Object) []*adminv1.Object {
	o.Name = name
	return []*adminv1.Object{o}
}
