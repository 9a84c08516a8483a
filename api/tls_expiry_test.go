package api

import (
	"crypto/x509"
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
