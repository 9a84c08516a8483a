package upgrade

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// release11 is the last release without the records of command version 12.
const release11 = "3ebf5cc"

// recordTime is several times the interval at which a node records its changes in the store.
const recordTime = 10 * time.Second

const pendingRules = `rules:
  - {name: admins, who: [user:ann], role: admin, repositories: ["**"]}
`

// pendingUpgrade is a node that starts with release11.
type pendingUpgrade struct {
	*harness.Upgrade
	t      *testing.T
	node   *harness.Node
	client *harness.Client
}

// TestPendingUpgrade checks the period in which a node runs this release, but the upgrade is not finalized.
func TestPendingUpgrade(t *testing.T) {
	harness.EachRelease(t, release11, func(t *testing.T, release harness.Release) {
		if release.Commit != release11 {
			return
		}
		for name, check := range map[string]func(pendingUpgrade){
			"findings":   pendingUpgrade.resolveFindings,
			"recovery":   pendingUpgrade.loseRevocation,
			"revocation": pendingUpgrade.revokeImage,
			"caches":     pendingUpgrade.keepCaches,
		} {
			t.Run(name, func(t *testing.T) { check(startRelease(t, release)) })
		}
	})
}

func startRelease(t *testing.T, release harness.Release) pendingUpgrade {
	u := &harness.Upgrade{T: t, Release: release.Binary, IsOld: map[*harness.Node]bool{}}
	options := harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s", BeforeStart: func(d *harness.Cluster) {
		u.Cluster = d
		u.Install(d.Nodes[0], true)
		d.Nodes[0].Env = append(d.Nodes[0].Env, "REGISTRY_HTTP_PROXYPROTOCOL_TRUSTED=[]") // Clients connect directly.
	}}
	options.Env = []string{"REGISTRY_ADMIN_ALLOW=[127.0.0.1/32]", "REGISTRY_EGRESS_ALLOW=[127.0.0.1/32]", "REGISTRY_BACKUP_ENABLED=false"}
	d := harness.NewAuthCluster(t, harness.NewDirectory(t), options, "ann", "ben", "lead")
	d.MustApplyRules(pendingRules + `  - {name: former, who: [user:ben], role: admin, repositories: ["**"]}`)
	p := pendingUpgrade{u, t, d.Nodes[0], harness.NewClient(d.Nodes[0].URL()).WithAuth(harness.User("ann").BasicAuth())}
	p.run("project create team")
	p.run("project member add team user:lead --role viewer")
	return p
}

// run runs a command on the node, and returns its output with the warnings.
func (p pendingUpgrade) run(command string) string {
	p.t.Helper()
	return p.execute(command + " --config " + p.node.ConfigFile)
}

// runAs runs a command through the admin API.
func (p pendingUpgrade) runAs(user, command string) {
	p.t.Helper()
	dir, login := p.t.TempDir(), strings.TrimPrefix(harness.User(user).BasicAuth(), "Basic ")
	harness.ReplaceFile(p.t, filepath.Join(dir, "config.json"), fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, p.node.Addr, login))
	p.execute(command+" --registry "+p.node.URL(), "HOME="+dir, "DOCKER_CONFIG="+dir)
}

func (p pendingUpgrade) execute(command string, env ...string) string {
	p.t.Helper()
	cmd := exec.CommandContext(p.t.Context(), harness.Binary(p.t), strings.Fields(command)...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		p.t.Fatalf("pontoon %s: %v: %s", command, err, out)
	}
	return string(out)
}

func (p pendingUpgrade) dataDir() string { return filepath.Join(p.Cluster.DataDir, p.node.Name) }

// awaitFindings waits until the doctor lists all of the names, or none.
func (p pendingUpgrade) awaitFindings(listed bool, names ...string) {
	p.t.Helper()
	harness.Eventually(p.t, harness.SettleTimeout, "the findings", func() error {
		findings := strings.Join(p.node.Doctor(), "\n")
		for _, name := range names {
			if strings.Contains(findings, name) != listed {
				return fmt.Errorf("%s is listed: %t in %q", name, !listed, findings)
			}
		}
		return nil
	})
}

// resolveFindings checks that a finding lists all affected objects, outlasts a crash and a recovery, and ends after its advice.
func (p pendingUpgrade) resolveFindings() {
	var repos []string
	for i := range 12 { // more than the status lists
		image := p.client.PushTiny(p.t, fmt.Sprintf("team/app%02d", i), "v1")
		selfTag := strings.Replace(harness.DigestOf(image.Manifest), ":", "-", 1)
		harness.Must(p.t, p.client.PutManifest(p.t.Context(), image.Repo, selfTag, harness.MediaManifest, image.Manifest))
		repos = append(repos, image.Repo)
	}
	p.node.Proc.Kill()
	p.Install(p.node, false)
	p.execute("cluster recover --yes --take-ownership --config "+p.node.ConfigFile, "REGISTRY_CLUSTER_UPGRADE=auto")
	p.Cluster.StartFirst()
	p.awaitFindings(true, repos...)
	for _, repo := range repos {
		p.run("pin create --for 30d " + repo + ":v1")
	}
	p.awaitFindings(false, repos...)
}

// loseRevocation recovers from a disk that lacks a revocation, which the old command version cannot record as one.
func (p pendingUpgrade) loseRevocation() {
	p.SwitchRelease(p.node, false)
	p.Cluster.Stop(p.node)
	outdated := p.dataDir() + "-outdated"
	harness.Must(p.t, harness.RunCommand("cp", "-a", p.dataDir(), outdated))
	p.Cluster.StartFirst()
	p.run("project member remove team user:lead --yes")
	harness.Sleep(p.t.Context(), recordTime)
	p.Cluster.Stop(p.node)
	harness.Must(p.t, os.RemoveAll(p.dataDir()))
	harness.Must(p.t, os.Rename(outdated, p.dataDir()))
	if out, err := p.node.CLI("cluster", "recover", "--yes"); err == nil || !strings.Contains(err.Error(), "--keep-secrets") {
		p.t.Errorf("the recovery does not ask before it undoes a revocation: %s, error %v", out, err)
	}
}

func (p pendingUpgrade) requireSignatures(signer harness.Signer, options string) {
	const policy = "signers: [{name: release, key: %q}]\nsignature_policies: [{name: signed, repositories: '**', signed_by: release, %s}]\n"
	p.node.ApplyPolicy(fmt.Sprintf(policy, signer.PublicKeyFile, options))
}

// revokeImage revokes a former release. The command must stop its pulls, or say that this needs the finalization.
func (p pendingUpgrade) revokeImage() {
	image := p.client.PushTiny(p.t, "team/app", "v1")
	p.run("tag delete team/app:v1 --yes")
	p.requireSignatures(harness.NewSigner(p.t), "tags: v*, pulls: deny")
	p.SwitchRelease(p.node, false)
	out := p.run("signature revocation create --reason test team/app@" + harness.DigestOf(image.Manifest))
	if strings.Contains(out, "pontoon cluster finalize") {
		harness.FinalizeUpgrade(p.t, p.node)
	}
	reader := harness.NewClient(p.node.URL()).WithAuth(harness.User("lead").BasicAuth())
	harness.Must(p.t, reader.Check(p.t.Context(), http.StatusForbidden, http.MethodGet, image.DigestPath()))
}

// keepCaches upgrades the caches of a former operator and of a project admin, and resolves the finding about the second.
// Both must serve after the finalization, and after a restore to before the upgrade.
func (p pendingUpgrade) keepCaches() {
	upstream := harness.NewCluster(p.t, harness.NewDirectory(p.t), harness.Options{InitialNodes: 1, NoBalancer: true}).Nodes[0]
	upstream.PushSmall("base/app", "v1")
	p.run("project member add team user:lead --role admin")
	p.run("remote create reserved " + upstream.URL())
	p.run("remote create shared --shared " + upstream.URL())
	p.runAs("ben", "cache create team/former --remote reserved --allow base/*")
	p.runAs("lead", "cache create team/own --remote shared --allow base/*")
	rules := filepath.Join(p.t.TempDir(), "access.yml")
	harness.ReplaceFile(p.t, rules, pendingRules)
	p.run("access apply --yes " + rules)
	p.requireSignatures(harness.NewSigner(p.t), "pulls: warn")
	expectPulls := func(when string) {
		for _, repo := range []string{"team/former/base/app", "team/own/base/app"} {
			harness.Eventually(p.t, harness.SettleTimeout, "a pull "+when, func() error {
				return p.client.Check(p.t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/manifests/v1")
			})
		}
	}
	expectPulls("before the upgrade")

	p.node.Env = append(p.node.Env, "REGISTRY_BACKUP_ENABLED=true")
	p.SwitchRelease(p.node, false)
	var saved struct{ Name string }
	p.node.DecodeCLI(&saved, "backup", "save")
	p.awaitFindings(true, "team/own")
	p.runAs("ann", "cache update team/own --remote shared")
	harness.FinalizeUpgrade(p.t, p.node)
	expectPulls("after the finalization")

	p.run("backup save")
	p.Cluster.Stop(p.node)
	harness.Must(p.t, os.RemoveAll(p.dataDir()))
	p.Cluster.Restore(saved.Name, "--keep-secrets")
	p.Cluster.StartFirst()
	harness.FinalizeUpgrade(p.t, p.node)
	expectPulls("after the restore")
}
