package clients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// clientRules returns access rules with a robot and a user for each client. The tags are versions, because helm supports
// no others.
func clientRules(names []string) string {
	return `
groups:
  clients: ["robot:` + strings.Join(names, `-ci", "robot:`) + `-ci", "user:` + strings.Join(names, `", "user:`) + `"]
rules:
  - {name: owner, who: ["user:owner"], role: maintainer, repositories: ["**"]}
  - {name: public, who: [anonymous], role: viewer, repositories: [public/**]}
  - {name: builds, who: ["group:clients"], role: developer, repositories: [team/**, public/**], tags: ["0.*", "1.*"]}
protect:
  - {name: releases, repositories: ["**"], tags: ["1.*"], move: nobody}
`
}

// TestClientsLogInAndAccessRulesApply tests access control with skopeo, crane and podman, and with LONG=1 also
// docker, regctl, oras, helm and containerd. Each client pushes and pulls as a robot through the shipped balancer and as
// a user through the splitter, and also pulls anonymously. None may be denied while the cluster secret is rotated and the
// leader changes. Finally, the test provokes every kind of denial and checks and logs each client's error message.
func TestClientsLogInAndAccessRulesApply(t *testing.T) {
	t.Parallel()
	names := []string{"skopeo", "crane", "podman"}
	var daemons *clienttools.Daemons
	if harness.Long {
		names, daemons = append(names, "docker", "regctl", "oras", "helm", "ctr"), clienttools.StartDaemons(t)
	}
	s := harness.NewTLSCluster(t, clientRules(names), append([]string{"owner"}, names...)...)
	hidden := s.Client.WithAuth(harness.User("owner").BasicAuth()).PushTiny(t, harness.OtherRepo, "0.0.0")
	var all []*clientUnderTest
	for _, name := range names {
		c := &clientUnderTest{t: t, venue: s, name: name, known: newLoginClient(t, name, daemons, s.ClientEnv), anonymous: newLoginClient(t, name, daemons, s.ClientEnv), tally: clienttools.Tally{T: t}}
		harness.Must(t, c.known.login(s.BalancerAddr, s.Nodes[1].RotateRobot(name+"-ci")))
		harness.Must(t, c.known.login(s.SplitterAddr, harness.User(name)))
		c.round()
		c.expectTokenUsedOnOtherNode()
		all = append(all, c)
	}

	fresh := disruptCluster(t, s, all)
	var refusals sync.WaitGroup
	for _, c := range all {
		refusals.Go(func() { c.expectDenied(hidden) })
	}
	refusals.Wait()

	token := s.Client.Bearer(t, harness.User("owner"), hidden.Repo)
	s.ReloadSecrets(fresh)
	for range s.Nodes {
		harness.Must(t, s.Client.WithAuth(token).Check(t.Context(), http.StatusOK, http.MethodGet, hidden.TagPath()))
	}
	s.WaitConverged()
}

// disruptCluster rotates the cluster secret, transfers leadership and kills the leader while the clients work. Only with
// LONG=1 does it wait the two minutes after which the old secret may be removed. It returns the new secret.
func disruptCluster(t *testing.T, s *harness.TLSCluster, all []*clientUnderTest) (fresh string) {
	working, stop := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	for _, c := range all {
		group.Go(func() {
			for working.Err() == nil && !t.Failed() {
				c.round()
				harness.Sleep(working, 100*time.Millisecond)
			}
		})
	}
	goOn := func() { // waits for each client to finish its current round
		in := map[*clientUnderTest]int64{}
		for _, c := range all {
			in[c] = c.rounds.Load()
		}
		for _, c := range all {
			harness.Eventually(t, 5*time.Minute, c.name+" to make progress", func() error {
				if c.rounds.Load() == in[c] && !t.Failed() {
					return fmt.Errorf("the client is still in round %d", in[c])
				}
				return nil
			})
		}
	}
	fresh = "rotated-" + strings.Repeat("fedcba9876543210", 4)
	steps := s.RotationSteps(fresh)
	s.ApplyRotationStep(steps[1], s.Nodes[0])
	goOn()
	old := s.Client.WithAuth(s.Client.Bearer(t, harness.User("owner")))
	s.ApplyRotationStep(harness.RotationStep{Secrets: steps[2].Secrets, Advice: "registry token"}, s.Nodes[1])
	for range s.Nodes {
		harness.Must(t, old.Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/"))
	}
	s.MustTransferLeadership(s.Nodes[0], s.Others(s.Leader(30 * time.Second))[0])
	goOn()
	if harness.Long {
		harness.Sleep(working, 2*time.Minute) // a token's lifetime plus leeway
		harness.Eventually(t, time.Minute, "no token to need the old secret", func() error {
			next, err := s.Nodes[2].NextRotationStep(working)
			abandoned := slices.ContainsFunc(all, func(c *clientUnderTest) bool { return c.repeated.Load() }) // an interrupted push leaves its upload open
			if strings.Contains(next, steps[2].Advice) || abandoned && strings.Contains(next, "wait for the open uploads") {
				return nil
			}
			return errors.Join(err, errors.New(next))
		})
		s.ApplyRotationStep(steps[3], s.Nodes[0])
		harness.Must(t, old.Check(t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/", "former cluster secret", harness.InvalidTokenChallenge))
		goOn()
	}
	victim := s.Leader(30 * time.Second)
	victim.Proc.Kill()
	s.Leader(30 * time.Second)
	goOn()
	s.Restart(victim)
	s.WaitVoters()
	goOn()
	return fresh
}

// clientUnderTest is one client program, once with logins and once without.
type clientUnderTest struct {
	t                *testing.T
	venue            *harness.TLSCluster
	name             string
	known, anonymous loginClient
	tally            clienttools.Tally
	rounds           atomic.Int64
	repeated         atomic.Bool
}

// unavailablePattern matches client errors that mean that a node or leader was unavailable, as opposed to a denial.
var unavailablePattern = regexp.MustCompile(clienttools.BrokenConnectionPattern.String() + `|\b50[23]\b|(?i:unavailable|bad gateway)`)

// round pushes and pulls one image through each balancer. One of the two, alternately, is public and is pulled
// anonymously.
func (c *clientUnderTest) round() {
	round := int(c.rounds.Load())
	for i, host := range []string{c.venue.SplitterAddr, c.venue.BalancerAddr} {
		project, puller := "team", c.known
		if (round+i)%2 == 1 {
			project, puller = "public", c.anonymous
		}
		remote := fmt.Sprintf("%s/%s/%s:0.%d.0", host, project, c.name, round)
		if pushed, pulled := c.succeeds(c.known.push, remote), c.succeeds(puller.pull, remote); pushed != pulled {
			c.t.Errorf("%s: pushed %s, pulled %s", remote, pushed, pulled)
		}
	}
	c.rounds.Add(1)
}

func (c *clientUnderTest) succeeds(move func(string) (string, error), remote string) (content string) {
	c.tally.Retry(remote, func() (err error) {
		if content, err = move(remote); err != nil {
			c.repeated.Store(true)
			harness.Sleep(c.t.Context(), time.Second) // wait for an election
		}
		return err
	}, func(err error) bool { return unavailablePattern.MatchString(err.Error()) })
	return content
}

// expectTokenUsedOnOtherNode verifies in the access logs that the splitter made the client use one node's token on another node.
func (c *clientUnderTest) expectTokenUsedOnOtherNode() {
	harness.Eventually(c.t, 10*time.Second, c.name+" to have used a token of one node on another", func() error {
		given, _ := countServed(c.venue.Nodes[0], "user:"+c.name)
		own, used := countServed(c.venue.Nodes[2], "user:"+c.name)
		if given == 0 || own != 0 || used == 0 {
			return fmt.Errorf("node1 issued %d tokens; node3 issued %d and served %d requests", given, own, used)
		}
		return nil
	})
}

// expectDenied provokes each kind of denial, and checks that the client prints the registry's reason or its known
// substitute.
func (c *clientUnderTest) expectDenied(hidden harness.TinyImage) {
	host := c.venue.BalancerAddr
	own, foreign := host+"/team/"+c.name, host+"/"+hidden.Repo+":"+hidden.Tag
	release := c.succeeds(c.known.push, own+":1.0.0")
	guess := func(remote string) (string, error) {
		if err := c.anonymous.login(host, harness.Account{Name: c.name, Password: "guess"}); err != nil {
			return "", err
		}
		return c.anonymous.pull(remote) // crane and ctr do not contact the registry at login
	}
	for _, r := range []struct {
		what           string
		move           func(string) (string, error)
		remote, reason string
	}{
		{"no login", c.anonymous.pull, own + ":1.0.0", "anonymous may not pull"},
		{"no login to push", c.anonymous.push, host + "/public/" + c.name + ":0.0.1", "anonymous may not push"},
		{"wrong password", guess, own + ":1.0.0", "user or password is wrong"},
		{"no right to pull", c.known.pull, foreign, "no rule allows it"},
		{"no right to push", c.known.push, foreign, "no rule allows it"},
		{"tag outside the rule", c.known.push, own + ":2.0.0", "rule builds allows only the tags"},
		{"protected tag", c.known.push, own + ":1.0.0", "is protected by rule releases"},
	} {
		_, err := r.move(r.remote)
		c.t.Logf("%s, %s: %v", c.name, r.what, err)
		instead, terse := clientErrorTexts[c.name][r.what]
		if said := fmt.Sprint(err); !strings.Contains(said, r.reason) && (!terse || !strings.Contains(said, instead)) {
			c.t.Errorf("%s, %s: want an error that contains %q %s", c.name, r.what, r.reason, instead)
		}
	}
	if now := c.succeeds(c.known.pull, own+":1.0.0"); now != release {
		c.t.Errorf("%s moved a protected tag from %s to %s", c.name, release, now)
	}
	c.t.Logf("%s: %d rounds", c.name, c.rounds.Load())
}

// clientErrorTexts holds the messages that clients print instead of the registry's reason, because they discard it or because the
// denied request was a HEAD, which has no body.
var clientErrorTexts = map[string]map[string]string{
	"docker": {"no login": "pull access denied", "no login to push": "requested access to the resource is denied"},
	"podman": {"wrong password": "invalid username/password", "no right to push": "Forbidden"},
	"skopeo": {"wrong password": "invalid username/password", "no right to push": "Forbidden"},
	"crane":  {"no right to push": "Forbidden"},
	"oras":   {"no right to push": "Forbidden"},
	"helm":   {"no right to push": "Forbidden"},
	"regctl": {"no login": "unauthorized", "no login to push": "unauthorized", "wrong password": "unauthorized"},
	"ctr": {"no login": "insufficient_scope", "no login to push": "insufficient_scope", "wrong password": "401 Unauthorized",
		"no right to pull": "Forbidden", "no right to push": "Forbidden", "tag outside the rule": "Forbidden", "protected tag": "Forbidden"},
}

// countServed returns, from a node's access log, the number of tokens issued to a subject and of its other successful
// requests.
func countServed(n *harness.Node, subject string) (tokens, others int) {
	n.T.Helper()
	log, err := n.LogSince(0)
	harness.Must(n.T, err)
	for line := range strings.Lines(log) {
		var l struct {
			User   string `json:"auth.user.name"`
			URI    string `json:"http.request.uri"`
			Status int    `json:"http.response.status"`
		}
		switch {
		case json.Unmarshal([]byte(line), &l) != nil || l.User != subject || l.Status/100 != 2:
		case strings.HasPrefix(l.URI, harness.TokenPath):
			tokens++
		default:
			others++
		}
	}
	return tokens, others
}
