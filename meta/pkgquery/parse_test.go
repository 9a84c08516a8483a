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

func TestTheNameOfAGNULicenseFindsItsID(t *testing.T) {
	for _, c := range []struct{ search, finds, omits string }{
		{"AGPLv3", "AGPL-3.0-only", "GPL-3.0-only"},
		{"GPLv3", "GPL-3.0-or-later", "GPL-2.0-only"},
		{"GNU AGPL", "AGPL-3.0-only", "LGPL-3.0-only"},
		{"GNU Affero General Public License", "AGPL-3.0-only", "GPL-3.0-only"},
		{"LGPLv2", "LGPL-2.1-only", "LGPL-3.0-only"},
		{"LGPLv2.0", "LGPL-2.0-only", "LGPL-2.1-only"},
		{"GPL-2.0-only", "GPL-2.0-only", "GPL-2.0-or-later"},
		{"*GPL-2.0-only", "LGPL-2.0-only", "GPL-2.0-or-later"},
		{"LicenseRef-GPL-acme", "LicenseRef-GPL-acme", "GPL-2.0-only"},
	} {
		q, err := Parse(Search{License: c.search})
		if err != nil || !q.Matches(Package{Name: "a", License: c.finds}) || q.Matches(Package{Name: "a", License: c.omits}) {
			t.Errorf("%+v: got %v and %v", c, q.Clauses, err)
		}
	}
}
