package config

import (
	"strings"
	"testing"
)

func TestClientCertificatesRequireTLSOnTheNode(t *testing.T) {
	const entry = "auth: {oidc: [{name: spire, trustdomain: example.org, clientca: /ca.pem}]}\n"
	if l := mustParse(t, "version: 0.1\nhttp: {addr: ':5000'}\n"+entry); !l.Auth.OIDC.AcceptsCertificates() {
		t.Errorf("got %+v", l.Auth.OIDC)
	}
	if got := problems(t, "version: 0.1\nhttp: {addr: ':5000', tls: none}\n"+entry); !strings.Contains(got, "auth.oidc.0.clientca: requires TLS on this node") {
		t.Errorf("got %q", got)
	}
}
