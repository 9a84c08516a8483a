package auth

import (
	"context"
	"testing"
	"time"
)

// runWithIssuer runs a node for a minute with a URL for an issuer.
func (d *testNode) runWithIssuer(name, url string) {
	d.cfg.IssuerURLs = map[string]string{name: url}
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	d.expect(d.Run(ctx), "nil")
}

const trustApp = `apply_policy {sections: ['robots', 'rules'] policy {robots {name: 'ci' trust {issuer: 'ci' claims {name: 'sub' values: 'app:*'}}}
	rules {name: 'r' who: 'robot:ci' role: 'viewer' repositories: '**'}}}`

func TestIssuerChangeBeforeFinalizationEndsItsMappings(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
		l := newLedgerAtVersion11(d.t)
		d.cfg.Ledger = l
		l.do(trustApp)
		restart := func(url, want string) {
			d.t.Helper()
			d.users.rescanLines.Store(true)
			d.runWithIssuer("ci", url)
			d.wantPull(as("ci", idToken("app:main", nil)), want)
		}
		restart("https://old.test", "yes")
		d.cfg.Standby = true
		restart("https://new.test", "another URL")
		d.cfg.Standby = false
		restart("https://new.test", "another URL")
		d.expect(d.checkIssuerURLs(d.t.Context()), "robot:ci")
		restart("https://old.test", "yes")
		restart("https://new.test", "another URL")
		l.do(`apply_policy {revision: 1 sections: 'robots' policy {robots {name: 'ci'
			trust {issuer: 'ci' claims {name: 'sub' values: 'app:*'}} trust {issuer: 'ci' claims {name: 'sub' values: 'app:new'}}}}}`)
		d.wantPull(as("ci", idToken("app:new", nil)), "yes")
		v := l.State().View()
		d.expect(v.Access().SubjectsWithSecrets("", 10), "[]")
		v.Close()
		l.do("raise_version {version: 12}")
		restart("https://new.test", "another URL")
		d.wantPull(as("ci", idToken("app:new", nil)), "yes")
	})
}

func TestKubernetesIssuerMayDifferOnlyAtAnotherSite(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
		l := newLedgerAtVersion11(d.t)
		d.cfg.Ledger = l
		l.do(trustApp)
		d.runWithIssuer("ci (per site)", "https://one.test")
		d.runWithIssuer("ci (per site)", "https://two.test")
		d.wantPull(as("ci", idToken("app:main", nil)), "another URL")
		l.do("raise_version {version: 12}")
		d.expect(d.checkIssuerURLs(d.t.Context()), "robot:ci")
		d.cfg.Standby = true
		d.wantPull(as("ci", idToken("app:main", nil)), "yes")
	})
}

func TestProfileChangeDoesNotHideAnIssuerChange(t *testing.T) {
	for before, after := range map[string]string{"ci": "ci (per site)", "ci (per site)": "ci"} {
		withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
			l := newLedgerAtVersion11(d.t)
			d.cfg.Ledger = l
			l.do(trustApp)
			d.runWithIssuer(before, "https://one.test")
			d.runWithIssuer(after, "https://two.test")
			d.wantPull(as("ci", idToken("app:main", nil)), "another URL")
			l.do("raise_version {version: 12}")
			d.wantPull(as("ci", idToken("app:main", nil)), "another URL")
		})
	}
}
