package meta

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// managed returns the command that creates an object for the source git.
func managed(kind, name, command string) string {
	return fmt.Sprintf(`change_objects {steps {claims {kind: OBJECT_KIND_%s name: %q source: "git"} commands {%s}}}`, kind, name, command)
}

func newObjectTimeline(t *testing.T) timeline {
	l := newTimeline(t)
	l.do(`raise_version {version: 10}`)
	return l
}

// managedNames returns the sorted names of all objects that have a source.
func managedNames(l timeline) (names []string) {
	v := l.View()
	defer v.Close()
	for kind := range metav1.ObjectKind_name {
		sources, _ := v.ObjectSources(metav1.ObjectKind(kind), "")
		names = slices.AppendSeq(names, maps.Keys(sources))
	}
	slices.Sort(names)
	return names
}

func TestDeletingAnObjectDeletesItsSource(t *testing.T) {
	const (
		signer  = `signers {name: "s" key {pem: "k"}}`
		keepAll = `rules {name: "r" repositories: "a/**" tags: "*" keep_always: true}`
		project = `delete_project {project: "a"}`
	)
	for _, c := range []struct{ kind, name, create, remove string }{
		{"PROJECT", "b", `create_project {project: "b"}`, `delete_project {project: "b"}`},
		{"MEMBER", "a/user:ann", `set_project_member {project: "a" subject: "user:ann" role: "viewer"}`, `set_project_member {project: "a" subject: "user:ann"}`},
		{"MEMBER", "a/robot:a/bot", `set_project_member {project: "a" subject: "robot:a/bot" role: "viewer"}`, `set_project_robot {project: "a" robot {name: "bot"} edit: ENTRY_EDIT_DELETE}`},
		{"GROUP", "g", `apply_policy {revision: 1 sections: "groups" policy {groups {name: "g"}}}`, `apply_policy {revision: 2 sections: "groups"}`},
		{"ACCESS_RULE", "r", `apply_policy {revision: 1 sections: "rules" policy {rules {name: "r" who: "user:ann" role: "viewer" repositories: "a/**"}}}`, project},
		{"TAG_PROTECTION", "p", `apply_policy {revision: 1 sections: "protect" policy {protections {name: "p" repositories: "a/**" tags: "*" move: "nobody"}}}`, project},
		{"ROBOT", "ci", `apply_policy {revision: 1 sections: "robots" policy {robots {name: "ci"}}}`, `apply_policy {revision: 2 sections: "robots"}`},
		{"ROBOT", "a/ci", `set_project_robot {project: "a" robot {name: "ci"}}`, project},
		{"IMMUTABLE_TAGS", "a/p", `set_project_protection {project: "a" protection {name: "p" tags: "*" move: "nobody"}}`, project},
		{"RETENTION_RULE", "a/r", `set_retention {project: "a" policy {` + keepAll + `}}`, project},
		{"RETENTION_RULE", "a/r", `set_retention {policy {` + keepAll + `}}`, `set_retention {revision: 1 project: "a" policy {}}`},
		{"RETENTION_SCHEDULE", "*", `set_retention {policy {schedule: "@daily"}}`, `set_retention {revision: 1 policy {}}`},
		{"RETENTION_SCHEDULE", "a", `set_retention {project: "a" policy {approve_above: 5}}`, project},
		{"SIGNER", "s", `set_verdict_policy {policy {` + signer + `}}`, `set_verdict_policy {revision: 1 policy {}}`},
		{"SIGNATURE_RULE", "a/r", `set_project_policy {project: "a" policy {` + signer + ` requirements {name: "r" repositories: "a/**" signers: "s"}}}`, project},
		{"VULNERABILITY_RULE", "a/g", `set_project_policy {project: "a" policy {gates {name: "g" repositories: "a/**" severity: SEVERITY_HIGH}}}`, project},
		{"QUOTA", "a", `set_quota {project: "a" quota {tags: 1}}`, project},
		{"REMOTE", "a/hub", `put_remote {remote {name: "a/hub" url: "https://hub.invalid"}}`, `remove_remote {name: "a/hub"}`},
		{"CACHE", "a/c/**", `set_proxy {proxy {repositories: "a/c/**" remote: "hub" allow: "**"}}`, `remove_proxy {repositories: "a/c/**"}`},
		{"MIRROR", "a/m", `create_mirror {name: "a/m" rule {repositories: "a/**" remote: "hub" remote_repositories: "a/**" events: true}}`, project},
		{"WEBHOOK", "a/w", `create_webhook {webhook {name: "a/w" repositories: "a/**"}}`, `remove_webhook {name: "a/w"}`},
	} {
		t.Run(c.kind+" "+c.name, func(t *testing.T) {
			l := newObjectTimeline(t)
			l.do(`create_project {project: "a"}`, `set_project_robot {project: "a" robot {name: "bot"}}`, `put_remote {remote {name: "hub" url: "https://hub.invalid"}}`)
			l.do(managed("PROJECT", "aa", `create_project {project: "aa"}`), managed(c.kind, c.name, c.create), `update_project {project: "a" public: true}`)
			if got := managedNames(l); len(got) != 2 {
				t.Fatalf("managed objects: %q", got)
			}
			if l.do(c.remove); !slices.Equal(managedNames(l), []string{"aa"}) {
				t.Errorf("managed objects after the deletion: %q", managedNames(l))
			}
		})
	}
}

func TestChangeObjectsIsAtomicAndChecksItsClaims(t *testing.T) {
	create := managed("PROJECT", "a", `create_project {project: "a"}`)
	l := newTimeline(t)
	l.do(`raise_version {version: 9}`)
	l.expect(metav1.Kind_KIND_UNSUPPORTED, create)
	l.do(`raise_version {version: 10}`)
	l.expect(metav1.Kind_KIND_UNKNOWN, create[:len(create)-1]+` steps {commands {remove_remote {name: "none"}}}}`)
	l.do(create)
	l.expect(metav1.Kind_KIND_CONFLICT, managed("PROJECT", "a", `update_project {project: "a"}`))
	l.expect(metav1.Kind_KIND_CONFLICT, `change_objects {steps {claims {kind: OBJECT_KIND_PROJECT name: "a" existed: true source: "other"}}}`)
	l.expect(metav1.Kind_KIND_CONFLICT, `change_objects {policy_revision: 0}`)
	l.expect(metav1.Kind_KIND_INVALID, managed("QUOTA", "a", `update_project {project: "a"}`))
	l.expect(metav1.Kind_KIND_INVALID, `change_objects {steps {commands {change_objects {}}}}`)

	const asLead = `envelope {actor {subject: "user:lead"}} `
	l.do(`create_project {project: "b"}`, `set_project_member {project: "b" subject: "user:lead" role: "admin"}`)
	l.expect(metav1.Kind_KIND_DENIED, asLead+managed("QUOTA", "a", `update_project {project: "a" public: true}`))
	l.expect(metav1.Kind_KIND_DENIED, asLead+`change_objects {steps {claims {kind: OBJECT_KIND_PROJECT name: "a" existed: true previous_source: "git" source: "b/git" take_over: "a/**"}}}`)
}

func TestRestoreKeepsSourcesWithTheirObjects(t *testing.T) {
	member := func(user string) string {
		return managed("MEMBER", "a/user:"+user, `set_project_member {project: "a" subject: "user:`+user+`" role: "viewer"}`)
	}
	quota := func(project string) string {
		return managed("QUOTA", project, `set_quota {project: "`+project+`" quota {tags: 1}}`)
	}
	l := newObjectTimeline(t)
	l.do(managed("PROJECT", "a", `create_project {project: "a"}`), member("early"), quota("early"))
	// A restore takes members from the newest state, and quotas from the backup.
	r := l.back(`set_project_member {project: "a" subject: "user:early"}`, `set_quota {project: "early"}`, member("late"), quota("late"))
	if got, want := managedNames(r), []string{"a", "a/user:late", "early"}; !slices.Equal(got, want) {
		t.Errorf("managed objects: got %q, expected %q", got, want)
	}
}

func TestRestoreToAnOlderVersionDeletesSourcesWithTheirObjects(t *testing.T) {
	l := newTimeline(t)
	l.do(`raise_version {version: 9}`)
	r := l.back(`raise_version {version: 10}`, managed("GROUP", "g", `apply_policy {sections: "groups" policy {groups {name: "g"}}}`))
	r.do(`apply_policy {revision: 1 sections: "groups"}`, `apply_policy {revision: 2 sections: "groups" policy {groups {name: "g"}}}`)
	if got := managedNames(r); len(got) > 0 {
		t.Errorf("managed objects: %q", got)
	}
}

func TestOneStepSetsManyMembers(t *testing.T) {
	step := func(projects ...string) (text string) {
		for i, project := range projects {
			text += fmt.Sprintf(`commands {set_project_member {project: %q subject: "user:u%d" role: "viewer"}} `, project, i)
		}
		return `envelope {actor {subject: "user:lead"}} change_objects {steps {` + text + `}}`
	}
	l := newObjectTimeline(t)
	l.do(`create_project {project: "a"}`, `create_project {project: "b"}`, `set_project_member {project: "b" subject: "user:lead" role: "admin"}`)
	l.expect(metav1.Kind_KIND_DENIED, step("a", "a"), step("b", "a"), step("a", "b"))
	l.do(step("b", "b", "b"))
	v := l.View()
	defer v.Close()
	if got := v.rules.Project("b").GetMembers(); len(got) != 4 {
		t.Errorf("members: %v", got)
	}
}

func TestDraftKeepsAcceptedCommandsOnly(t *testing.T) {
	l := newObjectTimeline(t)
	quota := func(project string) string {
		return managed("QUOTA", project, `set_quota {project: "`+project+`" quota {tags: 1}}`)
	}
	l.do(quota("b"), quota("d"))
	v := l.View()
	defer v.Close()
	draft := v.Draft()
	rejected := `change_objects {steps {commands {set_quota {project: "d"}} commands {remove_remote {name: "none"}}}}`
	for _, text := range []string{quota("c"), rejected, `set_quota {project: "b"}`, quota("a"), quota("e"), `set_quota {project: "e"}`} {
		c := &metav1.Command{}
		if err := prototext.Unmarshal([]byte(text), c); err != nil {
			t.Fatal(err)
		}
		if _, err := draft.Apply(c); (err != nil) != (text == rejected) {
			t.Fatalf("%s: %v", text, err)
		}
	}
	for view, want := range map[*View][]string{v: {"b", "d"}, draft.View(): {"a", "c", "d"}} {
		if got := view.namesIn(rangeQuota, ""); !slices.Equal(got, want) {
			t.Errorf("quotas: got %q, expected %q", got, want)
		}
	}
}
