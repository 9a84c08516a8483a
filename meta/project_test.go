package meta

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func newProjectTimeline(t *testing.T) timeline {
	l := newTimeline(t)
	l.do(`raise_version {version: 10}`, `apply_policy {end_initial: true}`, `create_project {project: "a"}`,
		`set_project_member {project: "a" subject: "user:ann" role: "developer"}`)
	return l
}

func TestRestoreTakesProjectsFromTheNewestState(t *testing.T) {
	l := newProjectTimeline(t).back(`set_project_member {project: "a" subject: "user:ann"}`, `set_project_member {project: "a" subject: "user:ben" role: "developer"}`)
	l.expect(metav1.Kind_KIND_DENIED, l.push("ann", "v1", "{}"))
	l.do(l.push("ben", "v1", "{}"))
}

func TestProjectRobotIsInvalidBeforeVersion10(t *testing.T) {
	l := newTimeline(t)
	l.do(`raise_version {version: 9}`)
	l.expect(metav1.Kind_KIND_INVALID, `disable_subject {subject: "robot:a/ci" disabled: true}`)
}

func TestDeletingAProjectKeepsRegistryWideImmutability(t *testing.T) {
	l := newProjectTimeline(t)
	l.do(`apply_policy {revision: 1 sections: "protect" policy {protections {name: "all" repositories: "**" tags: "v*" move: "nobody"}}}`,
		l.push("ann", "v1", "{}"), `delete_repository {repository: "a/b" limit: 100 judged: 1000}`, `delete_project {project: "a"}`,
		`create_project {project: "a"}`, `set_project_member {project: "a" subject: "user:ben" role: "developer"}`)
	l.expect(metav1.Kind_KIND_IMMUTABLE, l.push("ben", "v1", "{ }"))
}

func TestFirstProjectMakesLoginsDependOnTheState(t *testing.T) {
	l := newTimeline(t)
	l.do(`raise_version {version: 10}`, `create_project {project: "a" public: true}`)
	v := l.View()
	defer v.Close()
	if !l.HasRules() || v.Access().Rules().OnlyInitial() {
		t.Error("a cluster with a public project behaves like one without access rules")
	}
}

func TestDeletedProjectLeavesNoRows(t *testing.T) {
	s := newStoryRunner(t)
	s.must(`init version=10
term n=1
create_project {project: "doomed"}
set_project_robot {project: "doomed" robot {name: "ci" role: "developer"}}
issue_secret {subject: "robot:doomed/ci" secret {sha256: "0123456789abcdef0123456789abcdef"}}
disable_subject {subject: "robot:doomed/ci" disabled: true}
create_project {project: "other"}
set_project_member {project: "other" subject: "robot:doomed/ci" role: "viewer"}
set_project_protection {project: "other" protection {name: "p" tags: "v*" move: "robot:doomed/ci"}}
remote name=doomed/r
mirror name=doomed/m repos=doomed/app remote=doomed/r
webhook name=doomed/w repos=doomed/**
set_proxy {proxy {repositories: "doomed/hub/**" remote: "doomed/r" allow: "**"}}
set_quota {project: "doomed" quota {tags: 1}}
set_retention {project: "doomed" policy {schedule: "@daily"}}
set_exemption {exemption {name: "e" repositories: "doomed/**" id: "CVE-1" reason: "r" until: 1000000000000}}
delete_project {project: "doomed"}`)
	v := s.state.View()
	defer v.Close()
	v.scanRange([]byte{1}, []byte{0xff}, func(key, value []byte) bool {
		if key[0] != rangeEvent && key[0] != rangeProjectStart && bytes.Contains(slices.Concat(key, value), []byte("doomed")) {
			t.Errorf("%s: %q = %q", rangeName(key[0]), key, value)
		}
		return true
	})
}

func TestNewProtectionStopsAPreviewedRepositoryDeletion(t *testing.T) {
	l := newProjectTimeline(t)
	l.do(l.push("ann", "v1", "{}"))
	previewed, _ := l.Applied()
	l.do(`set_project_protection {project: "a" protection {name: "p" tags: "v*" delete: "nobody"}}`)
	l.expect(metav1.Kind_KIND_CONFLICT, fmt.Sprintf(`delete_repository {repository: "a/b" limit: 100 judged: %d}`, previewed))
}
