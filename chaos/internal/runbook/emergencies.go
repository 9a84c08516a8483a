package runbook

import (
	"encoding/json"
	"strings"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
)

func replaceADeadNode(s *Site, p *docpage.Page) {
	s.bootstrap()
	dead, _ := s.Leader()
	was := dead.nodeID()
	dead.Crash()
	dead.MustRun("truncate -s 0 /var/lib/pontoon/raft/log.db")
	s.images["meanwhile"] = s.Push(Repo, "meanwhile")
	dead.MustRun(p.Command(1))
	dead.MustRun(p.Command(2))
	s.ExpectServing(3, s.Hosts...)
	if dead.nodeID() == was {
		s.T.Errorf("the node is still %s", was)
	}
}

func recoverALostQuorum(s *Site, p *docpage.Page) {
	s.bootstrap()
	leader, others := s.Leader()
	left, lost := others[0], []*Host{leader, others[1]}
	for _, h := range lost {
		h.Crash()
	}
	left.WaitForOutput("pontoon status", "LOST")
	if out := left.MustRun(p.Command(1)); !strings.Contains(out, "last term") || !strings.Contains(out, "last index") {
		s.T.Errorf("nothing to choose a node by:\n%s", out)
	}
	left.MustRun(p.Command(2))
	s.ExpectServing(1, left)
	s.rejoin(lost)
	left.MustRun(p.Code("pontoon gc verify"))
}

// rejoin brings lost hosts back by following the runbook "replace", which the other runbooks link to.
func (s *Site) rejoin(lost []*Host) {
	s.T.Helper()
	for _, h := range lost {
		h.MustRun(ReadPage(s.T, "replace").Command(1))
	}
	s.ExpectServing(3, s.Hosts...)
}

func restoreAfterADisaster(s *Site, p *docpage.Page) {
	s.bootstrap()
	first := s.Hosts[0]
	var old struct{ Cluster struct{ ID string } }
	s.Must(json.Unmarshal([]byte(first.MustRun("pontoon status --wait 2m -o json")), &old))
	first.WaitForOutput("pontoon snapshot inspect latest --tags", s.images["v0"]) // the cluster takes the backup automatically
	for _, h := range s.Hosts {
		h.Crash()
	}
	s.RunOnAll("find /var/lib/pontoon -mindepth 1 -delete")
	first.MustRun(p.Code("pontoon snapshot verify"))
	first.MustRun(p.Command(1))
	first.MustRun(p.Command(2))
	s.ExpectServing(1, first)
	s.rejoin(s.Hosts[1:])
	first.WaitForOutput("pontoon gc status", "NOTHING IS DELETED")
	first.MustRun(p.Code("pontoon gc take-ownership", "OLD-ID", old.Cluster.ID) + " --yes")
	first.WaitForOutput("pontoon gc status", "store owned by this cluster")
}
