package config

import (
	"strings"
	"testing"
)

func TestMandatoryCertificatesAndScanners(t *testing.T) {
	const program, adapter = "scanners: [{name: s, trivy: trivy}]", "scanners: [{name: s, url: 'https://adapter.test'}]"
	for _, c := range []struct {
		tls, scan        string
		loopback, notice bool
	}{
		{"", program, true, false},
		{"", adapter, true, true},
		{"", program + ", registry: 'https://registry.test'", false, true},
		{", clientauth: verify-client-cert-if-given", adapter, false, false},
	} {
		l := mustParse(t, "version: 0.1\nhttp: {tls: {certificate: /c, key: /k, clientcas: [/ca]"+c.tls+"}}\nscan: {"+c.scan+"}\n")
		if err := l.Examine(t.Context(), testHost(), Elsewhere); err != nil {
			t.Fatal(err)
		}
		notice := strings.Contains(strings.Join(l.Notices, "\n"), "the scanner s cannot pull")
		if l.ScansNeedCertificate() != c.loopback || notice != c.notice {
			t.Errorf("%+v: got loopback %v and the notices %q", c, l.ScansNeedCertificate(), l.Notices)
		}
	}
}

func TestScannersThatMayNotMatchTheCertificateGetANotice(t *testing.T) {
	for scan, want := range map[string]bool{
		"scanners: [{name: s, trivy: trivy}]":                                       false,
		"scanners: [{name: s, command: [scan]}]":                                    true,
		"scanners: [{name: s, url: 'https://adapter.test'}]":                        true,
		"scanners: [{name: s, command: [scan]}], registry: 'https://registry.test'": false,
	} {
		l := mustParse(t, "version: 0.1\nhttp: {tls: {certificate: /c, key: /k}}\nscan: {"+scan+"}\n")
		if err := l.Examine(t.Context(), testHost(), Elsewhere); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(strings.Join(l.Notices, "\n"), "scan.registry") != want {
			t.Errorf("%s: got the notices %q", scan, l.Notices)
		}
	}
}
