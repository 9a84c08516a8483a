package runbook

import (
	"encoding/json"
	"errors"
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
		s.T.Errorf("the output lacks the information needed to choose a node:\n%s", out)
	}
	left.MustRun(p.Command(2))
	left.MustRun(p.Code("systemctl start pontoon"))
	s.ExpectServing(1, left)
	s.rejoin(lost)
	left.MustRun(p.Code("pontoon gc verify"))
	left.MustRun(p.Code("pontoon gc take-ownership") + " --yes")
	left.MustRun(p.Code("pontoon cluster resume") + " --yes")
	left.WaitForOutput("pontoon gc status", "store owned by this cluster")
}

// rejoin brings lost hosts back by following the runbook "replace", which the other runbooks link to.
func (s *Site) rejoin(lost []*Host) {
	s.T.Helper()
	for _, h := range lost {
		h.MustRun(ReadPage(s.T, "replace").Command(1))
	}
	s.ExpectServing(3, s.Hosts...)
}

// restoreAfterADisaster loses all disks, and the cluster secret with them.
func restoreAfterADisaster(s *Site, p *docpage.Page) {
	s.bootstrap()
	first, receiver := s.Hosts[0], "http://"+s.addHost(15).Addr
	var old struct{ Cluster struct{ ID string } }
	s.Must(json.Unmarshal([]byte(first.MustRun("pontoon status --wait 2m -o json")), &old))
	createWebhook := "pontoon webhook create quiet/hook " + receiver // nothing is pushed there, so nothing is sent
	first.MustRun(createWebhook + " && pontoon remote create hub " + receiver + " --user ann --password-file password.txt")
	s.ExpectServing(3, s.Hosts...)
	first.WaitForOutput("pontoon snapshot inspect latest --tags", s.images["v1"]) // the cluster takes the backup automatically
	s.loseNodes()
	first.MustRun("pontoon cluster secret new")
	s.RunOnAll("cat " + first.Dir + "/home/new > /etc/pontoon/secret")
	first.MustRun(p.Code("pontoon backup verify"))
	first.MustRun(p.Command(1))
	first.MustRun(p.Command(2))
	s.trustedCA = first.MustRun(p.Code("pontoon cluster ca"))
	s.joinRestored(p)
	first.WaitForOutput("pontoon gc status", "NOTHING IS DELETED")
	first.MustRun(p.Code("pontoon gc take-ownership", "OLD-ID", old.Cluster.ID) + " --yes")
	first.WaitForOutput("pontoon gc status", "store owned by this cluster")

	status := p.Code("pontoon status")
	for _, name := range []string{"quiet/hook", "hub"} {
		first.WaitForOutput(status, name)
	}
	first.MustRun("pontoon webhook delete quiet/hook --yes && " + createWebhook + " && pontoon remote update hub --password-file password.txt")
	s.resumeRestored(p)
}

// loseNodes kills all nodes and empties their disks.
func (s *Site) loseNodes() {
	s.T.Helper()
	for _, h := range s.Hosts {
		h.Crash()
	}
	s.RunOnAll("find /var/lib/pontoon -mindepth 1 -delete")
}

// joinRestored follows steps 3 and 4 of "Restore from a backup" in the disaster runbook p.
func (s *Site) joinRestored(p *docpage.Page) {
	s.T.Helper()
	s.Hosts[0].WaitForOutput(p.Code("pontoon repo list"), Repo)
	s.ExpectServing(1, s.Hosts[0])
	s.rejoin(s.Hosts[1:])
}

// resumeRestored follows step 7, after which the cluster must report no problem.
func (s *Site) resumeRestored(p *docpage.Page) {
	s.T.Helper()
	first := s.Hosts[0]
	first.WaitForOutput("pontoon status", "cluster resume")
	first.MustRun(p.Code("pontoon retention plan"))
	first.MustRun(p.Code("pontoon cluster resume") + " --yes")
	s.Eventually("a status without problems", func() error {
		out, err := first.run("pontoon status")
		if err == nil && (strings.Contains(out, "problem") || strings.Contains(out, "cluster resume")) {
			return errors.New(out)
		}
		return err
	})
}
