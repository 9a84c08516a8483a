package doctor

import (
	"strings"
	"testing"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestFindingsNameTheProcedureAndTheMembersProblem(t *testing.T) {
	all := diagnoseQuorum(&adminv1.GetStatusResponse{
		Cluster: &adminv1.ClusterStatus{Voters: 3, Leader: "a"},
		Members: []*adminv1.Member{{Name: "b", Voter: true, WriteProblem: "has too little disk space"}},
	}, false)
	all = all.withJobs([]*adminv1.JobHealth{{Name: "store", Problems: []*adminv1.JobProblem{{Message: "full", Procedure: "storage.md"}}}})
	for i, want := range []string{"b has too little disk space", "follow storage.md"} {
		if !strings.HasSuffix(all[i].GetText(), want) {
			t.Errorf("got %v, want %q", all[i], want)
		}
	}
}
