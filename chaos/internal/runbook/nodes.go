package runbook

import (
	"strings"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func bootstrapACluster(s *Site, p *docpage.Page) {
	s.Configure("")
	for _, h := range s.Hosts[1:] {
		h.MustRun("systemctl start pontoon")
	}
	s.Hosts[1].WaitForOutput(p.Code("pontoon status"), p.Code("… refuses", "…", s.Hosts[0].Addr+":7946"))
	s.Hosts[0].MustRun("systemctl start pontoon")
	s.Hosts[0].MustRun(p.Command(1))
	s.Eventually("the doctor to find no problem", func() error {
		_, err := s.Hosts[0].run(p.Command(2) + " || [ $? = 6 ]") // 6 means only warnings, for example about a busy disk
		return err
	})
	s.ExpectServing(3, s.Hosts...)
}

func addTwoNodes(s *Site, p *docpage.Page) {
	s.bootstrap()
	for i, voters := range []int{3, 5} {
		h := s.addHost(14 + i)
		token := strings.TrimSpace(s.Hosts[i].MustRun(p.Command(1) + " 2>/dev/null"))
		// These hosts only emulate systemd. TestProductionTutorial lets the command start the real unit.
		h.MustRun("echo " + token + " | " + p.Command(2) + " --no-start && systemctl enable --now pontoon")
		s.Hosts = append(s.Hosts, h)
		s.ExpectServing(voters, s.Hosts...)
	}
}

func removeTheLeader(s *Site, p *docpage.Page) {
	s.bootstrap()
	leader, others := s.Leader()
	if out, err := leader.run(p.Command(1)); err == nil || !strings.Contains(out, "--force") {
		s.T.Fatalf("one of three was not rejected: %v: %s", err, out)
	}
	fourth := s.addHost(14)
	fourth.copyConfig()
	fourth.MustRun("systemctl start pontoon")
	s.ExpectServing(3, append(others, leader, fourth)...)
	leader.MustRun(p.Command(1))
	leader.MustRun("! systemctl is-active pontoon")
	s.ExpectServing(3, append(others, fourth)...)
}

func upgradeAndRollBack(s *Site, p *docpage.Page) {
	if harness.FirstRelease == "" {
		p.NotRun("it needs pontoon-first in PONTOON_TEST_BIN")
		return
	}
	s.Configure("")
	s.RunOnAll("umount /usr/local/bin/pontoon && install " + harness.FirstRelease + " /usr/local/bin/pontoon")
	for _, h := range s.Hosts { // the first release needs explicit addresses and path style, and has no projects
		h.EditFile(ConfigPath, "\ncluster:\n", "\ncluster:\n  advertise: "+h.Addr+":7947\n  gossip:\n    advertise: "+h.Addr+":7946\n")
		h.EditFile(ConfigPath, "  s3:\n", "  s3:\n    forcepathstyle: true\n")
		h.EditFile(ConfigPath, "projects:\n  forbidanonymouspush: true\n", "")
	}
	s.Start()
	for _, h := range s.Hosts {
		h.EditFile(ConfigPath, "\ncluster:\n", "\n"+p.Code("cluster.upgrade", ".", ":\n  ")+"\n")
	}
	for _, program := range []string{harness.Binary(s.T), harness.FirstRelease, harness.Binary(s.T)} {
		release := strings.Fields(s.Front.MustRun(program + " version"))[1]
		for _, h := range s.Hosts {
			if out := h.MustRun(p.Command(1, "PROGRAM", program)); !strings.Contains(out, "release "+release+"\n") {
				s.T.Fatalf("%s does not run %s:\n%s", h.Name, release, out)
			}
			s.ExpectServing(3, s.Hosts...)
		}
	}
	first := s.Hosts[0]
	first.MustRun(p.Command(2))
	s.ExpectServing(3, s.Hosts...)
	first.WaitForOutput("pontoon status", p.Code("trash.keep"))
	for _, h := range s.Hosts {
		h.EditFile(ConfigPath, "\ncluster:\n", "\n"+p.Code("trash.keep: 14d", ".", ":\n  ")+"\ncluster:\n")
		h.MustRun(p.Command(1, "PROGRAM", harness.Binary(s.T)))
	}
	first.MustRun("pontoon repo delete --yes " + Repo + " && pontoon repo restore --yes " + Repo)
	s.ExpectServing(3, s.Hosts...)
	first.EditFile(ConfigPath, "\ntrash:\n  keep: 14d", "")
	first.MustRun("install " + harness.FirstRelease + " /usr/local/bin/pontoon && systemctl restart pontoon")
	first.WaitForOutput("journalctl -u pontoon -n 50", "not known to this release")
}

func moveToAnotherDisk(s *Site, p *docpage.Page) {
	if err := harness.CheckVolumeSupport(s.T); err != nil {
		p.NotRun(err)
		return
	}
	s.bootstrap()
	h, _ := s.Leader()
	was, device := h.nodeID(), h.Dir+"/disk"
	h.MustRun("truncate -s 1G " + device + " && mkfs.ext4 -q " + device)
	h.WriteFile("etc/fstab", p.Code("DEVICE /", "DEVICE", device)+"\n", 0o644)
	h.MustRun(p.Command(1, "DEVICE", device))
	h.MustRun(p.Command(2))
	s.ExpectServing(3, s.Hosts...)
	if is := h.nodeID(); is != was {
		s.T.Errorf("node %s became %s", was, is)
	}
	h.WaitForOutput("findmnt /var/lib/pontoon", "/dev/loop")
	if old := s.Front.MustRun("ls -A " + h.Dir + "/lib/pontoon"); old != "" {
		s.T.Errorf("the old disk still has %s", old)
	}
}
