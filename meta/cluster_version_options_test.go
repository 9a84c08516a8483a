package meta

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const protectExceptRC = `apply_policy {sections: "protect" policy {
	protections {name: "releases" repositories: "**" tags: "v*" except_tags: "v*-rc" move: "nobody"}}}`

func TestStoredExceptTagsApplyFromVersion10(t *testing.T) {
	l := newTimeline(t)
	l.do(`raise_version {version: 9}`, protectExceptRC, l.push("ann", "v1-rc", "first"))
	l.do(`apply_policy {revision: 1 sections: "groups" policy {groups {name: "g" members: "user:ann"}}}`)
	reopened, err := Open(imported(t, l.State))
	closed(t, err)
	defer func() { closed(t, reopened.Close()) }()
	for _, node := range []timeline{l, {reopened, t}} {
		node.expect(metav1.Kind_KIND_IMMUTABLE, l.push("ann", "v1-rc", "second"))
		node.do(`raise_version {version: 10}`, l.push("ann", "v1-rc", "second"))
	}
}

func TestViewsSeeAStoredOptionFromItsVersion(t *testing.T) {
	l := newTimeline(t)
	l.do(`raise_version {version: 9}`, `put_remote {remote {name: "up" url: "https://up.example.com"}}`,
		`set_proxy {proxy {repositories: "hub/**" remote: "up" allow: "**" min_age: 5 keep_removed_tags: true}}`)
	before := l.View()
	defer before.Close()
	expect := func(v *View, visible bool) {
		t.Helper()
		if p := v.proxyOf("hub/app"); p == nil || (p.GetMinAge() > 0) != visible || p.GetKeepRemovedTags() != visible {
			t.Errorf("version %d: got %v", v.system.GetVersion(), p)
		}
	}
	expect(before, false) // fills the row cache
	l.do(`raise_version {version: 10}`)
	after := l.View()
	defer after.Close()
	expect(after, true)
	expect(before, false)
	_, err := before.Try(&metav1.Command{Kind: &metav1.Command_SetProxy{SetProxy: &metav1.SetProxy{Proxy: after.proxyOf("hub/app")}}})
	if KindOf(err) != metav1.Kind_KIND_UNSUPPORTED {
		t.Errorf("Try at version 9: got %v", err)
	}
}

func TestARaisedVersionAppliesToTheRestOfItsEntry(t *testing.T) {
	l := newTimeline(t)
	l.do(`raise_version {version: 9}`)
	p := &metav1.Protection{
		Name: "p", Repositories: []string{"**"}, Tags: []string{"*"}, ExceptTags: []string{"dev"}, Move: []string{"nobody"},
	}
	change := &metav1.ApplyPolicy{Sections: []string{"protect"}, Policy: &metav1.Policy{Protections: []*metav1.Protection{p}}}
	index, _ := l.Applied()
	mustApply(t, l.State, entryOf(t, index+1,
		&metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: 10}}},
		&metav1.Command{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: change}}))
	l.do(l.push("ann", "dev", "first"), l.push("ann", "dev", "second"))
}

func TestARestoreToAnOlderVersionKeepsTheOptionsOfTheNewestPolicies(t *testing.T) {
	l := newTimeline(t)
	l.do(`raise_version {version: 9}`)
	r := l.back(`raise_version {version: 10}`, protectExceptRC)
	r.do(r.push("ann", "v1-rc", "first"), r.push("ann", "v1-rc", "second"))
}
