package pkgquery

import "testing"

func TestTextThatMayBeMisreadIsAmbiguous(t *testing.T) {
	for s, want := range map[Search]bool{
		{Name: "log4j", Version: "2.0-2.14.1"}: true,
		{Name: "log4j@2.0-beta9-2.14.1"}:       true,
		{Name: "xz@5.6.0/5.6.1"}:               true,
		{Name: "pkg:npm/axios@latest"}:         true,
		{Name: "xz 5.6.0", Exact: true}:        true,
		{Name: "a b", PURL: "pkg:npm/a"}:       true,
		{Name: "xz@5.6.0-2", Exact: true}:      false,
		{Name: "xz@*"}:                         false,
	} {
		if q, err := Parse(s); err != nil || q.Ambiguous != want {
			t.Errorf("%+v: got %t and %v, want %t", s, q.Ambiguous, err, want)
		}
	}
}

func TestAVulnerabilityIDIsRecognizedByItsSyntax(t *testing.T) {
	for _, text := range []string{"RHSA-2023:5455: glibc, and more", "VENDOR-OS-CVE-2024-3094"} {
		if q, err := ParseVulnerability(text); q != nil || err != nil {
			t.Errorf("%s: got %v and %v", text, q, err)
		}
	}
	if q, err := ParseVulnerability("npm: axios"); err != nil || !q.Ambiguous {
		t.Errorf("got %v and %v, want an ambiguous package", q, err)
	}
}
