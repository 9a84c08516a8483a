package runbook

import (
	"net/http"
	"regexp"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// FrozenPattern matches the error of a push to a repository that is frozen with the reason "the audit".
var FrozenPattern = regexp.MustCompile(`is frozen until \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC \(another \w+\): the audit`)

func freezeAndLoseTheLeader(s *Site, p *docpage.Page) {
	s.bootstrap()
	leader, others := s.Leader()
	values := []string{"PATTERN", "team/**", "REASON", "the audit"}
	expectFrozen := func(hosts ...*Host) {
		for _, h := range hosts {
			r := s.client(h.Addr + ":5000")
			s.Eventually("a push outside the freeze", func() error { return harness.PushSmall(s.T.Context(), r, "free/app", h.Name) })
			s.Eventually(h.Name+" to report the freeze", func() error {
				err := harness.PushSmall(s.T.Context(), r, Repo, "refused")
				if err == nil {
					s.T.Fatalf("%s accepted a push", h.Name)
				}
				if FrozenPattern.MatchString(err.Error()) {
					return nil
				}
				return err
			})
			s.expectImage(h.Addr+":5000", Repo, "v0", s.images["v0"])
			h.WaitForOutput(p.Code("pontoon status"), "team/** is frozen until")
		}
	}
	others[0].MustRun(p.Command(1, values...))
	expectFrozen(s.Hosts...)
	leader.Crash()
	expectFrozen(others...)
	others[1].MustRun("pontoon snapshot save")
	leader.MustRun("systemctl start pontoon")
	expectFrozen(leader)
	leader.WaitForOutput(p.Code("pontoon freeze list"), "the audit")
	leader.MustRun(p.Command(2, values...))
	s.ExpectServing(3, s.Hosts...)
}

func promoteAnImage(s *Site, p *docpage.Page) {
	s.bootstrap()
	values := []string{"SOURCE", Repo + ":v0", "TARGET", "prod/app:v7"}
	s.Hosts[0].WaitForOutput(p.Command(1, values...), "would promote")
	s.Must(s.client(s.Balancer).Check(s.T.Context(), http.StatusNotFound, http.MethodGet, "/v2/prod/app/manifests/v7"))
	s.Hosts[1].MustRun(p.Command(2, values...))
	s.expectImage(s.Hosts[2].Addr+":5000", "prod/app", "v7", s.images["v0"])
}

func showDiskUsage(s *Site, p *docpage.Page) {
	s.bootstrap()
	out := s.Hosts[0].MustRun(p.Command(1)) + "\n" + s.Hosts[0].MustRun(p.Command(2, "PROJECT", "team"))
	s.T.Log("\n" + out)
	wanted := []string{`team +[1-9]`, Repo + `:v0 +[1-9]`, regexp.QuoteMeta(p.Code("(together)"))}
	for _, row := range p.Table("column") {
		wanted = append(wanted, row[0])
	}
	for _, want := range wanted {
		if !regexp.MustCompile(want).MatchString(out) {
			s.T.Errorf("the output lacks %s", want)
		}
	}
}

func removeManyTags(s *Site, p *docpage.Page) {
	s.bootstrap()
	digest := s.Push(harness.TeamRepo, "dev-1")
	s.Push(harness.TeamRepo, "later")
	out := s.Hosts[0].MustRun(p.Command(1, "PROJECT", "team", "AGE", "1ms"))
	run := regexp.MustCompile(`run (\d+) removed 1 tag`).FindStringSubmatch(out)
	if run == nil {
		s.T.Fatalf("got %s", out)
	}
	s.Must(s.client(s.Balancer).Check(s.T.Context(), http.StatusNotFound, http.MethodGet, "/v2/"+harness.TeamRepo+"/manifests/"+digest))
	s.Hosts[1].MustRun(p.Command(2, "RUN", run[1]))
	s.expectImage(s.Balancer, harness.TeamRepo, "dev-1", digest)
}

func restoreAnImage(s *Site, p *docpage.Page) {
	s.bootstrap()
	h, digest := s.Hosts[0], s.Push(harness.TeamRepo, "dev-1")
	values := []string{"REPOSITORY", harness.TeamRepo, "TAG", "dev-1", "PROJECT", "team"}
	remove := "pontoon manifest delete --yes " + harness.TeamRepo + "@" + digest
	h.MustRun(remove)
	h.WaitForOutput(p.Command(1, values...), "deleted")
	h.MustRun(p.Command(2, values...))
	s.expectImage(s.Balancer, harness.TeamRepo, "dev-1", digest)

	restore := func(begin, tag, digest string, more ...string) {
		h.MustRun(p.Code(begin, append(more, values...)...) + " --yes")
		s.expectImage(s.Balancer, harness.TeamRepo, tag, digest)
	}
	s.client(s.Balancer).PushTiny(s.T, harness.TeamRepo, "dev-1")
	restore("pontoon tag restore", "dev-1", digest)
	h.MustRun("pontoon repo delete --yes " + harness.TeamRepo)
	restore("pontoon repo restore REPOSITORY", "dev-1", digest)
	before := time.Now().Format(time.RFC3339Nano)
	h.MustRun(remove)
	restore("pontoon repo restore 'PROJECT", "dev-1", digest, "TIME", before)

	digest = s.Push(harness.TeamRepo, "dev-2")
	h.WriteFile("home/retention.yml", harness.DeleteDevTagsRules, 0o644)
	h.MustRun("pontoon retention update retention.yml --yes && pontoon retention run --yes")
	history := h.MustRun(p.Command(1, "REPOSITORY", harness.TeamRepo, "TAG", "dev-2"))
	run := regexp.MustCompile(`run (\d+)`).FindStringSubmatch(history)
	if run == nil {
		s.T.Fatalf("the history names no run:\n%s", history)
	}
	restore("pontoon retention undo", "dev-2", digest, "RUN", run[1])
	s.ExpectServing(3, s.Hosts...)
}
