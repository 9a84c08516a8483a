package config

import (
	"testing"
)

func TestTokensNeedHTTPSBeyondLoopback(t *testing.T) {
	for _, c := range []struct {
		auth, addr, tls, host string
		can                   bool
	}{
		{"htpasswd", ":5000", "none", "", false},
		{"htpasswd", ":5000", "none", "http://r.example.com", false},
		{"htpasswd", ":5000", "none", "https://r.example.com", true},
		{"htpasswd", ":5000", "none", "http://localhost:5000", true},
		{"htpasswd", ":5000", "issued", "", true},
		{"htpasswd", "127.0.0.1:5000", "none", "", true},
		{"none", ":5000", "none", "", true},
	} {
		cfg := Config{Auth: AuthConfig{Kind: c.auth}, HTTP: HTTPConfig{Addr: c.addr, Host: c.host, TLS: TLSConfig{Mode: c.tls}}}
		if err := cfg.NoTokens(); (err == nil) != c.can {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
