package chaos

import (
	"testing"
	"time"
)

// TestTheRunbookExplainsEachSymptom brings about the cause of each row of its table. The row's command must then say what the row says.
func TestTheRunbookExplainsEachSymptom(t *testing.T) {
	t.Parallel()
	for _, row := range readPage(t, troubleshooting).table("symptom") {
		symptom, command, words := row[0], row[1], row[2]
		atSite(t, symptom, func(s *site) {
			m, ok := mishaps()[symptom]
			if !ok {
				s.t.Fatal("no scenario")
			}
			h := s.hosts[0]
			m.before(s)
			if out, said := h.prints(command, words); said && !m.anyway {
				s.t.Fatalf("`%s` says %q while nothing is wrong:\n%s", command, words, out)
			}
			m.cause(s, h)
			s.hosts[0].says(command, words)
		})
	}
}

// mishap is the scenario of a symptom.
type mishap struct {
	before func(*site)
	cause  func(*site, *siteHost) // gets the first host; the command runs on the one that is first afterwards
	anyway bool                   // the words may come without the cause, as on a busy machine
}

// mishaps go by their symptom.
func mishaps() map[string]mishap {
	running, configured := (*site).found, func(s *site) { s.configure("") }
	typing := func(lines string) func(*site, *siteHost) { return func(_ *site, h *siteHost) { h.must(lines) } }
	return map[string]mishap{
		"a node does not start after an edit": {before: configured, cause: func(_ *site, h *siteHost) {
			h.edit(siteConfig, "secretfile:", "secretfiel:")
		}},
		"a node does not start after a file was copied": {before: configured, cause: typing("chmod 0600 /etc/pontoon/secret")},
		"a new cluster does not form": {before: configured, cause: func(s *site, _ *siteHost) {
			s.net.drop(s.hosts[2].name, "!", "-s", s.front.addr)
			s.each("systemctl start pontoon")
		}},
		"a new node does not join": {before: running, cause: func(_ *site, h *siteHost) {
			h.crash()
			h.must("rm -r /var/lib/pontoon; pontoon cluster secret > /etc/pontoon/secret; systemctl start pontoon")
		}},
		"a node of a new cluster exits immediately": {before: running, cause: func(s *site, h *siteHost) {
			h.says("pontoon gc status", "store owned by this cluster")
			for _, h := range s.hosts {
				h.crash()
			}
			s.each("rm -r /var/lib/pontoon; systemctl start pontoon")
			s.await("the founder to end", func() error {
				s.hosts = append(s.hosts[1:], s.hosts[0])
				_, err := s.hosts[0].try("! systemctl is-active pontoon")
				return err
			})
		}},
		"a node exits with code 4": {before: running, cause: func(s *site, h *siteHost) {
			s.hosts[1].must("pontoon cluster remove --force --yes " + h.name)
		}},
		"a node exits with code 71":               {before: running, cause: typing("mkdir /var/lib/away; mv /var/lib/pontoon/* /var/lib/away")},
		"the load balancer reports one node down": {before: running, cause: func(s *site, _ *siteHost) { s.hosts[2].crash() }},
		"the load balancer reports all nodes down": {before: configured, cause: func(s *site, _ *siteHost) {
			for _, h := range s.hosts {
				h.edit(siteConfig, `trusted: ["`+s.front.addr, `trusted: ["`+shippedNet+".9")
			}
			s.each("systemctl start pontoon")
		}},
		"a node becomes unready": {
			before: func(s *site) {
				s.hosts[0].must("mount -t tmpfs -o size=512m tmpfs /var/lib/pontoon")
				s.found()
			},
			cause: typing("mount -o remount,size=128m /var/lib/pontoon"),
		},
		"a node stays unready after a restart": {before: running, cause: func(_ *site, h *siteHost) {
			h.edit(siteConfig, "my-layers", "other")
			h.must("systemctl restart pontoon")
		}},
		"tags and pushes get 503": {before: running, cause: func(s *site, _ *siteHost) {
			s.hosts[1].crash()
			s.hosts[2].crash()
		}},
		"layers get 503, tags work": {before: running, cause: func(s *site, _ *siteHost) {
			s.front.must("systemctl stop store")
			s.refuses("answered 503")
		}},
		"pushes get 503, pulls work": {before: running, cause: func(s *site, _ *siteHost) {
			s.store("--readonly")
			s.refuses("answered 503")
			s.pulls(s.balancer, siteRepo, "v0", s.images["v0"])
		}},
		"writes pause occasionally": {before: running, anyway: true, cause: func(s *site, _ *siteHost) {
			leader, others := s.leader()
			leader.must("systemctl kill --signal=STOP pontoon")
			s.await("a write without the leader", func() error {
				return pushSmall(s.t.Context(), s.client(others[0].addr+":5000"), siteRepo, "meanwhile")
			})
			leader.must("systemctl kill --signal=CONT pontoon")
		}},
		"a push is slow":                 {before: running, anyway: true, cause: func(s *site, _ *siteHost) { s.pushSlowly() }},
		"a pull fails at one layer":      {before: running, cause: func(s *site, _ *siteHost) { s.front.must(storedLayers + " -delete") }},
		"deleting tags frees no space":   {before: running, cause: typing("pontoon tag delete --yes " + siteRepo + ":v0; pontoon gc run --wait")},
		"deleting images frees no space": {before: running, cause: typing("pontoon repo delete --yes " + siteRepo)},
		"an image is missing":            {before: running, cause: typing("pontoon tag delete --yes " + siteRepo + ":v0")},
		`a push is denied with "quota of project"`: {before: running, cause: func(s *site, h *siteHost) {
			s.push(teamRepo, "full")
			h.must("pontoon quota update team --bytes 4KiB")
			s.refuses("quota of project team")
		}},
		"scheduled retention deletes nothing": {before: running, cause: func(s *site, h *siteHost) {
			s.push(teamRepo, "dev-1")
			s.push(teamRepo, "dev-2") // a run may delete half of the tags of a small project without approval
			h.write("home/retention.yml", "schedule: '@every 1s'\n"+noBuilds, 0o644)
			h.must("pontoon retention update retention.yml --yes")
		}},
		`clients report "unknown authority"`: {before: running, anyway: true, cause: func(s *site, h *siteHost) {
			s.authority = ""
			s.refuses("unknown authority")
			s.authority = h.must(readPage(s.t, troubleshooting).quoted("pontoon cluster ca"))
			s.serves(3, s.hosts...)
		}},
		`clients report "certificate has expired"`: {
			before: func(s *site) {
				s.certify(time.Now().AddDate(1, 0, 0))
				s.configure(ownCertificate)
				s.start()
			},
			cause: func(s *site, _ *siteHost) {
				s.certify(time.Now().Add(15 * time.Second))
				s.each(readTask(s.t, "certificates").command(1))
				s.refuses("certificate has expired")
			},
		},
	}
}
