package auth

import "testing"

func TestAStandbyLogsWorkloadsInWithoutIssuingASecret(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
		d.cfg.Standby = true
		token := idToken("app:main", nil)
		session := d.exchange(token)
		d.expect(session, as("ci", token))
		d.wantPull(session, "yes robot:ci")
		d.expect(d.exchange(idToken("fork", nil)), "401")
		d.expect(d.exchange(idToken("", &Person{Name: "gil", ID: "1"})), "log in at the primary site")
	})
}
