package cli

import (
	"net/http"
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
