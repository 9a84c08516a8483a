package docs

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/oauth2-proxy/mockoidc"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// enableDeviceFlow adds the device flow (RFC 8628) to the issuer corp. The user ben is logged in at the second poll.
func enableDeviceFlow(s *fakes.Issuers) {
	var polls atomic.Int32
	s.HandleFunc("POST /device", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"device_code": "d", "user_code": "WDJB-MJHT", "verification_uri": %q, "expires_in": 300, "interval": 1}`, s.URL+"/enter")
	})
	s.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("Content-Type", "application/json"); polls.Add(1) == 1 || r.FormValue("device_code") != "d" {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, `{"error": "authorization_pending"}`)
			return
		}
		fmt.Fprintf(w, `{"access_token": "a", "id_token": %q}`,
			s.Token("corp", "aud", r.FormValue("client_id"), "email", "ben@example.com", "email_verified", true, "groups", []string{"staff", "shop"}))
	})
}

// TestThePageAboutPeopleIsExecuted runs the commands of the OIDC login guide, with curl as the browser.
func TestThePageAboutPeopleIsExecuted(t *testing.T) {
	t.Parallel()
	provider, err := mockoidc.Run()
	harness.Must(t, err)
	t.Cleanup(func() { provider.Shutdown() })
	m := docpage.ReadGuide(t, "admin/auth/oidc", "podman login", "skopeo login --tls-verify=false")
	n := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, ExtraYAML: m.Block("auth:", "https://id.example.com", provider.Issuer(),
		"CLIENT-ID", fmt.Sprintf("%q", provider.ClientID)) + fmt.Sprintf("        publishedsecret: %q\n", provider.ClientSecret)}).Nodes[0]
	m.OnNode(n, n.Addr)
	m.Export("BROWSER=" + harness.RequireProgram(t, "curl") + " -sL --max-time 60")
	harness.Must(t, n.ApplyFirstRules(m.Block("rules:")))
	command, push := strings.TrimSpace(m.Block("pontoon login")), pushLine(t, n.Addr)
	as := func(lines, id string, verified bool, groups ...string) error {
		provider.QueueUser(&mockoidc.MockUser{Subject: id, Email: "ann@example.com", EmailVerified: verified, Groups: groups})
		_, err := m.Run(lines)
		return err
	}
	refused := func(lines, reason string) { t.Helper(); m.MustRun("! "+lines+" 2>&1", reason) }

	harness.Must(t, as(command+"\n"+push, "1", true, "staff", "shop"))
	harness.Must(t, as("cp -r .docker first\n"+command, "1", true, "staff", "shop"))
	refused("DOCKER_CONFIG=first "+push, "revoked")
	m.MustRun("cp -r .docker copy\n"+m.Block("logout"), "The secret was revoked")
	refused("DOCKER_CONFIG=copy "+push, "revoked")
	addr := harness.FreeAddr(t)
	_, port, _ := strings.Cut(addr, ":")
	harness.Must(t, as(command+" "+m.Code("--port", "8250", port)+" 2>&1 | grep "+port+"%2Fcallback", "1", true, "staff"))
	refused(pushLine(t, n.Addr)+"-new", "DENIED")

	m.ExpectSymptom(as(command, "1", true, "guests"), "does not admit its owner")
	m.ExpectSymptom(as(command, "1", false, "staff"), "has no verified e-mail address")
	m.ExpectSymptom(as(command, "2", true, "staff"), "belongs to another user")
	m.MustRun(m.Code("pontoon user delete"))
	harness.Must(t, as(m.Block("--print"), "2", true, "staff"))
	_, err = m.Run(command + " --device")
	m.ExpectSymptom(err, "does not support the device flow")
	_, err = m.Run(command + " --provider other")
	m.ExpectSymptom(err, "expected --provider")

	harness.Must(t, provider.Shutdown())
	refused(command, "log in at "+provider.Issuer())
	list := "skopeo list-tags --tls-verify=false docker://" + n.Addr + "/shop/app"
	m.MustRun(list, "v1")
	m.MustRun(m.Code("pontoon user disable"))
	refused(list, "unauthorized")

	s := fakes.NewIssuers(t)
	enableDeviceFlow(s)
	n = harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, ExtraYAML: issuerConfig(s, m)}).Nodes[0]
	m.OnNode(n, n.Addr)
	harness.Must(t, n.ApplyFirstRules(m.Block("rules:")))
	m.Export("BROWSER=", "DISPLAY=", "WAYLAND_DISPLAY=")
	m.MustRun("exec 2>&1\n"+m.Block("pontoon login")+pushLine(t, n.Addr), s.URL+"/enter", "WDJB-MJHT", "user:ben@example.com")
}
