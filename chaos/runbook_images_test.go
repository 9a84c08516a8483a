package chaos

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"
)

var frozenWords = regexp.MustCompile(`is frozen until \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC \(another \w+\): the audit`)

func freezeAndLoseTheLeader(s *site, p *taskPage) {
	s.found()
	leader, others := s.leader()
	values := []string{"PATTERN", "team/**", "REASON", "the audit"}
	obey := func(hosts ...*siteHost) {
		for _, h := range hosts {
			r := s.client(h.addr + ":5000")
			s.await("a push to what is not frozen", func() error { return pushSmall(s.t.Context(), r, "free/app", h.name) })
			s.await(h.name+" to tell of the freeze", func() error {
				err := pushSmall(s.t.Context(), r, siteRepo, "refused")
				if err == nil {
					s.t.Fatalf("%s took a push", h.name)
				}
				if frozenWords.MatchString(err.Error()) {
					return nil
				}
				return err
			})
			s.pulls(h.addr+":5000", siteRepo, "v0", s.images["v0"])
			h.says(p.quoted("pontoon status"), "team/** is frozen until")
		}
	}
	others[0].must(p.command(1, values...))
	obey(s.hosts...)
	leader.crash()
	obey(others...)
	others[1].must("pontoon snapshot save")
	leader.must("systemctl start pontoon")
	obey(leader)
	leader.says(p.quoted("pontoon freeze list"), "the audit")
	leader.must(p.command(2, values...))
	s.serves(3, s.hosts...)
}

func promoteAnImage(s *site, p *taskPage) {
	s.found()
	values := []string{"SOURCE", siteRepo + ":v0", "TARGET", "prod/app:v7"}
	s.hosts[0].says(p.command(1, values...), "would promote")
	s.check(s.client(s.balancer).says(s.t.Context(), http.StatusNotFound, http.MethodGet, "/v2/prod/app/manifests/v7"))
	s.hosts[1].must(p.command(2, values...))
	s.pulls(s.hosts[2].addr+":5000", "prod/app", "v7", s.images["v0"])
}

func findWhatTakesTheSpace(s *site, p *taskPage) {
	s.found()
	out := s.hosts[0].must(p.command(1)) + "\n" + s.hosts[0].must(p.command(2, "PROJECT", "team"))
	s.t.Log("\n" + out)
	wanted := []string{`team +[1-9]`, siteRepo + `:v0 +[1-9]`, regexp.QuoteMeta(p.quoted("(together)"))}
	for _, row := range p.table("column") {
		wanted = append(wanted, row[0])
	}
	for _, want := range wanted {
		if !regexp.MustCompile(want).MatchString(out) {
			s.t.Errorf("the output lacks %s", want)
		}
	}
}

func removeManyTags(s *site, p *taskPage) {
	s.found()
	digest := s.push(teamRepo, "dev-1")
	s.push(teamRepo, "later")
	out := s.hosts[0].must(p.command(1, "PROJECT", "team", "AGE", "1ms"))
	run := regexp.MustCompile(`run (\d+) removed 1 tag`).FindStringSubmatch(out)
	if run == nil {
		s.t.Fatalf("got %s", out)
	}
	s.check(s.client(s.balancer).says(s.t.Context(), http.StatusNotFound, http.MethodGet, "/v2/"+teamRepo+"/manifests/"+digest))
	s.hosts[1].must(p.command(2, "RUN", run[1]))
	s.pulls(s.balancer, teamRepo, "dev-1", digest)
}

// TestClientsTellOfAFreeze: crane and podman, and with -long docker. They log in and pull meanwhile.
func TestClientsTellOfAFreeze(t *testing.T) {
	t.Parallel()
	names := []string{"crane", "podman"}
	var daemons *daemons
	if *long {
		names, daemons = append(names, "docker"), newDaemons(t)
	}
	s := newVenue(t, clientRules(names), "owner")
	remote, first := s.balancer+"/team/app:0.1", newDesk(t, "crane", nil, s.env)
	must(t, first.login(s.balancer, person("owner")))
	_, err := first.push(remote)
	must(t, err)
	s.nodes[0].operate("freeze", "create", "**", "--for", "2h", "--reason", "the audit")
	for _, name := range names {
		d := newDesk(t, name, daemons, s.env)
		must(t, d.login(s.balancer, person("owner")))
		_, err := d.push(remote)
		if t.Logf("%s: %v", name, err); !frozenWords.MatchString(fmt.Sprint(err)) {
			t.Errorf("%s does not say why and until when", name)
		}
		_, err = d.pull(remote)
		must(t, err)
	}
	for _, n := range s.nodes {
		n.prints("the audit", "freeze", "list")
		if got, err := n.metric("pontoon_freezes"); got != 1 {
			t.Errorf("%s counts %v freezes: %v", n.name, got, err)
		}
	}
	s.nodes[1].isSound("freeze.set")
}

// TestAPromotionNeedsNoStore promotes a signed index, with an SBOM whose manifest lies in the store, while that is dead.
func TestAPromotionNeedsNoStore(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	d := newDeployment(t, b, options{drain: "0s"})
	n := d.nodes[0]
	image, l := pushSigned(t, n, teamRepo, "rc7"), newLayout(t)
	body := manifest{MediaType: mediaManifest, ArtifactType: "chaos/sbom", Subject: &image.index,
		Config: new(l.put(mediaConfig, []byte("{}"))), Layers: []descriptor{l.put(mediaLayer, noise("sbom", 500))}}.encode()
	large := l.put(mediaManifest, append(body, strings.Repeat(" ", 100_000)...))
	l.name(large)
	must(t, newCrane(t, n.addr).push(t.Context(), l, teamRepo+"@"+large.Digest))

	b.server.kill()
	t.Log(d.nodes[1].operate("promote", teamRepo+":rc7", "prod/app:v7"))
	b.restart()
	n.operate("repo", "delete", teamRepo, "--permanent", "--yes")
	eventually(t, time.Minute, "the store to be back", func() error {
		return at(n.url()).says(t.Context(), http.StatusOK, http.MethodGet, "/v2/prod/app/manifests/"+large.Digest)
	})
	image.repo, image.tag, image.parts[0].reference = "prod/app", "v7", ":v7"
	image.parts = append(image.parts, imagePart{"@" + large.Digest, l})
	image.isWhole(n)
	n.isSound()
	n.prints("promoted from "+teamRepo, "audit", "-o", "json")
	d.agree()
}
