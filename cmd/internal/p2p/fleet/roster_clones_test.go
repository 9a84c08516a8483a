package fleet

import (
	"fmt"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

func TestHostsThatShareAKeyAreReported(t *testing.T) {
	for name, c := range map[string]struct {
		addresses []int
		shared    bool
	}{
		"restarts": {[]int{1, 1, 2, 3, 4}, false}, "two clones": {[]int{1, 2, 1}, true}, "four clones": {[]int{1, 2, 3, 4, 1}, true},
	} {
		simulate(t, func(s *simulation) {
			for _, address := range c.addresses {
				time.Sleep(2 * time.Second)
				status := &adminv1.AgentStatus{Id: "id", Name: "host", Address: fmt.Sprint(address)}
				s.nodes[0].roster.Sync(s.Context(), &agentv1.SyncRequest{Reports: []*agentv1.ReportRequest{{Status: status}}})
			}
			s.startAgent("id", "host", arm(), func(*agentv1.Task) {})
			time.Sleep(time.Second)
			list, err := s.nodes[1].List(s.Context(), &adminv1.ListAgentsRequest{PageSize: 10})
			if err != nil || strings.Contains(list.GetAgents()[0].GetProblem(), "agent.key") != c.shared {
				s.Errorf("%s: got %v and %v", name, list, err)
			}
			if last := s.preheat(func(*adminv1.PreheatResponse) {}); (last.GetDoneHosts() == 0) != c.shared {
				s.Errorf("%s: got %v", name, last)
			}
			time.Sleep(cloneWindow)
			if sum := s.nodes[0].Summary(s.Context()); sum.GetProblems() != 0 {
				s.Errorf("%s: got %v after the clones have stopped", name, sum)
			}
		})
	}
}
