package chaos

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// The scenarios of the runbook in which the nodes stay: keys, the store, and what stands before them.

func rotateTheSecret(s *site, p *taskPage) {
	s.found()
	first, before := s.hosts[0], s.authority
	receiver := "http://" + s.host(15).addr
	first.must("pontoon webhook create quiet/hook " + receiver) // nothing is pushed there, so nothing is sent
	first.must(p.command(1))
	for _, h := range s.hosts[1:] {
		h.must("cp " + first.folder + "/home/{old,new} .")
	}
	for i, step := range p.table("step") {
		s.each(p.command(2, "FILES", step[1]))
		first.says(p.quoted("pontoon cluster trust"), step[2])
		if i == 0 {
			first.must(p.quoted("pontoon cluster ca"))
			s.authority = first.must("cat /etc/pontoon/ca.crt")
		}
		s.serves(3, s.hosts...)
	}
	first.says("pontoon webhook list", receiver) // the new secret opens it
	stale := s.host(14)
	stale.copyFiles()
	stale.must("cat " + first.folder + "/home/old > /etc/pontoon/secret && systemctl start pontoon")
	stale.says("pontoon status", "has a different cluster secret")
	s.authority = before
	s.refuses("unknown authority")
}

// refuses waits until a push fails with these words.
func (s *site) refuses(words string) {
	s.t.Helper()
	s.await("a push to fail with "+words, func() error {
		if err := pushSmall(s.t.Context(), s.client(s.balancer), "team/refused", fmt.Sprint(time.Now().UnixNano())); err == nil || !strings.Contains(err.Error(), words) {
			return errors.Join(errors.New("it does not"), err)
		}
		return nil
	})
}

func rotateTheCertificate(s *site, p *taskPage) {
	s.certify(time.Now().AddDate(0, 1, 0))
	s.configure(ownCertificate)
	s.start()
	until := time.Now().AddDate(1, 0, 0)
	s.certify(until)
	s.refuses("unknown authority")
	for _, h := range s.hosts {
		h.must(p.command(1))
		h.says(p.command(2), "ends at "+until.UTC().Format(time.DateOnly))
	}
	s.serves(3, s.hosts...)
}

// storedLayers lists the objects that have the size of a layer of pushSmall.
const storedLayers = "find s3/my-layers -type f -size 4096c -not -path '*/pontoon-backup/*'"

func freeSpace(s *site, p *taskPage) {
	s.configure("")
	for _, h := range s.hosts { // seconds in the place of a day
		h.unit("pontoon", serviceOf(s.unit, append(s.variables, "REGISTRY_GC_UNSAFESHORT=true", "REGISTRY_GC_GRACE=5s", "REGISTRY_GC_DELAY=1s")))
	}
	s.start()
	h, needed := s.hosts[0], s.front.must(storedLayers)
	s.push("team/old", "v1")
	if s.front.must(storedLayers) == needed {
		s.t.Fatal("the push took no space")
	}
	h.says(p.command(1), "store owned by this cluster")
	h.must(p.command(2, "REPOSITORY", "team/old"))
	h.says(p.command(1), "in the trash")
	h.says(p.quoted("pontoon trash list"), "team/old")
	h.must(p.quoted("pontoon trash empty", "REPOSITORY", "team/old") + " --yes")
	h.must(p.quoted("pontoon gc run --dry-run"))
	s.await("the store to hold one layer", func() error {
		_, err := h.try(p.quoted("pontoon gc run --expire-backups-before", "TIME", "now") + " --yes")
		if left := strings.Fields(s.front.must(storedLayers)); len(left) != 1 {
			return errors.Join(fmt.Errorf("it has %v", left), err)
		}
		return nil
	})
	s.serves(3, s.hosts...)
}

func bringAnImageBack(s *site, p *taskPage) {
	s.found()
	h, digest := s.hosts[0], s.push(teamRepo, "dev-1")
	values := []string{"REPOSITORY", teamRepo, "TAG", "dev-1", "PROJECT", "team"}
	remove := "pontoon manifest delete --yes " + teamRepo + "@" + digest
	h.must(remove)
	h.says(p.command(1, values...), "deleted")
	h.must(p.command(2, values...))
	s.pulls(s.balancer, teamRepo, "dev-1", digest)

	restore := func(begin, tag, digest string, more ...string) {
		h.must(p.quoted(begin, append(more, values...)...) + " --yes")
		s.pulls(s.balancer, teamRepo, tag, digest)
	}
	s.client(s.balancer).stock(s.t, teamRepo, "dev-1")
	restore("pontoon tag restore", "dev-1", digest)
	h.must("pontoon repo delete --yes " + teamRepo)
	restore("pontoon repo restore REPOSITORY", "dev-1", digest)
	before := time.Now().Format(time.RFC3339Nano)
	h.must(remove)
	restore("pontoon repo restore 'PROJECT", "dev-1", digest, "TIME", before)

	digest = s.push(teamRepo, "dev-2")
	h.write("home/retention.yml", noBuilds, 0o644)
	h.must("pontoon retention update retention.yml --yes && pontoon retention run --yes")
	history := h.must(p.command(1, "REPOSITORY", teamRepo, "TAG", "dev-2"))
	run := regexp.MustCompile(`run (\d+)`).FindStringSubmatch(history)
	if run == nil {
		s.t.Fatalf("the history names no run:\n%s", history)
	}
	restore("pontoon retention undo", "dev-2", digest, "RUN", run[1])
	s.serves(3, s.hosts...)
}

// pushSlowly pushes to the first host while the store stands still for longer than log.slowrequest.
func (s *site) pushSlowly() {
	s.t.Helper()
	s.front.must("systemctl kill --signal=STOP store; (sleep 8; systemctl kill --signal=CONT store) >/dev/null 2>&1 &")
	s.check(pushSmall(s.t.Context(), s.client(s.hosts[0].addr+":5000"), "team/slow", "v1"))
}

func explainASlowPush(s *site, p *taskPage) {
	s.found()
	s.pushSlowly()
	out := s.hosts[0].must(p.command(1))
	if !regexp.MustCompile(p.quoted("vars.name") + `\W+team/slow.*` + p.quoted("phase.store") + `\W+[\d.]+s`).MatchString(out) {
		s.t.Errorf("no line says that the push waited seconds for the store:\n%s", out)
	}
	s.serves(3, s.hosts...)
}

func moveFromDistribution(s *site, p *taskPage) {
	s.found()
	const old = "127.0.0.1:5002"
	h := s.front
	h.write("home/old.yml", "version: 0.1\nhttp: {relativeurls: true, addr: ':5002'}\nstorage: {filesystem: {rootdirectory: /var/lib/registry}}\n", 0o644)
	h.unit("distribution", "exec "+need(s.t, "docker-registry")+" serve old.yml")
	h.must("systemctl start distribution")
	h.says("curl -s http://"+old+"/v2/", "{}")
	from := s.client(old)
	from.base = "http://" + old
	images := [][2]string{{"app", "v1"}, {"app", "v2"}, {"deep/below/base", "latest"}}
	for _, image := range images {
		s.check(pushSmall(s.t.Context(), from, image[0], image[1]))
	}
	s.check(pushSmall(s.t.Context(), from, "app", "all"))
	untagged := strings.TrimSpace(h.must("crane digest " + old + "/app:all"))
	h.must(strings.ReplaceAll("crane index append -m OLD/app:v1 -m OLD/app:v2 -t OLD/app:all; crane tag OLD/app:v1 moved", "OLD", old))
	newer := s.push("app", "moved") // by a client that uses Pontoon already

	node, values := s.hosts[0], []string{"OLD", "http://" + h.addr + ":5002", "NAME", "app", "DIGEST", untagged}
	node.says(p.command(1, values...)+" 2>&1; test $? = 4", p.quoted("left unchanged"))
	node.must(p.quoted("pontoon import registry OLD NAME", values...))
	for _, image := range append(images, [2]string{"app", "all"}, [2]string{"app", untagged}) {
		digest, err := from.image(s.t.Context(), image[0], image[1])
		s.check(err)
		s.pulls(s.balancer, image[0], image[1], digest)
	}
	s.pulls(s.balancer, "app", "moved", newer)
	node.must(p.command(1, values...) + " " + p.quoted("--overwrite"))
	node.says(p.command(1, values...), p.quoted("equal on both"))
	s.serves(3, s.hosts...)
}

func moveToNginx(s *site, p *taskPage) {
	s.found()
	b := s.host(20)
	b.write("home/nginx-stream.conf", readPage(s.t, "../deploy/nginx-stream.conf").text, 0o644)
	b.unit("nginx", "mount -t tmpfs tmpfs /var/log && mkdir /var/log/nginx && exec "+need(s.t, "nginx")+" -g 'daemon off;'")
	for _, h := range s.hosts {
		h.edit(siteConfig, "trusted: [", "trusted: ["+b.addr+", ")
		h.must(p.command(1))
	}
	b.must(p.command(2))
	s.serves(3, s.hosts...) // still through the old one
	s.front.must("systemctl stop haproxy")
	s.balancer = b.addr + ":5000"
	s.serves(3, s.hosts...)
	s.pulls(s.balancer, siteRepo, "v0", s.images["v0"])
}
