package meta

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const byAnn = `envelope {actor {subject: "user:ann"}} `

func TestOnlyRegistryWideAdminsChangeReservedObjects(t *testing.T) {
	rule := func(fields string) string {
		return `{name: "a/m" rule {repositories: "a/x" remote_repositories: "x" ` + fields + `}}`
	}
	proxy := func(pattern, remote string) string {
		return `set_proxy {proxy {allow: "**" repositories: "` + pattern + `" remote: "` + remote + `"}}`
	}
	const deleteProject, removeProxy = `delete_project {project: "a"}`, `remove_proxy {repositories: "a/hub/**"}`
	const removeMirror, pause = `remove_mirror {name: "a/m"}`, `steer_mirror {name: "a/m" steering: STEERING_PAUSE}`
	const keepRule = `set_retention {policy {rules {name: "r" repositories: "a/**" tags: "*" keep_always: true}}}`
	for _, c := range []struct {
		create   string
		reserved bool
		changes  []string
	}{
		{"create_mirror " + rule(`remote: "shared"`), true, []string{removeMirror, pause, deleteProject, "update_mirror " + rule(`remote: "a/r"`)}},
		{"create_mirror " + rule(`remote: "private" pull: true`), true, []string{removeMirror}},
		{"create_mirror " + rule(`remote: "shared" pull: true`), false, []string{removeMirror, pause}},
		{"create_mirror " + rule(`remote: "a/r"`), false, []string{removeMirror, deleteProject}},
		{proxy("a/hub/**", "private"), true, []string{removeProxy, deleteProject, proxy("a/hub/library/**", "a/r")}},
		{proxy("a/hub/**", "shared"), false, []string{removeProxy}},
		{`put_remote {remote {name: "a/ecr" ecr {}}}`, true, []string{`remove_remote {name: "a/ecr"}`, deleteProject}},
		{keepRule, true, []string{deleteProject}},
	} {
		for _, change := range c.changes {
			before := newProjectTimeline(t)
			before.do(`set_project_member {project: "a" subject: "user:ann" role: "admin"}`, `put_remote {remote {name: "a/r"}}`,
				`put_remote {remote {name: "private"}}`, `put_remote {remote {name: "shared" shared: true}}`, c.create)
			l := before.back()
			before.do(byAnn + change) // version 10 reserves nothing
			l.do(raiseTo11)
			if !c.reserved {
				l.do(byAnn + change)
				continue
			}
			l.expect(metav1.Kind_KIND_DENIED, byAnn+change)
			l.do(change)
		}
	}
}

func TestAnonymousLimitsStartWithVersion11(t *testing.T) {
	for _, setting := range []string{"forbid_public", "forbid_anonymous_push"} {
		l := newProjectTimeline(t)
		l.do(`open_term {term: 9 settings {grace: 1 upload_lifetime: 1 `+setting+`: true}}`,
			`apply_policy {revision: 1 sections: "rules" policy {rules {name: "open" who: "anonymous" role: "developer" repositories: "**"}}}`,
			l.push("ben", "v1", "{}"))
		restored := l.back(raiseTo11)
		l.expect(metav1.Kind_KIND_DENIED, l.push("ben", "v2", "{}"))
		restored.expect(metav1.Kind_KIND_DENIED, l.push("ben", "v2", "{}"))
	}
}
