package meta

import (
	"fmt"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// newCacheTimeline returns a cluster at version 11, in which the project admin ann has created a cache.
func newCacheTimeline(t *testing.T) timeline {
	l := newProjectTimeline(t)
	l.do(raiseTo11, `put_remote {remote {name: "r" shared: true}}`,
		`set_project_member {project: "a" subject: "user:ann" role: "admin"}`,
		`set_project_member {project: "a" subject: "user:bob" role: "admin"}`)
	l.do(`envelope {actor {subject: "user:ann" name: "user:ann"}} ` + l.saveCache("lib/**"))
	return l
}

func (l timeline) saveCache(allow string) string {
	v := l.View()
	defer v.Close()
	return fmt.Sprintf(`set_proxy {proxy {allow: %q repositories: "a/c/**" remote: "r"} revision: %d}`,
		allow, v.proxyAt("a/c/").GetSet().GetIndex())
}

func (l timeline) expectProjectCache(want bool) {
	l.t.Helper()
	v := l.View()
	defer v.Close()
	if got := v.inProjectProxy("a/c/lib/app"); got != want {
		l.t.Errorf("the project controls the cache: got %v, expected %v", got, want)
	}
}

func TestARestoreToBeforeTheUpgradeKeepsTheControlOfACache(t *testing.T) {
	for allowedByOperator, want := range map[string]bool{"lib/**": false, "other/**": true} {
		l := newCacheTimeline(t)
		restored := l.back(l.saveCache(allowedByOperator), raiseTo12)
		restored.expectProjectCache(want)
		restored.do(`tidy {}`)
		restored.expectProjectCache(want)
	}
}

func TestTheUpgradeCountsTheCacheOfAFormerProjectAdmin(t *testing.T) {
	l := newCacheTimeline(t)
	l.do(`set_project_member {project: "a" subject: "user:ann" role: "viewer"}`, raiseTo12)
	l.expectProjectCache(true)
}

func TestARestoreKeepsARuleStoppedThatWasDeletedBeforeTheUpgrade(t *testing.T) {
	const stop = `hand_over {automations {kind: OBJECT_KIND_MIRROR name: "a/m" creator: "user:ann"}}`
	for first, want := range map[string]bool{stop: true, `tidy {}`: false} {
		l := newCacheTimeline(t)
		l.do(`put_remote {remote {name: "a/r"}}`,
			byAnn+`create_mirror {name: "a/m" rule {repositories: "a/x" remote: "a/r" remote_repositories: "x"}}`)
		v := l.back(first, `remove_mirror {name: "a/m"}`, raiseTo12).View()
		if x, _ := v.Access().Automation(metav1.ObjectKind_OBJECT_KIND_MIRROR, "a/m"); x.Creator.GetGone() != want {
			t.Errorf("after %s: got %v", first, x.Creator)
		}
		v.Close()
	}
}

func TestTheUpgradeKeepsTheCacheOfAFormerOperator(t *testing.T) {
	l := newProjectTimeline(t)
	l.do(raiseTo11, `put_remote {remote {name: "r"}}`, `set_project_member {project: "a" subject: "user:bob" role: "admin"}`)
	setRole := func(role string) {
		v := l.View()
		defer v.Close()
		l.do(fmt.Sprintf(`apply_policy {revision: %d sections: "rules" policy {rules {name: "r" who: "user:ann" role: %q repositories: "**"}}}`,
			v.rules.Policy().GetRevision(), role))
	}
	setRole("admin")
	l.do(`envelope {actor {subject: "user:ann" name: "user:ann"}} ` + l.saveCache("lib/**"))
	setRole("viewer")
	l.do(raiseTo12)
	l.expectProjectCache(false)
}
