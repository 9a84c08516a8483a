package chaos

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const teamRules = `
robots:
  - {name: ci}
  - {name: fenced, from: [` + listed + `/32, 127.0.0.1/32]}
rules:
  - {name: public, who: [anonymous], role: viewer, repositories: [public/**]}
  - {name: team, who: ["user:ann", "user:ben", "robot:ci", "robot:fenced"], role: developer, repositories: [team/**, public/**]}
`

const invalidToken = `error="invalid_token"`

// TestARevokedSecretOpensNoOtherNode: many times a robot's secret or a personal token works on two nodes, is revoked on the
// third, and fails on the two. Followers hear of a revocation before the command has ended, so in every second round one is
// paused meanwhile, and wakes with the old state and the requests in its sockets.
//
// On a busy machine a node may miss the leader for 3 s, and act as without a quorum: it answers 503, and by digest from its old
// state, with a warning. Such a round does not count, and more than two fail the test.
func TestARevokedSecretOpensNoOtherNode(t *testing.T) {
	t.Parallel()
	g := newGated(t, newDirectory(t), options{quiet: true}, "ann", "ben")
	g.govern(teamRules)
	doors := map[*node]*registry{}
	for _, n := range g.nodes {
		doors[n] = at(n.url())
	}
	s := doors[g.nodes[0]].as(person("ann").basic()).stock(t, teamRepo, "v1")
	for round, void := 0, 0; round < sized(100, 24)+void && !t.Failed(); round++ {
		by := g.nodes[round%len(g.nodes)]
		var cutOff atomic.Bool
		var who account
		var revoke []string
		if round%4 < 2 {
			who, revoke = by.robot("ci"), []string{"robot", "revoke", "ci"}
		} else {
			who, revoke = by.personal("ann", "developer", "team/**"), []string{"token", "revoke"}
		}
		token := doors[by].bearer(t, who, teamRepo)
		var requests sync.WaitGroup
		ask := func(revoked bool) {
			for _, n := range g.others(by) {
				for _, authorization := range []string{token, who.basic()} {
					for _, r := range usesOf(s, revoked) {
						requests.Go(func() {
							a, err := doors[n].as(authorization).want(t.Context(), r.status, r.method, r.path, http.Header{"Content-Type": {r.mediaType}}, r.body)
							stale := strings.Contains(r.path, "sha256:") && strings.Contains(fmt.Sprint(a.header["Warning"]), "Stale")
							if err != nil && (stale || a.status == http.StatusServiceUnavailable) {
								cutOff.Store(true)
								t.Logf("round %d does not count: %s missed the leader: %v", round, n.name, err)
							} else if err != nil {
								t.Errorf("round %d, revoked on %s: %v; %.6s on %s: %v", round, by.name, revoked, authorization, n.name, err)
							}
						})
					}
				}
			}
		}
		ask(false)
		requests.Wait()
		leader := g.leader(30 * time.Second)
		late := slices.DeleteFunc(g.others(by), func(n *node) bool { return n == leader })[0]
		if round%2 == 1 {
			late.proc.pause()
		}
		by.operate(append(revoke, who.id)...)
		ask(true)
		pause(t.Context(), 5*time.Millisecond) // for the requests to be sent; one that is later is judged all the same
		late.proc.wake()
		requests.Wait()
		if cutOff.Load() {
			if void++; void > 2 {
				t.Fatalf("nodes missed the leader in %d of %d rounds", void, round+1)
			}
		}
	}
	g.agree()
}

// usesOf are reads by tag and by digest, and writes.
func usesOf(s stocked, revoked bool) []route {
	routes := []route{
		{method: "GET", path: s.byTag(), status: 200},
		{method: "GET", path: s.byDigest(), status: 200},
		{method: "GET", path: s.itsBlob(), status: 200},
		{method: "PUT", path: s.byTag(), status: 201, mediaType: mediaManifest, body: s.manifest},
		{method: "POST", path: s.uploads(), status: 202},
	}
	for i := range routes {
		if revoked {
			routes[i].status = http.StatusUnauthorized
		}
	}
	return routes
}

// TestLoginsHoldAcrossNodes asks one cluster several things. The last takes its quorum.
func TestLoginsHoldAcrossNodes(t *testing.T) {
	t.Parallel()
	g := newGated(t, newDirectory(t), options{}, "ann", "ben", "stranger")
	g.govern(teamRules)
	s := at(g.url()).as(person("ann").basic()).stock(t, teamRepo, "v1")
	g.saltsDiffer(s)
	g.aLineChanges(s)
	g.addressesAreTheClients(s)
	g.theQuorumIsLost(s)
}

// allSay is says of a GET on each node.
func (g *gated) allSay(authorization string, status int, path string, words ...string) (err error) {
	for _, n := range g.nodes {
		r := at(n.url())
		var wrong error
		eventually(g.t, 30*time.Second, n.name+" to have a leader", func() error {
			wrong = r.as(authorization).says(g.t.Context(), status, http.MethodGet, path, words...)
			if answered := new(refused); errors.As(wrong, &answered) && answered.status == http.StatusServiceUnavailable {
				return wrong
			}
			return nil
		})
		if wrong != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", n.name, wrong))
		}
		r.client.CloseIdleConnections()
	}
	return err
}

// saltsDiffer: no two files have the same line, and each node's token works on all.
func (g *gated) saltsDiffer(s stocked) {
	for _, n := range g.nodes {
		must(g.t, g.allSay(at(n.url()).bearer(g.t, person("ann"), s.repo), http.StatusOK, s.byTag()))
	}
}

// aLineChanges on one node, which nobody asks meanwhile: the tokens that were given for it end on all, and no others.
func (g *gated) aLineChanges(s stocked) {
	t, n, other := g.t, g.nodes[0], at(g.nodes[1].url())
	anns, bens := at(n.url()).bearer(t, person("ann"), s.repo), at(n.url()).bearer(t, person("ben"), s.repo)
	must(t, g.allSay(anns, http.StatusOK, s.byTag()))
	file, err := os.ReadFile(g.fileOf(n))
	must(t, err)
	_, rest, _ := strings.Cut(string(file), "\n")
	changed := account{name: "ann", password: "another"}
	replaceFile(t, g.fileOf(n), htpasswd(t, changed)+rest)
	eventually(t, 30*time.Second, "another node to refuse the token of the old line", func() error {
		return other.as(anns).says(t.Context(), http.StatusUnauthorized, http.MethodGet, s.byTag())
	})
	must(t, g.allSay(anns, http.StatusUnauthorized, s.byDigest(), invalidToken))
	must(t, g.allSay(bens, http.StatusOK, s.byTag()))
	must(t, g.allSay(at(n.url()).bearer(t, changed, s.repo), http.StatusOK, s.byTag()))
}

// addressesAreTheClients: a robot's list is asked about the address in the PROXY header. Without the header nobody comes in,
// although the list names the balancer too.
func (g *gated) addressesAreTheClients(s stocked) {
	t := g.t
	mute := newBalancer(t, scratch(t), g.addrs(), false, " send-proxy-v2", " check-send-proxy")
	fenced, free := g.nodes[0].robot("fenced"), g.nodes[0].robot("ci")
	token := comingFrom(listed, g.url()).bearer(t, fenced, s.repo)
	for _, c := range []struct {
		from, through string
		read, write   int
		words         string
	}{
		{listed, g.balancer, 200, 202, ""},
		{unlisted, g.balancer, 403, 403, unlisted},
		{listed, mute, 403, 403, "PROXY"},
		{unlisted, mute, 403, 403, "PROXY"},
	} {
		for range g.nodes { // a new connection goes to the next node
			r, ctx := comingFrom(c.from, "http://"+c.through), t.Context()
			if err := errors.Join(
				r.as(fenced.basic()).says(ctx, c.read, http.MethodGet, tokenPath, c.words),
				r.as(fenced.basic()).says(ctx, c.read, http.MethodGet, s.byTag(), c.words),
				r.as(token).says(ctx, c.read, http.MethodGet, s.byDigest(), c.words),
				r.as(token).says(ctx, c.write, http.MethodPost, s.uploads(), c.words),
				r.as(free.basic()).says(ctx, http.StatusOK, http.MethodGet, s.byTag()),
			); err != nil {
				t.Errorf("from %s, PROXY protocol %v: %v", c.from, c.through != mute, err)
			}
		}
	}
}

// theQuorumIsLost: the node that is left gives out tokens, also to users who never had one of it, and judges pulls by digest
// by what it knew.
func (g *gated) theQuorumIsLost(s stocked) {
	t, n := g.t, g.nodes[2]
	r, ctx := at(n.url()), t.Context()
	public := r.as(person("ben").basic()).stock(t, publicRepo, "v1")
	robot, personal, revoked := n.robot("ci"), n.personal("ann", "viewer", "team/**"), n.personal("ben", "viewer", "team/**")
	earlier, ended := at(g.nodes[1].url()).bearer(t, person("ann"), s.repo), r.bearer(t, revoked, s.repo)
	g.nodes[0].operate("token", "revoke", revoked.id)
	g.agree()
	for _, other := range g.others(n) {
		other.proc.kill()
	}
	eventually(t, 30*time.Second, "the node to miss its quorum", func() error {
		return r.as(earlier).says(ctx, http.StatusServiceUnavailable, http.MethodGet, s.byTag())
	})
	toPull := func(who account) string {
		return r.scoped(t, who, "repository:"+s.repo+":pull", "repository:"+public.repo+":pull")
	}
	anonymous := toPull(account{})
	for what, c := range map[string]struct {
		authorization string
		image         stocked
		status        int
	}{
		"a token of a dead node":      {earlier, s, 200},
		"a user":                      {toPull(person("ann")), s, 200},
		"a user's first token":        {toPull(person("ben")), s, 200},
		"a robot":                     {toPull(robot), s, 200},
		"a robot by Basic":            {robot.basic(), s, 200},
		"a personal token":            {toPull(personal), s, 200},
		"anonymous, where it may":     {anonymous, public, 200},
		"anonymous, where it may not": {anonymous, s, 401},
		"a user without a rule":       {toPull(person("stranger")), s, 403},
		"a revoked secret":            {revoked.basic(), s, 401},
		"a revoked secret's token":    {ended, s, 401},
	} {
		for _, path := range []string{c.image.byDigest(), c.image.itsBlob()} {
			if err := r.as(c.authorization).says(ctx, c.status, http.MethodGet, path); err != nil {
				t.Errorf("without a quorum, %s: %v", what, err)
			}
		}
	}
	must(t, r.says(ctx, http.StatusUnauthorized, http.MethodGet, "/v2/", "Bearer realm="))
	must(t, r.as(revoked.basic()).says(ctx, http.StatusUnauthorized, http.MethodGet, tokenPath, "revoked"))
}

// TestPushOutlastsItsToken waits out the shortest token and its leeway. Uploads that were open then finish with it, on other
// nodes. It does nothing else any more, and not that if its secret was revoked.
func TestPushOutlastsItsToken(t *testing.T) {
	if !*long {
		t.Log("NOT RUN: it waits two minutes; make e2e asks for it")
		return
	}
	t.Parallel()
	g := newGated(t, newBucket(t), options{extra: shortTokens}, "ann", "ben")
	g.govern(teamRules)
	ctx, layer := t.Context(), noise("slow", 2*mib)
	first, second, third := at(g.nodes[0].url()), at(g.nodes[1].url()), at(g.nodes[2].url())
	begin := func(who account) (token, location string) {
		token = first.bearer(t, who, teamRepo)
		location, err := first.as(token).openUpload(ctx, teamRepo)
		must(t, err)
		location, err = first.as(token).patch(ctx, location, 0, layer[:mib])
		must(t, err)
		return token, location
	}
	ann, robot := g.nodes[0].personal("ann", "developer", "team/**"), g.nodes[0].robot("ci")
	annsToken, annsUpload := begin(ann)
	token, location := begin(robot)
	s := first.as(token).stock(t, teamRepo, "v1")
	eventually(t, 3*time.Minute, "the token to expire", func() error {
		pause(ctx, time.Second)
		return second.as(token).says(ctx, http.StatusUnauthorized, http.MethodGet, s.byTag(), "expired", invalidToken)
	})
	must(t, second.as(token).says(ctx, http.StatusUnauthorized, http.MethodPost, s.uploads(), "expired"))
	must(t, g.allSay(token, http.StatusUnauthorized, annsUpload, "expired"))

	location, err := second.as(token).patch(ctx, location, mib, layer[mib:])
	must(t, err)
	must(t, third.as(token).commit(ctx, location, digestOf(layer)))
	must(t, first.as(robot.basic()).blob(ctx, teamRepo, digestOf(layer)))

	must(t, g.allSay(annsToken, http.StatusNoContent, annsUpload))
	g.nodes[0].operate("token", "revoke", ann.id)
	must(t, second.as(annsToken).says(ctx, http.StatusUnauthorized, http.MethodPut, withQuery(annsUpload, "digest="+digestOf(layer[:mib])), "revoked"))
}

const shortTokens = "access:\n  tokenlifetime: 1m\n"
