package upgrade

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oauth2-proxy/mockoidc"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
	"github.com/pontoon-registry/pontoon/chaos/jiramock"
)

// TestEveryKindOfStateSurvivesUpgradeAndRollback fills a cluster of a release with every kind of stored state. It
// upgrades the nodes one by one, rolls them back, upgrades them again and finalizes. While both builds run, the state must
// still take effect and writes must give the same hash on all nodes, whichever build leads.
func TestEveryKindOfStateSurvivesUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	harness.EachRelease(t, "18b9dbf", upgradeFilledCluster) // 6340677 lacks most of the commands
}

func upgradeFilledCluster(t *testing.T, release harness.Release) {
	t.Parallel()
	c := newFilledCluster(t, release)
	c.coversEveryRange()
	for pass, toOld := range []bool{false, true, false} {
		for i, n := range c.Nodes {
			c.upgrade.SwitchRelease(n, toOld && i == 1)
			// The short form uses the two mixtures in which the leader is the only node of its build, once each.
			if harness.FullOrBrief(true, i == 0 && pass < 2) {
				makeLeader(c.upgrade, n)
				c.use(n)
			}
		}
	}
	harness.FinalizeUpgrade(t, c.Nodes[0])
	c.finalized = true
	c.use(c.Nodes[1])
	c.upgrade.ExpectRollbackRejected(c.Nodes[2])
	c.use(c.Nodes[2])
}

// filledCluster is a cluster that a release has filled, with the servers that its state refers to.
type filledCluster struct {
	*harness.AuthCluster
	t         *testing.T
	upgrade   *harness.Upgrade
	ranges    map[string]string // see releasedRanges
	store     *harness.Directory
	replica   *harness.Directory
	jira      *jiramock.Jira
	upstream  *harness.Node // another registry, for proxies and mirrors
	issuers   *fakes.Issuers
	people    *mockoidc.MockOIDC
	inbox     *fakes.Receiver
	former    peerregistry.OldStore
	checks    []func(*harness.Node)
	round     int // counts the calls of use, for names that must be new
	finalized bool
}

// stateKind stores one kind of state through a node, and returns the function that checks it.
type stateKind func(*harness.Node) func(*harness.Node)

func newFilledCluster(t *testing.T, release harness.Release) *filledCluster {
	people, err := mockoidc.Run()
	harness.Must(t, err)
	t.Cleanup(func() { people.Shutdown() })
	c := &filledCluster{
		t: t, upgrade: &harness.Upgrade{T: t, Release: release.Binary, IsOld: map[*harness.Node]bool{}},
		ranges: releasedRanges(t, release.Tree), store: harness.NewDirectory(t),
		upstream: harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, NoAccessLog: true, DrainDelay: "0s"}).Nodes[0],
		issuers:  fakes.NewIssuers(t), people: people, former: peerregistry.NewOldStore(t, false),
		inbox: fakes.NewReceiver(t, func(string) int { return http.StatusOK }),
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
`, t.TempDir(), newFixedScanner(t), c.issuers.URL+"/github", fakes.Audience, people.Issuer(), people.ClientID, people.ClientSecret)
	kinds := []stateKind{
		c.accessRules, c.externalIdentities, c.webhooks, c.content, c.trash, c.retention, c.limits, c.proxies, c.mirrors,
		c.adoptedStore, c.policies, c.locks, c.uploads, c.collection, c.audit, c.backups,
	}
	if release.Commit != "18b9dbf" {
		settings += c.startVersion10Servers()
		// The first two need a complete replica, and the imported store has a layer that cannot be copied.
		kinds = slices.Concat([]stateKind{c.swappedStores, c.scrub}, kinds, []stateKind{
			c.anomalies, c.scanResults, c.projects, c.delegatedRules, c.managedObjects, c.projectRetention, c.projectPolicies,
			c.failedBinds, c.upstreamResponses, c.deliveries,
		})
	}
	if release.Commit != release9 && release.Commit != release10 {
		kinds = append(kinds, c.invitations, c.importedCredentials, c.retiredSecrets, c.joinTokens, c.renames)
	}
	c.AuthCluster = harness.NewAuthCluster(t, c.store, harness.Options{NoBalancer: true, NoAccessLog: true, DrainDelay: "0s", ExtraYAML: settings + c.former.Config(), BeforeStart: func(d *harness.Cluster) {
		c.upgrade.Cluster = d
		for _, n := range d.Nodes {
			c.upgrade.Install(n, true)
		}
	}}, "ann", "ben", "eve")
	for _, store := range kinds {
		c.checks = append(c.checks, store(c.Nodes[0]))
	}
	return c
}

// use checks every kind of state through one node, and then that all nodes have the same hash.
func (c *filledCluster) use(n *harness.Node) {
	c.round++
	began := time.Now()
	for _, check := range c.checks {
		check(n)
	}
	c.WaitConverged()
	c.t.Logf("checked the state on %s (released build: %v) in %v", n.Name, c.upgrade.IsOld[n], time.Since(began).Round(time.Millisecond))
}

// newTag returns a tag that no earlier round has used.
func (c *filledCluster) newTag() string { return fmt.Sprint("round-", c.round) }

// try runs a command with the released binary, as a script that was written for the release does.
func (c *filledCluster) try(n *harness.Node, command string) (string, error) {
	cmd := exec.CommandContext(c.t.Context(), c.upgrade.Release, append(strings.Fields(command), "--config", n.ConfigFile)...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("pontoon %s on %s: %w: %s%s", command, n.Name, err, out, &stderr)
	}
	return string(out), err
}

// run runs a command that must succeed.
func (c *filledCluster) run(n *harness.Node, command string) string {
	c.t.Helper()
	out, err := c.try(n, command)
	harness.Must(c.t, err)
	return out
}

// shows waits until the output of a command contains a text.
func (c *filledCluster) shows(n *harness.Node, command, text string) {
	c.t.Helper()
	harness.Eventually(c.t, time.Minute, fmt.Sprintf("%q to show %q", command, text), func() error {
		out, err := c.try(n, command)
		if err == nil && !strings.Contains(out, text) {
			harness.Sleep(c.t.Context(), 200*time.Millisecond)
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
func (c *filledCluster) secret(n *harness.Node, name, command string) harness.Account {
	c.t.Helper()
	var made struct{ Secret, ID string }
	harness.Must(c.t, json.Unmarshal([]byte(c.run(n, command+" -o json")), &made))
	return harness.Account{Name: name, Password: made.Secret, ID: made.ID}
}

// file writes a temporary file and returns its path.
func (c *filledCluster) file(content string) string {
	path := filepath.Join(c.t.TempDir(), "file")
	harness.ReplaceFile(c.t, path, content)
	return path
}

// client returns a client of a node. It keeps no connections, because nodes restart.
func (c *filledCluster) client(n *harness.Node, who harness.Account) *harness.Client {
	r := harness.NewClient(n.URL())
	r.HTTP.Transport = &http.Transport{DisableKeepAlives: true}
	return r.WithAuth(who.BasicAuth())
}

// ann returns a client that may push and delete everywhere.
func (c *filledCluster) ann(n *harness.Node) *harness.Client { return c.client(n, harness.User("ann")) }

func (c *filledCluster) pull(n *harness.Node, repo, reference, want string) {
	c.t.Helper()
	if got, err := c.ann(n).PullImage(c.t.Context(), repo, reference); err != nil || got != want {
		c.t.Fatalf("round %d: pull %s:%s from %s: got %s, %v, want %s", c.round, repo, reference, n.Name, got, err, want)
	}
}
