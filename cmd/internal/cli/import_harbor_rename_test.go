package cli

import (
	"net/http"
	"strings"
	"testing"
)

func TestRolesOfHarborsOIDCUsersFollowTheSubject(t *testing.T) {
	const isAdmin = " library/a pull push delete administer"
	r := newOIDCRig(t)
	r.applyAccess()
	r.expect(r.dump("oidc"), importOIDCSecrets+"36500d", exitOK, "6 imported")
	r.signIn("sub-olga", "olga.new@example.com", http.StatusOK)
	r.wantAccess("user:olga.new@example.com"+isAdmin, "user:olga@example.com library/a pull")

	// A repeated import uses the new name.
	r.do("import harbor HARBOR --dir DIR")
	r.apply("access", "nothing to change")
	r.expect(r.dump("oidc"), importOIDCSecrets+"36500d", exitOK, "6 unchanged")
}

func TestHarborUserWithASkippedSecretIsTiedToTheSubject(t *testing.T) {
	r := newOIDCRig(t)
	r.applyAccess()
	r.expect(r.dump("oidc"), importOIDCSecrets+"1s", exitFailure, "4 skipped")
	r.signIn("newcomer", "olga@example.com", http.StatusUnauthorized)
	r.signIn("sub-olga", "olga.new@example.com", http.StatusOK)
	r.wantAccess("user:olga.new@example.com library/a pull push delete administer")

	// A repeated import does not reserve a freed name again.
	r.do("user delete oona@example.com --remove-roles --yes")
	r.expect(r.dump("oidc"), importOIDCSecrets+"1s", exitFailure, "4 skipped")
	if !strings.Contains(r.output, "check who logs in with them: user:oona@example.com\n") {
		t.Errorf("no warning names only the user who is not tied to a subject:\n%s", r.output)
	}
	r.signIn("newcomer", "oona@example.com", http.StatusOK)

	// A secret that is imported later gets its user's groups.
	r.expect(r.dump("oidc"), importOIDCSecrets+"36500d", exitFailure, "3 imported")
	r.expect("", "user list", exitOK, "corp-")
}
