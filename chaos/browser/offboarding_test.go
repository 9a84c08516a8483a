package browser

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// runAs is like run, but logs in as one of the demo's accounts.
func (d *sampleDemo) runAs(account, command string, args ...string) {
	d.t.Helper()
	host, dir := strings.TrimPrefix(d.url, "http://"), d.t.TempDir()
	login := fmt.Sprintf(`{"auths": {%q: {"username": %q, "password": %q}}}`, host, account, d.accounts[account].Password)
	harness.ReplaceFile(d.t, filepath.Join(dir, "config.json"), login)
	cmd := exec.CommandContext(d.t.Context(), harness.Binary(d.t), "--registry", host)
	cmd.Args = append(append(cmd.Args, strings.Fields(command)...), args...)
	cmd.Env = append(os.Environ(), "DOCKER_CONFIG="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		d.t.Fatalf("pontoon %s: %v\n%s", command, err, out)
	}
}

//test:browser
func TestALateHandOverDeliversWhatWasPushedMeanwhile(t *testing.T) {
	d := startSampleDemo(t)
	receiver := fakes.NewReceiver(t, func(string) int { return http.StatusOK })
	remote := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s"}).Nodes[0]
	d.runAs("lead", "webhook create shop/deploy --action tag.push", receiver.URL+"/deploy")
	d.runAs("lead", "remote create shop/frankfurt", remote.URL())
	d.runAs("lead", "replication create shop/releases shop/** shop/frankfurt: --tag late")
	d.runAs("lead", "token create --description laptop")

	c := newChromium(t, harness.NewCA(t).Cert)
	logIn := func(account string) *consoleUser {
		u := c.newUser(t, d.url, browserProfile{appearances: []appearance{{}, {dark: true, narrow: true}}})
		u.open("/ui/login")
		u.logIn(d.accounts[account])
		return u
	}
	u := logIn("lead")
	u.open("/ui/projects/shop/members/remove?subject=user:lead")
	u.checkPage("offboarding-member")
	u = logIn("admin")
	u.open("/ui/admin/users/show?name=lead")
	u.expectText("laptop", "Session ID", "shop/releases", "shop/ci")
	u.checkPage("offboarding-user")
	u.follow("#disable-user")
	u.checkPage("offboarding-disable")
	u.follow("#set-state")
	u.expectText("Replication rules that stop")
	d.client("developer").PushTiny(t, "shop/late", "late")

	u.open("/ui/admin/users/show?name=lead")
	u.expectText("user:lead is disabled")
	u.checkPage("offboarding-stopped")
	u.follow("#hand-over-objects")
	u.checkPage("offboarding-hand-over")
	u.choose("hand_over", "admin")
	u.follow("#hand-over")
	receiver.WaitFor(t, "/deploy", "shop/late")
	harness.Eventually(t, pageTimeout, "the image to be replicated", func() error {
		_, err := harness.NewClient(remote.URL()).PullImage(t.Context(), "shop/late", "late")
		return err
	})
}
