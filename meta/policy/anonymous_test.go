package policy

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAnonymousLimitAppliesToEveryKindOfCaller(t *testing.T) {
	open := &metav1.Rule{Name: "open", Who: []string{Anonymous, "user:named"}, Role: "maintainer", Repositories: []string{"a/**"}}
	for _, limit := range []AnonymousLimit{AnonymousUnlimited, AnonymousNoPush, AnonymousNoAccess} {
		rules := Compile(nil).WithAnonymousLimit(limit).WithPolicy(&metav1.Policy{Rules: []*metav1.Rule{open}})
		for name, rights := range map[string]Rights{
			"anonymous":      rules.For(Identity{Subject: Anonymous}, nil),
			"other user":     rules.For(Identity{Subject: "user:other"}, nil),
			"limited token":  rules.For(Identity{Subject: "user:named"}, &metav1.Limit{Role: "viewer", Repositories: []string{"b"}}),
			"external token": rules.For(Identity{Subject: KindForeign + Anonymous, Grants: []Access{{"a/x", Pull}, {"a/x", Push}}}, nil),
		} {
			pull, push := rights.Allows(Pull, "a/x"), rights.Allows(Push, "a/x")
			if pull != (limit != AnonymousNoAccess) || push != (limit == AnonymousUnlimited) {
				t.Errorf("limit %d, %s: pull is %v, and push is %v", limit, name, pull, push)
			}
		}
		if !rules.For(Identity{Subject: "user:named"}, nil).Allows(Push, "a/x") {
			t.Errorf("limit %d: a user that the rule names may not push", limit)
		}
	}
}
