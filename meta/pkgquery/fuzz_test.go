package pkgquery

import (
	"regexp"
	"testing"
)

// FuzzSearch checks that a search never matches every package for lack of conditions, and that a plain name finds its package.
func FuzzSearch(f *testing.F) {
	f.Add("log4j", "2.*", "", "", false)
	f.Add("org.slf4j:slf4j-api:1.7.36", "", "", "MIT", true)
	f.Add("", "1:3.0.2-1", "pkg:deb/debian/openssl@3.0.2?arch=amd64", "GPL-2.0 AND MIT", false)
	f.Add("RHSA-2023:5455: glibc security update", "", "pkg:golang/golang.org/x/net#http2", "", false)
	plainName := regexp.MustCompile(`^[A-Za-z][\w/-]*$`)
	f.Fuzz(func(t *testing.T, name, version, purl, license string, exact bool) {
		pkg := Package{Name: name, Version: version, PURL: purl, License: license}
		q, err := Parse(Search{Name: name, Version: version, PURL: purl, License: license, Exact: exact})
		if err == nil && q.Matches(pkg) && len(q.Clauses) == 0 {
			t.Error("the package search has no condition")
		}
		if q, err := ParseVulnerability(name); err == nil && q != nil && q.Matches(pkg) && len(q.Clauses) == 0 {
			t.Error("the vulnerability search has no condition")
		}
		q, err = Parse(Search{Name: name, Exact: exact})
		if err == nil && plainName.MatchString(name) && !q.Matches(pkg) {
			t.Errorf("%q does not find the package of that name", name)
		}
	})
}
