package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/jiramock"
	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

const allJobsConfig = `console: {enabled: true}
egress: {allow: [127.0.0.1]}
cache: {size: 1MiB, minfree: 0}
agents: {enabled: true, enroll: ["robot:agent"], rules: [{repositories: [other/**], tags: ["v*"]}]}
anomaly: {enabled: true}
audit: {rotate: 5s}
backup: {schedule: "@every 10s"}
gc: {schedule: "@every 10s"}
scrub: {interval: 10s}
scan: {scanners: [{name: fixed, command: [sh, -c, 'cat "$0"', %q], check: 2s}]}
jira: {url: %q, user: %s, token: %s, project: %s, interval: 1s}
auth:
  oidc: [{name: ci, audience: registry, issuer: %q, jwks: %q}]
  ldap: {url: ["ldaps://%s"], ca: %q, binddn: "cn=pontoon,dc=example,dc=org", password: %q, users: {base: %q}, recheck: 2s}
`

// jobViews reads the views of one node.
type jobViews struct {
	*harness.Node
	console harness.ConsoleClient
}

// failing returns the problems by job. It fails the test if the exit code of `pontoon status` is not 0.
func (v jobViews) failing() map[string][]string {
	harness.Sleep(v.T.Context(), 500*time.Millisecond) // limits the rate of polling
	var status struct {
		Jobs []struct {
			Name     string
			Problems []struct{ Message string }
		}
	}
	v.DecodeCLI(&status, "status", "--wait", "20s")
	out := map[string][]string{}
	for _, job := range status.Jobs {
		for _, p := range job.Problems {
			out[job.Name] = append(out[job.Name], p.Message)
		}
	}
	return out
}

// expectFailing waits at most a minute until all views show a problem of each job.
func (v jobViews) expectFailing(names ...string) {
	v.T.Helper()
	harness.Eventually(v.T, time.Minute, fmt.Sprint("problems of ", names), func() (err error) {
		failing := v.failing()
		for _, name := range names {
			if len(failing[name]) == 0 {
				return fmt.Errorf("status has no problem of %s: %q", name, failing)
			}
		}
		status, doctor := v.MustCLI("status"), v.Doctor()
		for _, name := range names {
			source := regexp.MustCompile(`job ([a-z-]+, )*` + name + `(, [a-z-]+)*( on |\))`)
			if !source.MatchString(status) || !slices.ContainsFunc(doctor, source.MatchString) {
				return fmt.Errorf("status or doctor does not name %s: %s%q", name, status, doctor)
			}
			n, scrapeErr := v.MetricWith("pontoon_job_problems", `name="`+name+`"`)
			if n == 0 {
				return errors.Join(fmt.Errorf("the metric has no problem of %s", name), scrapeErr)
			}
			err = errors.Join(err, v.console.CheckPage(v.URL()+"/ui/cluster", nil, source.FindString(status)))
		}
		return err
	})
}

func (v jobViews) expectHealthy() {
	v.T.Helper()
	harness.Eventually(v.T, 2*time.Minute, "healthy jobs", func() error {
		if failing := v.failing(); len(failing) > 0 {
			return fmt.Errorf("jobs are failing: %q", failing)
		}
		n, err := v.Metric("pontoon_job_problems")
		if n > 0 {
			return fmt.Errorf("the metric has %v problems", n)
		}
		return errors.Join(err, v.console.CheckPage(v.URL()+"/ui/cluster", nil, "No listed job is failing"))
	})
}

// pushScannable pushes an image that scanners accept.
func pushScannable(t *testing.T, client *harness.Client, repo string) {
	t.Helper()
	config, layer := []byte(`{"os": "linux", "architecture": "amd64"}`), []byte(repo)
	harness.Must(t, client.PushBlob(t.Context(), repo, config))
	harness.Must(t, client.PushBlob(t.Context(), repo, layer))
	image := harness.Manifest{
		MediaType: harness.MediaManifest, Config: new(harness.Describe("application/vnd.oci.image.config.v1+json", config)),
		Layers: []harness.Descriptor{harness.Describe("application/vnd.oci.image.layer.v1.tar", layer)},
	}
	harness.Must(t, client.PutManifest(t.Context(), repo, "v1", harness.MediaManifest, image.Encode()))
}

// TestAFollowerShowsBrokenJobsInEveryView breaks the services and stores that the jobs need. Independent causes overlap.
func TestAFollowerShowsBrokenJobsInEveryView(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	serve := func(h http.Handler) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if down.Load() {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			h.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	receiver := serve(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	const report = `{"vulnerabilities": [{"id": "CVE-2024-3094", "package": "xz", "version": "5.6.0", "severity": "Critical"}]}`
	reportFile, keysFile := filepath.Join(t.TempDir(), "report"), filepath.Join(t.TempDir(), "keys")
	directory, issuer := slapd.Start(t, slapd.Person("ann")), fakes.NewIssuers(t)
	harness.ReplaceFile(t, reportFile, report)
	harness.ReplaceFile(t, keysFile, harness.AsJSON(issuer.KeySet()))
	store, replica := harness.NewDirectory(t), harness.NewDirectory(t)
	config := fmt.Sprintf(allJobsConfig, reportFile, serve(&jiramock.Jira{T: t}), jiramock.User, jiramock.Token, jiramock.Project,
		issuer.URL+"/ci", keysFile, directory.TLSAddr, directory.CA, slapd.ServicePassword, slapd.People)
	g := harness.NewAuthCluster(t, store, harness.Options{NoBalancer: true, ExtraYAML: config + harness.ReplicaYAML(replica)}, "olga")
	g.MustApplyRules(`rules: [{name: root, who: ["user:olga"], role: admin, repositories: ["**"]}]` + "\n")
	_, followers := g.Roles()
	v := jobViews{followers[0], harness.NewConsoleClient(t)}
	v.console.WaitForPage(v.URL()+"/ui/login", harness.LoginForm(harness.User("olga")), "Log out")
	ann := harness.Account{Name: "ann", Password: "ann-password"}
	harness.NewConsoleClient(t).WaitForPage(v.URL()+"/ui/login", harness.LoginForm(ann), "Log out")
	client := harness.NewClient(v.URL()).WithAuth(harness.User("olga").BasicAuth())
	v.MustCLI("webhook", "create", "team/ci", receiver)
	v.MustCLI("remote", "create", "far", receiver)
	v.MustCLI("mirror", "create", "team/copy", "team/**", "far:")
	v.expectHealthy()

	down.Store(true)
	directory.Kill()
	harness.ReplaceFile(t, keysFile, "half a file")
	harness.Must(t, os.Rename(g.SecretFile, g.SecretFile+".away"))
	harness.Must(t, os.Rename(replica.Root, replica.Root+".away"))
	pushScannable(t, client, "team/app")
	v.expectFailing("webhooks", "mirrors", "jira", "ldap", "ldap-recheck", "issuers", "reload", "replica")

	v.MustCLI("mirror", "delete", "team/copy", "--yes")
	down.Store(false)
	directory.Serve(slapd.Person("ann"))
	harness.ReplaceFile(t, keysFile, harness.AsJSON(issuer.KeySet()))
	harness.Must(t, os.Rename(g.SecretFile+".away", g.SecretFile))
	harness.Must(t, os.Rename(replica.Root+".away", replica.Root))
	v.expectHealthy()

	harness.ReplaceFile(t, reportFile, "half a file")
	for i := range 3 { // One image that cannot be scanned is no problem of the job.
		pushScannable(t, client, fmt.Sprint("team/web", i))
	}
	v.expectFailing("scans")

	harness.Must(t, os.Rename(store.Root, store.Root+".away"))
	v.expectFailing("store-identity", "backup", "scrub", "audit")
}
