package chaos

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oauth2-proxy/mockoidc"
)

// TestEveryKindOfStateSurvivesUpgradeAndRollback fills a cluster of the latest release with every kind of stored state. It
// upgrades the nodes one by one, rolls them back, upgrades them again and finalizes. While both builds run, the state must
// still take effect and writes must give the same hash on all nodes, whichever build leads.
func TestEveryKindOfStateSurvivesUpgradeAndRollback(t *testing.T) {
	if *previous == "" {
		t.Log("NOT RUN: it needs -chaos.previous=<the latest release>, which make previous builds")
		return
	}
	t.Parallel()
	c := newFilledCluster(t)
	c.coversEveryRange()
	for _, toOld := range []bool{false, true, false} {
		for i, n := range c.nodes {
			c.upgrade.change(n, toOld && i == 1)
			// The short form uses the two mixtures in which the leader is the only node of its build.
			if sized(true, i == 0) {
				c.upgrade.lead(n)
				c.use(n)
			}
		}
	}
	finalize(t, c.nodes[0])
	c.finalized = true
	c.use(c.nodes[1])
	c.upgrade.refuses(c.nodes[2])
	c.use(c.nodes[2])
}

// filledCluster is a cluster that the latest release has filled, with the servers that its state refers to.
type filledCluster struct {
	*gated
	t         *testing.T
	upgrade   *upgrade
	upstream  *node // another registry, for proxies and mirrors
	issuers   *jobIssuers
	people    *mockoidc.MockOIDC
	inbox     *inbox
	former    formerPlace
	checks    []func(*node)
	round     int // counts the calls of use, for names that must be new
	finalized bool
}

func newFilledCluster(t *testing.T) *filledCluster {
	people, err := mockoidc.Run()
	must(t, err)
	t.Cleanup(func() { people.Shutdown() })
	c := &filledCluster{
		t: t, upgrade: &upgrade{t: t, release: *previous, old: map[*node]bool{}},
		upstream: newDeployment(t, newDirectory(t), options{first: 1, bare: true, quiet: true, drain: "0s"}).nodes[0],
		issuers:  newJobIssuers(t), people: people, former: newFormerPlace(t, false),
		inbox: newInbox(t, func(string) int { return http.StatusOK }),
	}
	settings := fmt.Sprintf(`console: {enabled: true}
egress: {allow: [127.0.0.1]}
notifications: {patience: 1s}
gc: {schedule: never}
backup: {directory: %q}
scan: {scanners: [{name: fixed, url: %q, check: 1s}]}
auth:
  oidc:
    - {name: github, issuer: %q, audience: %q}
    - {name: corp, issuer: %q, audience: %q, people: {allow: {groups: [staff]}, scopes: [email, groups], publishedsecret: %q}}
`, t.TempDir(), newFixedScanner(t), c.issuers.URL+"/github", jobAudience, people.Issuer(), people.ClientID, people.ClientSecret)
	c.gated = newGated(t, newDirectory(t), options{bare: true, quiet: true, drain: "0s", extra: settings + c.former.setting(), before: func(d *deployment) {
		c.upgrade.d = d
		for _, n := range d.nodes {
			c.upgrade.install(n, true)
		}
	}}, "ann", "ben", "eve")
	for _, store := range []func(*node) func(*node){
		c.accessRules, c.externalIdentities, c.webhooks, c.content, c.trash, c.retention, c.limits, c.proxies, c.mirrors,
		c.adoptedStore, c.policies, c.locks, c.uploads, c.collection, c.audit, c.backups,
	} {
		c.checks = append(c.checks, store(c.nodes[0]))
	}
	return c
}

// use checks every kind of state through one node, and then that all nodes have the same hash.
func (c *filledCluster) use(n *node) {
	c.round++
	began := time.Now()
	for _, check := range c.checks {
		check(n)
	}
	c.agree()
	c.t.Logf("checked the state on %s (released build: %v) in %v", n.name, c.upgrade.old[n], time.Since(began).Round(time.Millisecond))
}

// newTag returns a tag that no earlier round has used.
func (c *filledCluster) newTag() string { return fmt.Sprint("round-", c.round) }

// try runs a command with the released binary, as a script that was written for the release does.
func (c *filledCluster) try(n *node, command string) (string, error) {
	cmd := exec.CommandContext(c.t.Context(), *previous, append(strings.Fields(command), "--config", n.config)...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("pontoon %s on %s: %w: %s%s", command, n.name, err, out, &stderr)
	}
	return string(out), err
}

// run runs a command that must succeed.
func (c *filledCluster) run(n *node, command string) string {
	c.t.Helper()
	out, err := c.try(n, command)
	must(c.t, err)
	return out
}

// shows waits until the output of a command contains a text.
func (c *filledCluster) shows(n *node, command, text string) {
	c.t.Helper()
	eventually(c.t, time.Minute, fmt.Sprintf("%q to show %q", command, text), func() error {
		out, err := c.try(n, command)
		if err == nil && !strings.Contains(out, text) {
			pause(c.t.Context(), 200*time.Millisecond)
			return fmt.Errorf("got %s", out)
		}
		return err
	})
}

// denied checks that an operation failed for the expected reason.
func (c *filledCluster) denied(err error, reason string) {
	c.t.Helper()
	if err == nil || !strings.Contains(err.Error(), reason) {
		c.t.Fatalf("round %d: got %v, want an error with %q", c.round, err, reason)
	}
}

// secret runs a command that creates a secret.
func (c *filledCluster) secret(n *node, name, command string) account {
	c.t.Helper()
	var made struct{ Secret, ID string }
	must(c.t, json.Unmarshal([]byte(c.run(n, command+" -o json")), &made))
	return account{name, made.Secret, made.ID}
}

// file writes a temporary file and returns its path.
func (c *filledCluster) file(content string) string {
	path := filepath.Join(c.t.TempDir(), "file")
	replaceFile(c.t, path, content)
	return path
}

// client returns a client of a node. It keeps no connections, because nodes restart.
func (c *filledCluster) client(n *node, who account) *registry {
	r := at(n.url())
	r.client.Transport = &http.Transport{DisableKeepAlives: true}
	return r.as(who.basic())
}

// ann returns a client that may push and delete everywhere.
func (c *filledCluster) ann(n *node) *registry { return c.client(n, person("ann")) }

func (c *filledCluster) pull(n *node, repo, reference, want string) {
	c.t.Helper()
	if got, err := c.ann(n).image(c.t.Context(), repo, reference); err != nil || got != want {
		c.t.Fatalf("round %d: pull %s:%s from %s: got %s, %v, want %s", c.round, repo, reference, n.name, got, err, want)
	}
}
