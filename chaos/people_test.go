package chaos

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/oauth2-proxy/mockoidc"
)

// byDevice lets the issuer corp log ben in by RFC 8628. He has entered the code at the second poll.
func (s *jobIssuers) byDevice() {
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
			s.token("corp", "aud", r.FormValue("client_id"), "email", "ben@example.com", "email_verified", true, "groups", []string{"staff", "shop"}))
	})
}

// TestThePageAboutPeopleIsExecuted with curl as the browser.
func TestThePageAboutPeopleIsExecuted(t *testing.T) {
	t.Parallel()
	provider, err := mockoidc.Run()
	must(t, err)
	t.Cleanup(func() { provider.Shutdown() })
	m := readManual(t, "admin/auth/oidc", "podman login", "skopeo login --tls-verify=false")
	n := newDeployment(t, newDirectory(t), options{first: 1, extra: m.block("auth:", "https://id.example.com", provider.Issuer(),
		"CLIENT-ID", fmt.Sprintf("%q", provider.ClientID)) + fmt.Sprintf("        publishedsecret: %q\n", provider.ClientSecret)}).nodes[0]
	m.on(n, n.addr)
	m.export("BROWSER=" + need(t, "curl") + " -sL --max-time 60")
	must(t, n.applyRules(m.block("rules:")))
	command, push := strings.TrimSpace(m.block("pontoon login")), pushLine(t, n.addr)
	as := func(lines, id string, verified bool, groups ...string) error {
		provider.QueueUser(&mockoidc.MockUser{Subject: id, Email: "ann@example.com", EmailVerified: verified, Groups: groups})
		_, err := m.try(lines)
		return err
	}
	refused := func(lines, reason string) { t.Helper(); m.must("! "+lines+" 2>&1", reason) }

	must(t, as(command+"\n"+push, "1", true, "staff", "shop"))
	must(t, as("cp -r .docker first\n"+command, "1", true, "staff", "shop"))
	refused("DOCKER_CONFIG=first "+push, "revoked")
	m.must("cp -r .docker copy\n"+m.block("logout"), "The secret was revoked")
	refused("DOCKER_CONFIG=copy "+push, "revoked")
	addr := freeAddr(t)
	_, port, _ := strings.Cut(addr, ":")
	must(t, as(command+" "+m.quoted("--port", "8250", port)+" 2>&1 | grep "+port+"%2Fcallback", "1", true, "staff"))
	refused(pushLine(t, n.addr)+"-new", "DENIED")

	m.explains(as(command, "1", true, "guests"), "does not admit its owner")
	m.explains(as(command, "1", false, "staff"), "has no verified e-mail address")
	m.explains(as(command, "2", true, "staff"), "belongs to another user")
	m.must(m.quoted("pontoon user delete"))
	must(t, as(m.block("--print"), "2", true, "staff"))
	_, err = m.try(command + " --device")
	m.explains(err, "does not support the device flow")
	_, err = m.try(command + " --provider other")
	m.explains(err, "expected --provider")

	must(t, provider.Shutdown())
	refused(command, "log in at "+provider.Issuer())
	list := "skopeo list-tags --tls-verify=false docker://" + n.addr + "/shop/app"
	m.must(list, "v1")
	m.must(m.quoted("pontoon user disable"))
	refused(list, "unauthorized")

	s := newJobIssuers(t)
	s.byDevice()
	n = newDeployment(t, newDirectory(t), options{first: 1, extra: s.standIn(m)}).nodes[0]
	m.on(n, n.addr)
	must(t, n.applyRules(m.block("rules:")))
	m.export("BROWSER=", "DISPLAY=", "WAYLAND_DISPLAY=")
	m.must("exec 2>&1\n"+m.block("pontoon login")+pushLine(t, n.addr), s.URL+"/enter", "WDJB-MJHT", "user:ben@example.com")
}
