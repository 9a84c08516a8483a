package runbook

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

func rotateTheSecret(s *Site, p *docpage.Page) {
	s.bootstrap()
	first, before := s.Hosts[0], s.trustedCA
	receiver := "http://" + s.addHost(15).Addr
	first.MustRun("pontoon webhook create quiet/hook " + receiver) // nothing is pushed there, so nothing is sent
	first.MustRun(p.Command(1))
	for _, h := range s.Hosts[1:] {
		h.MustRun("cp " + first.Dir + "/home/{old,new} .")
	}
	for i, step := range p.Table("step") {
		s.RunOnAll(p.Command(2, "FILES", step[1]))
		first.WaitForOutput(p.Code("pontoon cluster trust"), step[2])
		if i == 0 {
			first.MustRun(p.Code("pontoon cluster ca"))
			s.trustedCA = first.MustRun("cat /etc/pontoon/ca.crt")
		}
		s.ExpectServing(3, s.Hosts...)
	}
	first.WaitForOutput("pontoon webhook list", receiver) // the webhook can be decrypted with the new secret
	stale := s.addHost(14)
	stale.copyConfig()
	stale.MustRun("cat " + first.Dir + "/home/old > /etc/pontoon/secret && systemctl start pontoon")
	stale.WaitForOutput("pontoon status", "has a different cluster secret")
	s.trustedCA = before
	s.expectPushError("unknown authority")
}

func rotateTheCertificate(s *Site, p *docpage.Page) {
	s.IssueCertificate(time.Now().AddDate(0, 1, 0))
	s.Configure(ownCertificateFlags)
	s.Start()
	until := time.Now().AddDate(1, 0, 0)
	s.IssueCertificate(until)
	s.expectPushError("unknown authority")
	for _, h := range s.Hosts {
		h.MustRun(p.Command(1))
		h.WaitForOutput(p.Command(2), "ends at "+until.UTC().Format(time.DateOnly))
	}
	s.ExpectServing(3, s.Hosts...)
}

// listLayersCommand lists the objects that have the size of a layer of harness.PushSmall.
const listLayersCommand = "find s3/my-layers -type f -size 4096c -not -path '*/pontoon-backup/*'"

func freeSpace(s *Site, p *docpage.Page) {
	s.Configure("")
	for _, h := range s.Hosts { // a grace period of seconds instead of a day
		h.AddUnit("pontoon", testnet.ServiceScript(s.Unit, append(s.Env, "REGISTRY_GC_UNSAFESHORT=true", "REGISTRY_GC_GRACE=5s", "REGISTRY_GC_DELAY=1s")))
	}
	s.Start()
	h, needed := s.Hosts[0], s.Front.MustRun(listLayersCommand)
	s.Push("team/old", "v1")
	if s.Front.MustRun(listLayersCommand) == needed {
		s.T.Fatal("the push took no space")
	}
	h.WaitForOutput(p.Command(1), "store owned by this cluster")
	h.MustRun(p.Command(2, "REPOSITORY", "team/old"))
	h.WaitForOutput(p.Command(1), "in the trash")
	h.WaitForOutput(p.Code("pontoon trash list"), "team/old")
	h.MustRun(p.Code("pontoon trash empty", "REPOSITORY", "team/old") + " --yes")
	h.MustRun(p.Code("pontoon gc run --dry-run"))
	s.Eventually("the store to hold one layer", func() error {
		_, err := h.run(p.Code("pontoon gc run --expire-backups-before", "TIME", "now") + " --yes")
		if left := strings.Fields(s.Front.MustRun(listLayersCommand)); len(left) != 1 {
			return errors.Join(fmt.Errorf("it has %v", left), err)
		}
		return nil
	})
	s.ExpectServing(3, s.Hosts...)
}

func diagnoseASlowPush(s *Site, p *docpage.Page) {
	s.bootstrap()
	s.pushSlowly()
	out := s.Hosts[0].MustRun(p.Command(1))
	if !regexp.MustCompile(p.Code("vars.name") + `\W+team/slow.*` + p.Code("phase.store") + `\W+[\d.]+s`).MatchString(out) {
		s.T.Errorf("no line says that the push waited seconds for the store:\n%s", out)
	}
	s.ExpectServing(3, s.Hosts...)
}

func moveFromDistribution(s *Site, p *docpage.Page) {
	s.bootstrap()
	const old = "127.0.0.1:5002"
	h := s.Front
	h.WriteFile("home/old.yml", "version: 0.1\nhttp: {relativeurls: true, addr: ':5002'}\nstorage: {filesystem: {rootdirectory: /var/lib/registry}}\n", 0o644)
	h.AddUnit("distribution", "exec "+harness.RequireProgram(s.T, "docker-registry")+" serve old.yml")
	h.MustRun("systemctl start distribution")
	h.WaitForOutput("curl -s http://"+old+"/v2/", "{}")
	from := s.client(old)
	from.BaseURL = "http://" + old
	images := [][2]string{{"app", "v1"}, {"app", "v2"}, {"deep/below/base", "latest"}}
	for _, image := range images {
		s.Must(harness.PushSmall(s.T.Context(), from, image[0], image[1]))
	}
	s.Must(harness.PushSmall(s.T.Context(), from, "app", "all"))
	untagged := strings.TrimSpace(h.MustRun("crane digest " + old + "/app:all"))
	h.MustRun(strings.ReplaceAll("crane index append -m OLD/app:v1 -m OLD/app:v2 -t OLD/app:all; crane tag OLD/app:v1 moved", "OLD", old))
	newer := s.Push("app", "moved") // a client that has already switched to Pontoon

	node, values := s.Hosts[0], []string{"OLD", "http://" + h.Addr + ":5002", "NAME", "app", "DIGEST", untagged}
	node.WaitForOutput(p.Command(1, values...)+" 2>&1; test $? = 4", p.Code("left unchanged"))
	node.MustRun(p.Code("pontoon import registry OLD NAME", values...))
	for _, image := range append(images, [2]string{"app", "all"}, [2]string{"app", untagged}) {
		digest, err := from.PullImage(s.T.Context(), image[0], image[1])
		s.Must(err)
		s.expectImage(s.Balancer, image[0], image[1], digest)
	}
	s.expectImage(s.Balancer, "app", "moved", newer)
	node.MustRun(p.Command(1, values...) + " " + p.Code("--overwrite"))
	node.WaitForOutput(p.Command(1, values...), p.Code("equal on both"))
	s.ExpectServing(3, s.Hosts...)
}

func moveToNginx(s *Site, p *docpage.Page) {
	s.bootstrap()
	b := s.addHost(20)
	b.WriteFile("home/nginx-stream.conf", docpage.Read(s.T, harness.RepoPath("deploy/nginx-stream.conf")).Text, 0o644)
	b.AddUnit("nginx", "mount -t tmpfs tmpfs /var/log && mkdir /var/log/nginx && exec "+harness.RequireProgram(s.T, "nginx")+" -g 'daemon off;'")
	for _, h := range s.Hosts {
		h.EditFile(ConfigPath, "trusted: [", "trusted: ["+b.Addr+", ")
		h.MustRun(p.Command(1))
	}
	b.MustRun(p.Command(2))
	s.ExpectServing(3, s.Hosts...) // still through the old balancer
	s.Front.MustRun("systemctl stop haproxy")
	s.Balancer = b.Addr + ":5000"
	s.ExpectServing(3, s.Hosts...)
	s.expectImage(s.Balancer, Repo, "v0", s.images["v0"])
}
