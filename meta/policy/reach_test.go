package policy

import (
	"fmt"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestReachOmitsRepositoriesOfOtherActions(t *testing.T) {
	rules := Compile(&metav1.Policy{Revision: 1, Rules: []*metav1.Rule{
		{Name: "audit", Who: []string{"user:u"}, Role: "auditor", Repositories: []string{Everything}},
		{Name: "own", Who: []string{"user:u"}, Role: "viewer", Repositories: []string{"team/**"}},
		{Name: "open", Who: []string{Anonymous}, Role: "viewer", Repositories: []string{"open/**"}},
	}})
	for want, limit := range map[string]*metav1.Limit{
		"[open/** team/**]":  nil,
		"[open/** team/app]": {Role: "viewer", Repositories: []string{"team/app"}},
		"[open/**]":          {Role: "auditor", Repositories: []string{Everything}},
	} {
		if got := fmt.Sprint(rules.For(Identity{Subject: "user:u"}, limit).Reach(Pull)); got != want {
			t.Errorf("within %v: got %s, expected %s", limit, got, want)
		}
	}
}
