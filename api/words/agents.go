package words

import (
	"fmt"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Agents describes the totals of agents in one line.
func Agents(s *adminv1.AgentSummary) string {
	if s.GetIncomplete() {
		return "unknown until the leader has their reports"
	}
	text, t := fmt.Sprintf("%d online", s.GetOnline()), s.GetTraffic()
	if s.GetProblems() > 0 {
		text += fmt.Sprintf(" (%d with problems)", s.GetProblems())
	}
	if s.GetOffline() > 0 {
		text += fmt.Sprintf(", %d offline", s.GetOffline())
	}
	return fmt.Sprintf("%s; %s from peers, %s from the registry, %s from their caches", text,
		units.Bytes(t.GetFromPeers()), units.Bytes(t.GetFromRegistry()), units.Bytes(t.GetFromCache()))
}
