package meta

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAProtectionDoesNotApplyToItsExceptTags(t *testing.T) {
	const rules = `apply_policy {sections: "protect" policy {
		protections {name: "fixed" repositories: "a/**" tags: "*" except_tags: ["latest", "cache-*"] move: "nobody" delete: "nobody"}
		protections {name: "other" repositories: "a/**" tags: "cache-kept" move: "nobody"}}}`
	l := newTimeline(t)
	l.do(`raise_version {version: 10}`, rules)
	for _, tag := range []string{"v1", "latest", "cache-1", "cache-kept"} {
		l.do(l.push("ann", tag, "first"))
	}
	l.expect(metav1.Kind_KIND_IMMUTABLE, l.push("ann", "v1", "second"), l.push("ann", "cache-kept", "second"), `delete_tag {repository: "a/b" tag: "v1"}`)
	l.do(l.push("ann", "latest", "second"), `delete_tag {repository: "a/b" tag: "cache-1"}`, l.push("ann", "cache-1", "second"))

	v := l.View()
	defer v.Close()
	if kept, free := deletionProtection(v.rules, "a/b", "v1"), deletionProtection(v.rules, "a/b", "latest"); kept != "fixed" || free != "" {
		t.Errorf("retention sees the protections %q and %q, expected fixed and none", kept, free)
	}
}
