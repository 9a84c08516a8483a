package api

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestCertificateExpiryWarning(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name       string
		life, left time.Duration
		want       string
	}{
		{"of a year, fresh", 365 * day, 200 * day, ""},
		{"of a year, in its last month", 365 * day, 29 * day, "expires in 696h0m0s, at 2026-06-30"},
		{"of 90 days, when it is renewed", 90 * day, 29 * day, ""},
		{"of 90 days, not renewed", 90 * day, 14 * day, "expires in 336h0m0s"},
		{"of a day, when it is renewed", day, 8 * time.Hour, ""},
		{"of a day, not renewed", day, 3 * time.Hour, "expires in 3h0m0s"},
		{"over", 90 * day, -time.Second, "expired at 2026-05-31T23:59:59Z"},
	} {
		err := checkExpiry(&x509.Certificate{NotBefore: now.Add(c.left - c.life), NotAfter: now.Add(c.left)}, now)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, expected %q", c.name, err, c.want)
		}
	}
}

func TestExpiringChecksCurrentCertificate(t *testing.T) {
	_, change := withTLS(t, newTestCA(t), nil)
	r := start(t, ok, change)
	if err := r.Expiring(); err != nil {
		t.Errorf("it ends in 2099: %v", err)
	}
}

func TestExpiringChecksClientCAs(t *testing.T) {
	const day = 24 * time.Hour
	newCA := func(name string, left time.Duration) string {
		public, key, _ := ed25519.GenerateKey(nil)
		c := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-365 * day), NotAfter: time.Now().Add(left)}
		der, err := x509.CreateCertificate(rand.Reader, c, c, public, key)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for second, want := range map[string]string{"hosts": "<nil>", "people": "the CA CN=hosts are rejected from"} {
		files := []string{newCA("hosts", 2*day), newCA(second, 300*day)}
		_, change := withTLS(t, newTestCA(t), func(c *TLSConfig) { c.ClientCAs = files })
		if got := fmt.Sprint(start(t, ok, change).Expiring()); !strings.Contains(got, want) {
			t.Errorf("beside a new CA for %s: got %s, expected %s", second, got, want)
		}
	}
}
