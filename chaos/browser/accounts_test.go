package browser

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// employee is a local user with the credentials that the console has shown.
type employee struct {
	harness.Account
	link, key string
	recovery  []string
	// secrets are all credentials so far. No log may contain them.
	secrets []string
	cluster *harness.AuthCluster
	http    *http.Transport
	hook    *fakes.Receiver
}

// TestALocalUserFromInvitationToOffboarding runs each scene in a browser without cookies, on the next of three nodes. With
// BRIEF=1 it does not run axe-core.
func TestALocalUserFromInvitationToOffboarding(t *testing.T) {
	t.Parallel()
	ca, roots := harness.NewCA(t), x509.NewCertPool()
	roots.AddCert(ca.Cert)
	certificate, _ := ca.Sign("console", &x509.Certificate{
		SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().AddDate(0, 3, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	e := &employee{Account: harness.Account{Name: "maria"}, http: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	e.hook = fakes.NewReceiver(t, func(string) int { return http.StatusOK })
	e.cluster = harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{
		TLS: true, Certificate: filepath.Join(ca.Dir, "console"), NoBalancer: true, DrainDelay: "0s",
		ExtraYAML: harness.LoopbackEgressConfig + "console: {enabled: true}\n",
	}, "ann", "ben")
	e.cluster.MustApplyRules(`rules: [{name: operators, who: ["user:ann"], role: admin, repositories: ["**"]}]` + "\n")

	english := browserProfile{appearances: harness.FullOrBrief([]appearance{{}, {dark: true, narrow: true}}, nil)}
	chinese := browserProfile{appearances: english.appearances, language: "zh-CN", keyboard: true}
	c := newChromium(t, certificate)
	for i, scene := range []struct {
		name    string
		profile browserProfile
		play    func(*consoleUser)
	}{
		{"log in without a role", english, logsInWithoutARole},
		{"invite", english, e.isInvited},
		{"set a password and enroll", english, e.setsUpTheAccount},
		{"log in with a code", chinese, e.logsInWithACode},
		{"use a recovery code", english, e.usesARecoveryCode},
		{"reset", english, e.isReset},
		{"use the link without scripts", browserProfile{scriptless: true}, e.returnsAfterTheReset},
		{"offboard", english, e.isOffboarded},
	} {
		node := e.cluster.Nodes[i%len(e.cluster.Nodes)]
		if !t.Run(scene.name, func(t *testing.T) { scene.play(c.newUser(t, "https://"+node.Addr, scene.profile)) }) {
			return
		}
	}
	e.checkLogs(t)
}

func (e *employee) client(n *harness.Node, who harness.Account) *harness.Client {
	client := harness.NewClient("https://" + n.Addr)
	client.HTTP.Transport = e.http
	return client.WithAuth(who.BasicAuth())
}

// expectOnAllNodes sends the password to each node as a registry client does.
func (e *employee) expectOnAllNodes(t *testing.T, status int) {
	t.Helper()
	for _, n := range e.cluster.Nodes {
		harness.Must(t, e.client(n, e.Account).Check(t.Context(), status, http.MethodGet, "/v2/_catalog"))
	}
}

// copyLink keeps the link without its host, so that another node receives it.
func (e *employee) copyLink(u *consoleUser) {
	e.link = strings.TrimPrefix(u.copyText("#password-link"), u.base)
	_, secret, _ := strings.Cut(e.link, "#")
	e.secrets = append(e.secrets, secret)
}

// openLink opens the password link, and waits for the page that shows the text.
func (e *employee) openLink(u *consoleUser, text string) {
	u.open(e.link)
	if u.scriptless {
		u.fill("[name=link]", u.base+e.link)
		u.submit()
	}
	u.until(text, `document.readyState === "complete" && document.body.innerText.includes(arguments[0])`, text)
	if addresses := u.value("location.href + document.referrer"); strings.Contains(addresses, "#") {
		u.t.Errorf("the link's secret is in %s", addresses)
	}
}

func (e *employee) choosePassword(u *consoleUser, button, password string) {
	e.Password, e.secrets = password, append(e.secrets, password)
	u.submitForm(button, "password", password, "repeated", password)
}

func (e *employee) code(t *testing.T, at time.Time) string {
	code, err := totp.GenerateCode(e.key, at)
	harness.Must(t, err)
	return code
}

func logsInWithoutARole(u *consoleUser) {
	u.open("/ui/")
	u.logIn(harness.User("ben"))
	u.expectText("you need a role in a project")
	u.checkPage("projects-without-role")
}

func (e *employee) isInvited(u *consoleUser) {
	u.open("/ui/admin/users")
	u.logIn(harness.User("ann"))
	u.follow("#new-user")
	u.checkPage("user-new")
	u.submitForm("#create-user", "name", e.Name, "email", "maria@example.com")
	u.checkPage("user-link")
	e.copyLink(u)
	u.follow("#done")
	u.follow("#edit-user")
	u.checkPage("user-edit")
	u.submitForm("#save-user", "full_name", planted)
	u.open("/ui/admin/users?q=example.com")
	u.expectText(planted, "Link not used yet")
	u.checkPage("users")
	e.cluster.Nodes[0].MustCLI("project", "create", "shop")
	e.cluster.Nodes[0].MustCLI("project", "member", "add", "shop", "user:"+e.Name, "--role", "admin")
}

func (e *employee) setsUpTheAccount(u *consoleUser) {
	e.openLink(u, "Your username is maria") // as a chat's preview does
	e.openLink(u, "Your username is maria")
	u.checkPage("password-choose")
	e.choosePassword(u, "#set-password", "walnut-ferry-orbit-lantern")
	e.expectOnAllNodes(u.t, http.StatusOK)
	e.openLink(u, "has already been used")
	u.checkPage("password-link-used")
	u.allowStatuses(http.StatusBadRequest)

	u.follow("Log in")
	u.logIn(e.Account)
	u.follow("#account")
	u.checkPage("account")
	u.follow("#change-password")
	u.checkPage("password-change")
	before := *e
	u.fill("[name=current]", e.Password)
	e.choosePassword(u, "#save-password", "copper-meadow-violin-tundra")
	before.expectOnAllNodes(u.t, http.StatusUnauthorized)
	e.expectOnAllNodes(u.t, http.StatusOK)

	u.follow("#setup-totp")
	u.checkPage("totp-begin")
	u.submitForm("#begin-totp", "current", e.Password)
	u.until("the QR code", `document.querySelector(".qr").naturalWidth > 0`)
	u.checkPage("totp-enroll")
	e.key = strings.ReplaceAll(u.copyText("#totp-key"), " ", "")
	u.submitForm("#confirm-totp", "code", e.code(u.t, time.Now()))
	u.checkPage("recovery-codes")
	e.recovery = strings.Fields(u.copyText("#recovery-codes"))
	e.secrets = append(append(e.secrets, e.key), e.recovery...)
	e.expectOnAllNodes(u.t, http.StatusUnauthorized)
}

func (e *employee) logsInWithACode(u *consoleUser) {
	u.open("/ui/login?next=/ui/projects/shop/webhooks")
	u.logIn(e.Account)
	u.checkPage("login-code")
	u.submitForm("#verify", "code", e.code(u.t, time.Now().Add(30*time.Second))) // the enrollment has used the current code
	u.follow("#new-webhook")
	u.submitForm("#save-webhook", "name", "deploy", "url", e.hook.URL+"/deploy")
}

func (e *employee) usesARecoveryCode(u *consoleUser) {
	u.open("/ui/account")
	u.logIn(e.Account)
	u.submitForm("#verify", "code", e.recovery[0])
	u.expectText("You logged in with a recovery code", "Unused recovery codes\n9")
	u.checkLinkedPages([]consolePage{{name: "account-enrolled", path: "/ui/account"}}, func(route string) bool {
		return strings.HasPrefix(route, "account/totp/")
	})
}

func (e *employee) isReset(u *consoleUser) {
	u.open("/ui/admin/users")
	u.logIn(harness.User("ann"))
	u.follow(e.Name)
	u.checkPage("user")
	u.follow("#remove-totp")
	u.checkPage("user-remove-totp")
	u.follow("Cancel")
	u.follow("#reset-password")
	u.checkPage("user-reset")
	u.submitForm("#confirm-reset")
	e.copyLink(u)
}

func (e *employee) returnsAfterTheReset(u *consoleUser) {
	u.open("/ui/login")
	u.logIn(e.Account)
	u.expectText("The username or password is incorrect")
	e.openLink(u, "Your username is maria")
	e.choosePassword(u, "#set-password", "glacier-pepper-window-sonnet")
	u.logIn(e.Account)
	u.fill("[name=code]", e.recovery[0])
	u.submit()
	u.expectText("has already been used")
	u.allowStatuses(http.StatusForbidden)
	u.submitForm("#verify", "code", e.recovery[1])
	u.expectText("Log out")
}

func (e *employee) isOffboarded(u *consoleUser) {
	u.open("/ui/admin/users/show?name=" + e.Name)
	u.logIn(harness.User("ann"))
	u.follow("#delete-user")
	u.expectText("shop/deploy")
	u.checkPage("user-delete")
	u.choose("hand_over", "ann")
	u.submitForm("#delete")
	e.client(e.cluster.Nodes[1], harness.User("ann")).PushTiny(u.t, "shop/api", "after-offboarding")
	e.hook.WaitFor(u.t, "/deploy", "after-offboarding")

	for _, n := range e.cluster.Nodes {
		u.open("https://" + n.Addr + "/ui/login")
		u.logIn(e.Account)
		u.expectText("The username or password is incorrect")
	}
	u.allowStatuses(http.StatusForbidden)
}

// checkLogs fails if the audit log or a node's log, which includes its access log, contains a secret.
func (e *employee) checkLogs(t *testing.T) {
	var logs string
	harness.Eventually(t, time.Minute, "the deletion to be in the audit log", func() error {
		logs = e.cluster.Nodes[0].MustCLI("audit", "-o", "json")
		if !strings.Contains(logs, "user.delete") {
			return errors.New(logs)
		}
		return nil
	})
	for _, n := range e.cluster.Nodes {
		log, err := n.LogSince(0)
		harness.Must(t, err)
		logs += log
	}
	for _, want := range []string{"user.create", "user.reset", `"/ui/password`, `"/ui/login/enroll`} {
		if !strings.Contains(logs, want) {
			t.Errorf("the logs lack %s", want)
		}
	}
	for _, secret := range e.secrets {
		if strings.Contains(logs, secret) {
			t.Errorf("the logs contain the secret %q", secret)
		}
	}
}
