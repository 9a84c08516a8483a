package upgrade

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// invitations stores a local user with a password link. Like the methods below, it needs command version 11.
// See state_kinds_test.go for their form.
func (c *filledCluster) invitations(n *harness.Node) func(*harness.Node) {
	c.run(n, "user create invited")
	return func(n *harness.Node) {
		c.shows(n, "user list", "invited")
		c.run(n, "user reset invited")
	}
}

// importedCredentials stores the secret of a robot and the passwords of local users from Harbor.
func (c *filledCluster) importedCredentials(n *harness.Node) func(*harness.Node) {
	c.run(n, "apply --source harbor --yes -f "+c.file("projects: [{name: team}]\nrobots: [{name: team/ci, role: viewer}]\n"))
	data := harness.RepoPath("cmd/internal/harbor/harbordump/testdata")
	_, err := c.try(n, fmt.Sprintf("import harbor credentials %s/main.sql --key-file %[1]s/secretkey", data))
	c.denied(err, "does not exist") // the dump has more robots than this registry
	check := func(n *harness.Node) {
		for name, password := range map[string]string{"robot$team+ci": "f1gYDMbiNW4hcA8Wp3vcWrNV6cqSM3Te", "dave": "Dave-Passw0rd"} {
			who := harness.Account{Name: name, Password: password}
			if err := c.client(n, who).Check(c.t.Context(), http.StatusOK, http.MethodGet, "/v2/"); err != nil {
				c.t.Fatalf("round %d: login of %s: %v\n%s", c.round, name, err, c.run(n, "import harbor logins"))
			}
		}
	}
	check(n)
	return check
}

func (c *filledCluster) retiredSecrets(n *harness.Node) func(*harness.Node) {
	old := c.secret(n, "team/rotated", "robot create rotated --project team --role viewer")
	c.run(n, "robot rotate team/rotated")
	return func(n *harness.Node) {
		harness.Must(c.t, c.client(n, old).Check(c.t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/"))
		c.run(n, "robot rotate team/rotated")
	}
}

func (c *filledCluster) joinTokens(n *harness.Node) func(*harness.Node) {
	c.run(n, "cluster token create")
	return func(n *harness.Node) {
		var list struct{ Tokens []struct{ ID string } }
		harness.Must(c.t, json.Unmarshal([]byte(c.run(n, "cluster token list -o json")), &list))
		if len(list.Tokens) != c.round {
			c.t.Fatalf("round %d: got the join tokens %v", c.round, list.Tokens)
		}
		c.run(n, "cluster token create")
	}
}

// renames stores an alias, and a tag that inherits the protection of its former name.
func (c *filledCluster) renames(n *harness.Node) func(*harness.Node) {
	image, other := c.ann(n).PushTiny(c.t, "team/former", "v1"), c.ann(n).PushTiny(c.t, "team/former", "other")
	name := "renamed/" + c.newTag()
	c.run(n, "repo rename --yes team/former "+name)
	return func(n *harness.Node) {
		c.pull(n, image.Repo, image.Tag, harness.DigestOf(image.Manifest))
		c.denied(c.ann(n).PutManifest(c.t.Context(), name, image.Tag, harness.MediaManifest, other.Manifest), "releases")
		next := "renamed/" + c.newTag()
		c.run(n, "repo rename --yes "+name+" "+next)
		name = next
	}
}

// TestRegionsAndPackageListsSurvive covers the state that conflicts with the filled cluster's replica and scanner.
func TestRegionsAndPackageListsSurvive(t *testing.T) {
	trivy := filepath.Join(t.TempDir(), "trivy")
	harness.Must(t, os.WriteFile(trivy, []byte(fakes.TrivyWithOnePackage), 0o700))
	settings := "scan: {scanners: [{name: trivy, trivy: " + trivy + "}]}\nregions:\n- name: region0\n"
	last := harness.NewDirectory(t)
	settings += "- name: region1\n" + harness.NewDirectory(t).YAML() + "- name: region2\n" + last.YAML()
	withRelease(t, release11, harness.Options{InitialNodes: 1, Regional: true, ExtraYAML: settings}, func(c *harness.Cluster) {
		n := c.Nodes[0]
		harness.AddRegions(c)
		var repositories []string
		for i, release := range []string{"", release11, ""} {
			repository := fmt.Sprint("team/app", i)
			repositories = append(repositories, repository)
			_, err := harness.PushLayers(t.Context(), asAnn(n), repository, "v1", repository, []byte(repository))
			harness.Must(t, err)
			n.WaitForOutput(repository, "package", "search", "left-pad")
			restartWith(c, n, release)
		}
		harness.FinalizeUpgrade(t, n)
		for _, repository := range repositories {
			n.WaitForOutput(repository, "package", "search", "left-pad")
			harness.Eventually(t, time.Minute, "the layer to be copied", func() error {
				if !last.Contains(t, []byte(repository)) {
					return fmt.Errorf("region2 lacks the layer of %s", repository)
				}
				return nil
			})
		}
	})
}
