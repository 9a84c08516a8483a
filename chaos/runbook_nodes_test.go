package chaos

import (
	"encoding/json"
	"strings"
)

// The scenarios of the runbook in which nodes come, go and change.

func bootstrapACluster(s *site, p *taskPage) {
	s.configure("")
	for _, h := range s.hosts[1:] {
		h.must("systemctl start pontoon")
	}
	s.hosts[1].says(p.quoted("pontoon status"), p.quoted("… refuses", "…", s.hosts[0].addr+":7946"))
	s.hosts[0].must("systemctl start pontoon")
	s.hosts[0].must(p.command(1))
	s.await("the doctor to find no problem", func() error {
		_, err := s.hosts[0].try(p.command(2) + " || [ $? = 6 ]") // warnings only, such as of a busy disk
		return err
	})
	s.serves(3, s.hosts...)
}

func addTwoNodes(s *site, p *taskPage) {
	s.found()
	for i, voters := range []int{3, 5} {
		h := s.host(14 + i)
		h.must(p.command(1))
		h.must(p.command(2))
		s.hosts = append(s.hosts, h)
		s.serves(voters, s.hosts...)
	}
}

func removeTheLeader(s *site, p *taskPage) {
	s.found()
	leader, others := s.leader()
	if out, err := leader.try(p.command(1)); err == nil || !strings.Contains(out, "--force") {
		s.t.Fatalf("one of three was not refused: %v: %s", err, out)
	}
	fourth := s.host(14)
	fourth.copyFiles()
	fourth.must("systemctl start pontoon")
	s.serves(3, append(others, leader, fourth)...)
	leader.must(p.command(1))
	leader.must("! systemctl is-active pontoon")
	s.serves(3, append(others, fourth)...)
}

func replaceADeadNode(s *site, p *taskPage) {
	s.found()
	dead, _ := s.leader()
	was := dead.id()
	dead.crash()
	dead.must("truncate -s 0 /var/lib/pontoon/raft/log.db")
	s.images["meanwhile"] = s.push(siteRepo, "meanwhile")
	dead.must(p.command(1))
	dead.must(p.command(2))
	s.serves(3, s.hosts...)
	if dead.id() == was {
		s.t.Errorf("the node is still %s", was)
	}
}

func recoverALostQuorum(s *site, p *taskPage) {
	s.found()
	leader, others := s.leader()
	left, lost := others[0], []*siteHost{leader, others[1]}
	for _, h := range lost {
		h.crash()
	}
	left.says("pontoon status", "LOST")
	if out := left.must(p.command(1)); !strings.Contains(out, "last term") || !strings.Contains(out, "last index") {
		s.t.Errorf("nothing to choose a node by:\n%s", out)
	}
	left.must(p.command(2))
	s.serves(1, left)
	s.rejoin(lost)
	left.must(p.quoted("pontoon gc verify"))
}

// rejoin brings hosts back by the page that the others link to.
func (s *site) rejoin(lost []*siteHost) {
	s.t.Helper()
	for _, h := range lost {
		h.must(readTask(s.t, "replace").command(1))
	}
	s.serves(3, s.hosts...)
}

func restoreAfterADisaster(s *site, p *taskPage) {
	s.found()
	first := s.hosts[0]
	var old struct{ Cluster struct{ ID string } }
	s.check(json.Unmarshal([]byte(first.must("pontoon status --wait 2m -o json")), &old))
	first.says("pontoon snapshot inspect latest --tags", s.images["v0"]) // the cluster saves it by itself
	for _, h := range s.hosts {
		h.crash()
	}
	s.each("find /var/lib/pontoon -mindepth 1 -delete")
	first.must(p.quoted("pontoon snapshot verify"))
	first.must(p.command(1))
	first.must(p.command(2))
	s.serves(1, first)
	s.rejoin(s.hosts[1:])
	first.says("pontoon gc status", "NOTHING IS DELETED")
	first.must(p.quoted("pontoon gc take-ownership", "OLD-ID", old.Cluster.ID) + " --yes")
	first.says("pontoon gc status", "store owned by this cluster")
}

func upgradeAndGoBack(s *site, p *taskPage) {
	if *firstRelease == "" {
		p.notRun("it needs -chaos.first=<the oldest release>")
		return
	}
	s.configure("")
	s.each("umount /usr/local/bin/pontoon && install " + *firstRelease + " /usr/local/bin/pontoon")
	for _, h := range s.hosts { // the first release does not find these by itself
		h.edit(siteConfig, "\ncluster:\n", "\ncluster:\n  advertise: "+h.addr+":7947\n  gossip:\n    advertise: "+h.addr+":7946\n")
		h.edit(siteConfig, "  s3:\n", "  s3:\n    forcepathstyle: true\n")
	}
	s.start()
	for _, h := range s.hosts {
		h.edit(siteConfig, "\ncluster:\n", "\n"+p.quoted("cluster.upgrade", ".", ":\n  ")+"\n")
	}
	for _, program := range []string{pontoon(s.t), *firstRelease, pontoon(s.t)} {
		release := strings.Fields(s.front.must(program + " version"))[1]
		for _, h := range s.hosts {
			if out := h.must(p.command(1, "PROGRAM", program)); !strings.Contains(out, "release "+release+"\n") {
				s.t.Fatalf("%s does not run %s:\n%s", h.name, release, out)
			}
			s.serves(3, s.hosts...)
		}
	}
	first := s.hosts[0]
	first.must(p.command(2))
	s.serves(3, s.hosts...)
	first.says("pontoon status", p.quoted("trash.keep"))
	for _, h := range s.hosts {
		h.edit(siteConfig, "\ncluster:\n", "\n"+p.quoted("trash.keep: 14d", ".", ":\n  ")+"\ncluster:\n")
		h.must(p.command(1, "PROGRAM", pontoon(s.t)))
	}
	first.must("pontoon repo delete --yes " + siteRepo + " && pontoon repo restore --yes " + siteRepo)
	s.serves(3, s.hosts...)
	first.edit(siteConfig, "\ntrash:\n  keep: 14d", "")
	first.must("install " + *firstRelease + " /usr/local/bin/pontoon && systemctl restart pontoon")
	first.says("journalctl -u pontoon -n 50", "not known to this release")
}

func moveToAnotherDisk(s *site, p *taskPage) {
	if why := noVolumes(s.t); why != nil {
		p.notRun(why)
		return
	}
	s.found()
	h, _ := s.leader()
	was, device := h.id(), h.folder+"/disk"
	h.must("truncate -s 1G " + device + " && mkfs.ext4 -q " + device)
	h.write("etc/fstab", p.quoted("DEVICE /", "DEVICE", device)+"\n", 0o644)
	h.must(p.command(1, "DEVICE", device))
	h.must(p.command(2))
	s.serves(3, s.hosts...)
	if is := h.id(); is != was {
		s.t.Errorf("node %s became %s", was, is)
	}
	h.says("findmnt /var/lib/pontoon", "/dev/loop")
	if old := s.front.must("ls -A " + h.folder + "/lib/pontoon"); old != "" {
		s.t.Errorf("the old disk still has %s", old)
	}
}
