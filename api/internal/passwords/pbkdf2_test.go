package passwords

import "testing"

// The rows are from a test installation of Harbor 2.16. It wrote the first two, and the older schemes were inserted with SQL.
func TestHarborHashesMatchTheirPasswords(t *testing.T) {
	for password, hash := range map[string]Hash{
		"f1gYDMbiNW4hcA8Wp3vcWrNV6cqSM3Te": FromHarbor("sha256", "v28SxmVDIR366IsLmX3DWPtYfISFe65h", "c7737cb96ab940316c67f9004d39a52d"),

		"Alice-Passw0rd": FromHarbor("pbkdf2_sha256", "ggiuITHrOtkpzjSmlSss2qZXFRoMln8x", "a63956b1ae7dbea151445c8324dfeece"),
		"Dave-Passw0rd":  FromHarbor("sha1", "tUWO0TWCxsGBIvhwoNkDeUN1jVX5uQtr", "58fe527a1c13ffdcadb1abcfac40cf70"),
		"Erin-Passw0rd":  FromHarbor("sha256", "lCLgCebtJ007mbbiAnPIW4TQLIjrqgYa", "33eb9d08795726499781e70fbd529e31"),
	} {
		if !hash.Matches(password) || hash.Matches(password+"x") {
			t.Errorf("%s does not match exactly %s", hash, password)
		}
		if decoy := Decoy(hash.Scheme()); decoy.Scheme() != hash.Scheme() {
			t.Errorf("the decoy of %s has the scheme %q", hash, decoy.Scheme())
		}
	}
	if anonymous := FromHarbor("sha1", "", ""); anonymous.Scheme() != "" || anonymous.Matches("") {
		t.Error("a row without a hash is accepted")
	}
}
