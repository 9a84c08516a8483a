package upgrade

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// The releases with the command versions 9 and 10.
const release9, release10, release11 = "18b9dbf", "be82395", "3ebf5cc"

// binaryOf returns the path of a release's binary, or "" for the binary under test.
func binaryOf(release string) string {
	if release == "" {
		return ""
	}
	return filepath.Join(filepath.Dir(harness.PreviousRelease), "pontoon-"+release)
}

// withRelease runs test with a cluster of a release, in which ann is an admin.
func withRelease(t *testing.T, release string, o harness.Options, test func(*harness.Cluster)) {
	if harness.PreviousRelease == "" {
		t.Log("NOT RUN: this needs the releases in PONTOON_TEST_BIN, which make previous builds")
		return
	}
	t.Parallel()
	o.NoBalancer, o.DrainDelay, o.ClusterYAML = true, "0s", []string{"upgrade: manual"}
	o.ExtraYAML += "admin: {allow: [127.0.0.0/8]}\n"
	o.Env = []string{"REGISTRY_HTTP_PROXYPROTOCOL_TRUSTED=[127.0.0.9/32]"} // the test connects directly
	users := filepath.Join(t.TempDir(), "htpasswd")
	harness.ReplaceFile(t, users, harness.Htpasswd(t, harness.User("ann")))
	o.ExtraYAML += "auth: {htpasswd: {realm: test, path: " + users + "}}\n"
	o.BeforeStart = func(c *harness.Cluster) {
		for _, n := range c.Nodes {
			n.Binary = binaryOf(release)
		}
	}
	c := harness.NewCluster(t, harness.NewDirectory(t), o)
	harness.Must(t, c.Nodes[0].ApplyFirstRules("rules: [{name: admins, who: ['user:ann'], role: admin, repositories: ['**']}]\n"))
	test(c)
}

func restartWith(c *harness.Cluster, n *harness.Node, release string) {
	c.Stop(n)
	n.Binary = binaryOf(release)
	n.Start()
	n.WaitReady()
	c.WaitVoters()
}

func asAnn(n *harness.Node) *harness.Client {
	return harness.NewClient(n.URL()).WithAuth(harness.User("ann").BasicAuth())
}

// protoField encodes a protobuf field with a number below 16 and fewer than 128 bytes.
func protoField(number byte, value string) string {
	return string([]byte{number<<3 | 2, byte(len(value))}) + value
}

// callAccess calls a method of AccessService in the binary encoding, in which a node sees fields that it does not know.
func callAccess(t *testing.T, n *harness.Node, method, request string) string {
	t.Helper()
	header := http.Header{"Content-Type": {"application/proto"}}
	path := "/pontoon.admin.v1.AccessService/" + method
	res, err := asAnn(n).Expect(t.Context(), http.StatusOK, http.MethodPost, path, header, []byte(request))
	harness.Must(t, err)
	return string(res.Body)
}

// protectReleases makes the tags v* immutable, with the except_tags v*-rc and more fields.
func protectReleases(t *testing.T, n *harness.Node, more string) {
	t.Helper()
	p := protoField(1, "releases") + protoField(2, "team/**") + protoField(3, "v*") + protoField(4, "nobody") + protoField(7, "v*-rc") + more
	callAccess(t, n, "ApplyPolicy", protoField(1, protoField(3, p))+protoField(2, "protect"))
}

// moveCandidate moves the tag v1-rc to an image, and expects a status.
func moveCandidate(t *testing.T, n *harness.Node, to harness.TinyImage, status int) {
	t.Helper()
	header := http.Header{"Content-Type": {harness.MediaManifest}}
	_, err := asAnn(n).Expect(t.Context(), status, http.MethodPut, "/v2/team/app/manifests/v1-rc", header, to.Manifest)
	harness.Must(t, err)
}

func expectCommandError(t *testing.T, n *harness.Node, command, want string) {
	t.Helper()
	if out, err := n.CLI(strings.Fields(command)...); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%s on %s: got %s%v, expected %q", command, n.Name, out, err, want)
	}
}

func TestNodesAgreeOnAnOptionThatAnOldNodeStores(t *testing.T) {
	withRelease(t, release9, harness.Options{}, func(c *harness.Cluster) {
		old, upgraded := c.Nodes[0], c.Nodes[2]
		restartWith(c, upgraded, "")
		asAnn(old).PushTiny(t, "team/app", "v1-rc")
		protectReleases(t, old, "")
		moveCandidate(t, upgraded, asAnn(upgraded).PushTiny(t, "team/app", "second"), http.StatusForbidden)
		upgraded.MustCLI("robot", "create", "ci", "--role", "viewer", "--repositories", "team/**")
		c.WaitConverged()
	})
}

// waitSeesUpgrade waits until n lists a member that supports a command version above version. An upgraded node can be ready
// before it has registered its versions.
func waitSeesUpgrade(t *testing.T, n *harness.Node, version int) {
	t.Helper()
	harness.Eventually(t, time.Minute, n.Name+" to list an upgraded member", func() error {
		header := http.Header{"Content-Type": {"application/json"}}
		const method = "/pontoon.admin.v1.MemberService/ListMembers"
		res, err := asAnn(n).Expect(t.Context(), http.StatusOK, http.MethodPost, method, header, []byte("{}"))
		if err != nil {
			return err
		}
		var list struct{ Members []struct{ MaxVersion int } }
		harness.Must(t, json.Unmarshal(res.Body, &list))
		for _, m := range list.Members {
			if m.MaxVersion > version {
				return nil
			}
		}
		return fmt.Errorf("got %s", res.Body)
	})
}

func TestFinalizeFailsAlikeOnEveryNodeAndUnderEveryLeader(t *testing.T) {
	withRelease(t, release10, harness.Options{}, func(c *harness.Cluster) {
		old, upgraded := c.Nodes[0], c.Nodes[2]
		restartWith(c, upgraded, "")
		waitSeesUpgrade(t, old, 10)
		for _, leader := range []*harness.Node{old, upgraded} {
			makeLeader(&harness.Upgrade{T: t, Cluster: c}, leader)
			harness.Eventually(t, time.Minute, "the API names an old node", func() error {
				header := http.Header{"Content-Type": {"application/json"}}
				const method = "/pontoon.admin.v1.MemberService/FinalizeUpgrade"
				_, err := asAnn(upgraded).Expect(t.Context(), http.StatusBadRequest, http.MethodPost, method, header, []byte("{}"))
				return err
			})
			for _, n := range []*harness.Node{upgraded, old} {
				expectCommandError(t, n, "cluster finalize", "up to 10) does not support a newer one")
			}
		}
	})
}

func TestUnknownFieldsAreNotStored(t *testing.T) {
	withRelease(t, "", harness.Options{InitialNodes: 1}, func(c *harness.Cluster) {
		protectReleases(t, c.Nodes[0], protoField(15, "future"))
		if stored := callAccess(t, c.Nodes[0], "GetPolicy", ""); !strings.Contains(stored, "v*-rc") || strings.Contains(stored, "future") {
			t.Errorf("got the policy %q", stored)
		}
	})
}

func TestTheCLIRefusesOnlyWhatAnOldNodeWouldIgnore(t *testing.T) {
	withRelease(t, release9, harness.Options{InitialNodes: 1}, func(c *harness.Cluster) {
		n := c.Nodes[0]
		asAnn(n).PushTiny(t, "team/app", "v1")
		for command, option := range map[string]string{
			"audit --credential 0123456789abcdef":                  "credential",
			"robot list --project team":                            "project",
			"retention show --project team":                        "project",
			"repo list --sort most-pulled":                         "order: most-pulled",
			"manifest prune team/** --dry-run":                     "delete_replaced",
			"proxy create hub --remote up --allow ** --min-age 1d": "min_age",
			"remote update up --no-client-cert":                    "client_certificate",
			"webhook create hook " + n.URL() + " --tag v1":         "options",
		} {
			expectCommandError(t, n, command, fmt.Sprintf("the node's release does not support %q", option))
		}
		expectCommandError(t, n, "proxy waiting", "the node's release does not have ListWaitingImages")
		for _, command := range []string{
			"audit", "robot list", "retention show", "repo list --sort largest", "tag delete team/app:v1 --yes", "cluster finalize",
			"remote list --project team", "mirror list --project team", "webhook list --project team",
		} {
			n.MustCLI(strings.Fields(command)...)
		}
	})
}

// TestStateOnWhichTwoReleasesDisagreeOpensAndRestores moves a tag at version 9 with release10, which evaluates the stored
// except_tags. Both release9 and the binary under test deny that, so the archived log has a move with each result.
func TestStateOnWhichTwoReleasesDisagreeOpensAndRestores(t *testing.T) {
	backups := "backup: {directory: " + t.TempDir() + "}\n"
	withRelease(t, release9, harness.Options{InitialNodes: 1, ExtraYAML: backups}, func(c *harness.Cluster) {
		n := c.Nodes[0]
		first, second := asAnn(n).PushTiny(t, "team/app", "v1-rc"), asAnn(n).PushTiny(t, "team/app", "second")
		protectReleases(t, n, "")
		restartWith(c, n, release10)
		n.MustCLI("snapshot", "save")
		moveCandidate(t, n, second, http.StatusCreated)
		moved, err := n.State()
		harness.Must(t, err)
		asAnn(n).PushTiny(t, "team/app", "before-upgrade")
		n.WaitForOutput("before-upgrade", "snapshot", "inspect", "latest", "--tags")

		restartWith(c, n, "")
		moveCandidate(t, n, first, http.StatusForbidden)
		n.MustCLI("robot", "create", "ci", "--role", "viewer", "--repositories", "team/**") // release10 rejects this entry
		asAnn(n).PushTiny(t, "team/app", "after-upgrade")
		n.WaitForOutput("after-upgrade", "snapshot", "inspect", "latest", "--tags")
		c.Stop(n)

		restored := c.Sibling("restored", c.Options.ExtraYAML)
		restored.Nodes[0].MustCLI("snapshot", "restore", "latest", "--to", fmt.Sprint(moved.Applied))
		restored.StartFirst()
		if got, err := asAnn(restored.Nodes[0]).Resolve(t.Context(), "team/app", "v1-rc"); got != harness.DigestOf(second.Manifest) {
			t.Errorf("the restore lost the acknowledged move: got %s, %v", got, err)
		}
	})
}
