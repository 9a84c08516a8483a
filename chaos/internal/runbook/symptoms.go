package runbook

import (
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

// Symptom is the scenario for one row of the troubleshooting table.
type Symptom struct {
	Setup                func(*Site)
	Cause                func(*Site, *Host) // receives the first host; the page's command then runs on Hosts[0]
	MayOccurWithoutCause bool               // a busy machine may produce the same output
}

// Symptoms returns the scenarios by the text of their symptom.
func Symptoms() map[string]Symptom {
	running, configured := (*Site).bootstrap, func(s *Site) { s.Configure("") }
	command := func(lines string) func(*Site, *Host) { return func(_ *Site, h *Host) { h.MustRun(lines) } }
	return map[string]Symptom{
		"a node does not start after an edit": {Setup: configured, Cause: func(_ *Site, h *Host) {
			h.EditFile(ConfigPath, "secretfile:", "secretfiel:")
		}},
		"a node does not start after a file was copied": {Setup: configured, Cause: command("chmod 0600 /etc/pontoon/secret")},
		"a new cluster does not form": {Setup: configured, Cause: func(s *Site, _ *Host) {
			s.net.DropIncoming(s.Hosts[2].Name, "!", "-s", s.Front.Addr)
			s.RunOnAll("systemctl start pontoon")
		}},
		"a new node does not join": {Setup: running, Cause: func(_ *Site, h *Host) {
			h.Crash()
			h.MustRun("rm -r /var/lib/pontoon; pontoon cluster secret > /etc/pontoon/secret; systemctl start pontoon")
		}},
		"a node of a new cluster exits immediately": {Setup: running, Cause: func(s *Site, h *Host) {
			h.WaitForOutput("pontoon gc status", "store owned by this cluster")
			for _, h := range s.Hosts {
				h.Crash()
			}
			s.RunOnAll("rm -r /var/lib/pontoon; systemctl start pontoon")
			s.Eventually("the founder to end", func() error {
				s.Hosts = append(s.Hosts[1:], s.Hosts[0])
				_, err := s.Hosts[0].run("! systemctl is-active pontoon")
				return err
			})
		}},
		"a node exits with code 4": {Setup: running, Cause: func(s *Site, h *Host) {
			s.Hosts[1].MustRun("pontoon cluster remove --force --yes " + h.Name)
		}},
		"a node exits with code 71":               {Setup: running, Cause: command("mkdir /var/lib/away; mv /var/lib/pontoon/* /var/lib/away")},
		"the load balancer reports one node down": {Setup: running, Cause: func(s *Site, _ *Host) { s.Hosts[2].Crash() }},
		"the load balancer reports all nodes down": {Setup: configured, Cause: func(s *Site, _ *Host) {
			for _, h := range s.Hosts {
				h.EditFile(ConfigPath, `trusted: ["`+s.Front.Addr, `trusted: ["`+testnet.Subnet+".9")
			}
			s.RunOnAll("systemctl start pontoon")
		}},
		"a node becomes unready": {
			Setup: func(s *Site) {
				s.Hosts[0].MustRun("mount -t tmpfs -o size=512m tmpfs /var/lib/pontoon")
				s.bootstrap()
			},
			Cause: command("mount -o remount,size=128m /var/lib/pontoon"),
		},
		"a node stays unready after a restart": {Setup: running, Cause: func(_ *Site, h *Host) {
			h.EditFile(ConfigPath, "my-layers", "other")
			h.MustRun("systemctl restart pontoon")
		}},
		"tags and pushes get 503": {Setup: running, Cause: func(s *Site, _ *Host) {
			s.Hosts[1].Crash()
			s.Hosts[2].Crash()
		}},
		"layers get 503, tags work": {Setup: running, Cause: func(s *Site, _ *Host) {
			s.Front.MustRun("systemctl stop store")
			s.expectPushError("responded with 503")
		}},
		"pushes get 503, pulls work": {Setup: running, Cause: func(s *Site, _ *Host) {
			s.RestartStore("--readonly")
			s.expectPushError("responded with 503")
			s.expectImage(s.Balancer, Repo, "v0", s.images["v0"])
		}},
		"writes pause occasionally": {Setup: running, MayOccurWithoutCause: true, Cause: func(s *Site, _ *Host) {
			leader, others := s.Leader()
			leader.MustRun("systemctl kill --signal=STOP pontoon")
			s.Eventually("a write without the leader", func() error {
				return harness.PushSmall(s.T.Context(), s.client(others[0].Addr+":5000"), Repo, "meanwhile")
			})
			leader.MustRun("systemctl kill --signal=CONT pontoon")
		}},
		"a push is slow":                 {Setup: running, MayOccurWithoutCause: true, Cause: func(s *Site, _ *Host) { s.pushSlowly() }},
		"a pull fails at one layer":      {Setup: running, Cause: func(s *Site, _ *Host) { s.Front.MustRun(listLayersCommand + " -delete") }},
		"deleting tags frees no space":   {Setup: running, Cause: command("pontoon tag delete --yes " + Repo + ":v0; pontoon gc run --wait")},
		"deleting images frees no space": {Setup: running, Cause: command("pontoon repo delete --yes " + Repo)},
		"an image is missing":            {Setup: running, Cause: command("pontoon tag delete --yes " + Repo + ":v0")},
		`a push is denied with "quota of project"`: {Setup: running, Cause: func(s *Site, h *Host) {
			s.Push(harness.TeamRepo, "full")
			h.MustRun("pontoon quota update team --bytes 4KiB")
			s.expectPushError("quota of project team")
		}},
		"scheduled retention deletes nothing": {Setup: running, Cause: func(s *Site, h *Host) {
			s.Push(harness.TeamRepo, "dev-1")
			s.Push(harness.TeamRepo, "dev-2") // a run may delete half of the tags of a small project without approval
			h.WriteFile("home/retention.yml", "schedule: '@every 1s'\n"+harness.DeleteDevTagsRules, 0o644)
			h.MustRun("pontoon retention update retention.yml --yes")
		}},
		`clients report "unknown authority"`: {Setup: running, MayOccurWithoutCause: true, Cause: func(s *Site, h *Host) {
			s.trustedCA = ""
			s.expectPushError("unknown authority")
			s.trustedCA = h.MustRun(docpage.Read(s.T, TroubleshootingPage).Code("pontoon cluster ca"))
			s.ExpectServing(3, s.Hosts...)
		}},
		`clients report "certificate has expired"`: {
			Setup: func(s *Site) {
				s.IssueCertificate(time.Now().AddDate(1, 0, 0))
				s.Configure(ownCertificateFlags)
				s.Start()
			},
			Cause: func(s *Site, _ *Host) {
				s.IssueCertificate(time.Now().Add(15 * time.Second))
				s.RunOnAll(ReadPage(s.T, "certificates").Command(1))
				s.expectPushError("certificate has expired")
			},
		},
	}
}
