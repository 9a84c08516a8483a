package meta

import (
	"fmt"
	"strings"
	"testing"
)

func TestOnlyALossOfAccessIsARevocation(t *testing.T) {
	const (
		member  = `set_project_member {project: "a" %[2]s}`
		project = `update_project {project: "a" %[2]s}`
		robot   = `set_project_robot {project: "a" robot {name: "ci" %[2]s}}`
		rule    = `apply_policy {revision: %d sections: "rules" policy {rules {name: "r" role: "developer" who: "user:ann" %s}}}`
		group   = `apply_policy {revision: %d sections: "groups" policy {groups {name: "g" members: "user:ann" %s}}}`
		gate    = `set_verdict_policy {revision: %d policy {gates {name: "g" repositories: "a/**" severity: SEVERITY_HIGH %s}}}`
		signed  = `set_project_policy {project: "a" revision: %d policy {` + twoSigners + `requirements {name: "r" repositories: "a/**" %s}}}`
		denying = `set_verdict_policy {revision: %d policy {gates {name: "g" repositories: "a/**" refuse_pulls: true severity: %s}}}`
		exempt  = `set_exemption {exemption {name: "e" repositories: "a/**" id: "CVE-1" reason: "r" until: %[2]s}}`
	)
	const settings = openTermWith + `%[2]s}}`
	// The change from wide to narrow is a revocation, and the opposite change is not.
	for _, c := range []struct{ command, wide, narrow string }{
		{member, `subject: "user:ann" role: "developer"`, `subject: "user:ann"`},
		{member, `subject: "user:ann" role: "developer"`, `subject: "user:ann" role: "viewer"`},
		{project, `public: true description: "text"`, `public: false`},
		{robot, `role: "developer" description: "text"`, `role: "viewer"`},
		{robot, `role: "viewer"`, `role: "viewer" from: "192.0.2.0/24"`},
		{robot, `role: "viewer" from: "192.0.0.0/16"`, `role: "viewer" from: "192.0.2.0/24"`},
		{settings, ``, `forbid_public: true`},
		{settings, `forbid_anonymous_push: true`, `forbid_public: true`},
		{settings, `require_totp: "admins"`, `require_totp: "all"`},
		{settings, ``, `local_disabled: true`},
		{robot, `role: "developer"`, `role: "developer" tags: "dev-*"`},
		{rule, `repositories: "b/**"`, `repositories: "b/app"`},
		{rule, `repositories: "b/**" who: "user:ben"`, `repositories: "b/**"`},
		{group, `members: "user:ben"`, ``},
		{gate, ``, `refuse_pulls: true`},
		{signed, `signers: "ci"`, `signers: "ci" refuse_pulls: true`},
		{denying, `SEVERITY_HIGH`, `SEVERITY_LOW`},
		{denying, `SEVERITY_HIGH grace_days: 1`, `SEVERITY_HIGH`},
		{denying, `SEVERITY_HIGH ignore_unfixed: true`, `SEVERITY_HIGH`},
		{denying, `SEVERITY_HIGH tags: "prod"`, `SEVERITY_HIGH`},
		{denying, `SEVERITY_HIGH`, `SEVERITY_HIGH repositories: "b/**"`},
		{denying, `SEVERITY_HIGH`, `SEVERITY_HIGH deny_unscanned: true`},
		{denying, `SEVERITY_HIGH`, `SEVERITY_HIGH deny_project_exemptions: true`},
		{signed, `signers: ["ci", "qa"] refuse_pulls: true`, `signers: "ci" refuse_pulls: true`},
		{signed, `signers: ["ci", "qa"] refuse_pulls: true`, `signers: ["ci", "qa"] all: true refuse_pulls: true`},
		{signed, `signers: "ci" all: true refuse_pulls: true`, `signers: ["ci", "qa"] all: true refuse_pulls: true`},
		{exempt, fmt.Sprint(2 * hour), fmt.Sprint(hour)},
		{exempt, fmt.Sprint(hour), "0"},
	} {
		l := newProjectTimeline(t)
		l.do(raiseTo11, `raise_version {version: 12}`)
		var before int64
		for step, fields := range []string{c.wide, c.narrow, c.wide} {
			revision := step
			if c.command == rule || c.command == group {
				revision++
			}
			command := fmt.Sprintf(c.command, revision, fields)
			l.do(command)
			v := l.View()
			clock, _, err := v.Timelines()
			v.Close()
			want := step == 1 || (step == 0 && strings.Contains(command, "refuse_pulls"))
			if revokes := clock.GetRevokedWallTime() != before; err != nil || revokes != want {
				t.Errorf("step %d: %s: got %v, %v", step, command, revokes, err)
			}
			before = clock.GetRevokedWallTime()
		}
	}
}

func TestATimelineKeepsItsFirstRevocation(t *testing.T) {
	l := newRobotTimeline(t)
	l.do(raiseTo11, `raise_version {version: 12}`, revokeRobotCI, deleteRobotCI)
	v := l.View()
	defer v.Close()
	clock, all, err := v.Timelines()
	if err != nil || len(all) != 1 || all[0].GetFirstRevokedWallTime() == 0 || all[0].GetFirstRevokedWallTime() >= clock.GetRevokedWallTime() {
		t.Errorf("got %v, %v, %v", clock, all, err)
	}
}

const openTermWith = `open_term {term: 99 node_id: "n1" settings {grace: 1 upload_lifetime: 1 security {name: "auth" value: "local"} `

func TestAMoveToFewerReadersIsARevocation(t *testing.T) {
	for to, want := range map[string]bool{"a/c": false, "private/b": true} {
		l := newProjectTimeline(t)
		l.do(raiseTo11, `raise_version {version: 12}`, `create_project {project: "private"}`, l.push("ann", "v1", "x"),
			fmt.Sprintf(`start_rename {from: "a/b" repository: %q}`, to), RenameStep("a/b", to).String())
		v := l.View()
		if clock, _, err := v.Timelines(); err != nil || (clock.GetRevokedWallTime() != 0) != want {
			t.Errorf("%s: got %v, %v", to, clock, err)
		}
		v.Close()
	}
}

func TestARestoreKeepsTheNewestSafeguards(t *testing.T) {
	l := newProjectTimeline(t)
	l.do(raiseTo11, `raise_version {version: 12}`)
	l = l.back(openTermWith + `forbid_public: true}}`)
	l.do(openTermWith + `}}`)
	v := l.View()
	defer v.Close()
	if system, err := v.System(); err != nil || !system.GetSettings().GetForbidPublic() || !system.GetSettings().GetInherited() {
		t.Errorf("got %v, %v", system, err)
	}
}
