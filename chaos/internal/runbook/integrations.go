package runbook

import (
	"fmt"
	"strings"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func followEvents(s *Site, p *docpage.Page) {
	s.bootstrap()
	h := s.Hosts[0]
	known := harness.ParseEvents(h.MustRun("pontoon events -o json"))
	s.Push("other/app", "foreign")
	s.Push(harness.TeamRepo, "missed")
	values := []string{"PROJECT", "team", "ID", known[len(known)-1].ID}
	if out := s.Hosts[1].MustRun(p.Command(1, values...)); !strings.Contains(out, `"missed"`) || strings.Contains(out, "other/app") || strings.Contains(out, Repo) {
		s.T.Errorf("got\n%s", out)
	}
	h.AddUnit("follower", "exec "+p.Command(2, values...))
	h.MustRun("systemctl start follower")
	waitForEvent := func(tag string) {
		s.Eventually("an event for "+tag, func() error {
			s.Push(harness.TeamRepo, tag) // repeated, because the consumer may not have started yet
			_, err := h.run("journalctl -u follower -n 100 | grep " + harness.TeamRepo + ":" + tag)
			return err
		})
	}
	waitForEvent("before")
	h.MustRun("systemctl restart pontoon")
	waitForEvent("after")
}

// notifyAReceiver uses HAProxy as a webhook receiver that checks the signature.
func notifyAReceiver(s *Site, p *docpage.Page) {
	s.Configure("")
	s.Start()
	receiver := s.addHost(15)
	receiver.WriteFile("home/receiver.cfg", `global
 maxconn 20
frontend receiver
 mode http
 bind :8099
 timeout client 1m
 option http-buffer-request
 log stdout format raw local0
 http-request capture req.body len 2000
 log-format "%ST %hr"
 http-request set-var(txn.sum) req.body,hmac(sha256,a2V5),hex,lower
 http-request return status 200 if { req.hdr(X-Signature),regsub(^sha256=,),strcmp(txn.sum) eq 0 }
 http-request return status 401
`, 0o644)
	receiver.AddUnit("receiver", "exec "+harness.RequireProgram(s.T, "haproxy")+" -db -f receiver.cfg")
	receiver.MustRun("systemctl start receiver")
	h := s.Hosts[0]
	create := func(name, key string) (test string) {
		h.WriteFile("home/key.txt", key+"\n", 0o600)
		values := []string{"PROJECT", "team", "NAME", name, "URL", "http://" + receiver.Addr + ":8099/", "FORMAT", "harbor", "FILE", "key.txt"}
		h.MustRun(p.Command(1, values...))
		return p.Command(2, values...)
	}
	h.WaitForOutput(create("wrong", "another"), "401")
	h.MustRun("pontoon webhook delete team/wrong --yes")
	h.WaitForOutput(create("ci", "key"), "200 OK")
	s.Push(harness.TeamRepo, "told")
	receiver.WaitForOutput("journalctl -u receiver -n 100 | grep ^200", registryName+"/"+harness.TeamRepo+":told")
	h.WaitForOutput(p.Command(1, "PROJECT", "team", "NAME", "own", "URL", "http://"+s.Hosts[1].Addr+"/", "FORMAT", "harbor", "FILE", "key.txt"), p.Code("the cluster's own"))
}

// repairAWebhook uses HAProxy as a webhook receiver that rejects one tag.
func repairAWebhook(s *Site, p *docpage.Page) {
	s.Configure("")
	s.RunOnAll(`printf '\nnotifications: {patience: 1s}\negress: {allow: [` + s.Front.Addr + `]}\n' >> /etc/pontoon/config.yml`)
	s.Start()
	s.Front.AddUnit("receiver", "exec "+harness.RequireProgram(s.T, "haproxy")+" -db -f receiver.cfg")
	refuse := func(word string) {
		s.Front.WriteFile("home/receiver.cfg", "global\n maxconn 20\nfrontend receiver\n mode http\n bind :8099\n timeout client 1m\n option http-buffer-request\n"+
			" http-request return status 400 if { req.body -m sub "+word+" }\n http-request return status 200\n", 0o644)
		s.Front.MustRun("systemctl restart receiver")
	}
	h, name := s.Hosts[0], []string{"NAME", "team/ci"}
	h.WaitForOutput("pontoon webhook create team/ci http://"+s.Hosts[1].Addr+":5000/", "the cluster's own")
	h.MustRun("pontoon webhook create team/ci http://" + s.Front.Addr + ":8099/")
	s.Push(harness.TeamRepo, "sound")
	s.Push(harness.TeamRepo, "poison")
	h.WaitForOutput(p.Command(1, name...), "connection refused")
	refuse("poison")
	h.WaitForOutput("pontoon status", "dead-lettered events (1)")
	h.WaitForOutput(p.Code("pontoon webhook list"), "active 0s 1")
	h.WaitForOutput(p.Command(1, name...), "poison")
	refuse("nothing")
	h.WaitForOutput(p.Code("pontoon webhook test", name...), "200 OK")
	h.MustRun(p.Command(2, name...))
	h.WaitForOutput(p.Command(1, name...), "active 0s 0")
	h.WaitForOutput(p.Code("pontoon cluster resume"), "is not paused")
	h.MustRun("pontoon webhook remove team/ci --dry-run && pontoon webhook remove team/ci --yes")
	h.WaitForOutput(p.Command(1, name...), "not found in your projects")
}

// repairAMirror uses distribution as a mirror target that is first down and then read-only.
func repairAMirror(s *Site, p *docpage.Page) {
	s.Configure("")
	s.RunOnAll(`printf '\negress: {allow: [` + s.Front.Addr + `]}\n' >> /etc/pontoon/config.yml`)
	s.Start()
	s.Front.AddUnit("target", "exec "+harness.RequireProgram(s.T, "docker-registry")+" serve target.yml")
	serve := func(readOnly bool) {
		s.Front.WriteFile("home/target.yml", fmt.Sprintf("version: 0.1\nhttp: {addr: ':8099'}\n"+
			"storage: {filesystem: {rootdirectory: target}, maintenance: {readonly: {enabled: %t}}}\n", readOnly), 0o644)
		s.Front.MustRun("systemctl restart target")
	}
	h, name := s.Hosts[0], []string{"NAME", "team/dr"}
	h.MustRun("pontoon remote add team/standby http://" + s.Front.Addr + ":8099 && pontoon mirror create team/dr 'team/**' team/standby:")
	s.Push(harness.TeamRepo, "v1")
	h.WaitForOutput(p.Code("pontoon replication list"), "failing")
	serve(true)
	h.WaitForOutput(p.Command(1, name...), "405")
	h.WaitForOutput(p.Code("pontoon replication clear-failures", name...)+" --dry-run", "would clear the failures")
	serve(false)
	h.WaitForOutput(p.Command(2, name...), "the same, 0 different")
}
