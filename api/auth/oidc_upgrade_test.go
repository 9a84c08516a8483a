package auth

import "testing"

func TestIssuerChangeBeforeFinalizationEndsItsMappings(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
		l := newLedgerAtVersion11(d.t)
		d.cfg.Ledger = l
		l.do(`apply_policy {sections: ['robots', 'rules'] policy {robots {name: 'ci' trust {issuer: 'ci' claims {name: 'sub' values: 'app:*'}}}
			rules {name: 'r' who: 'robot:ci' role: 'viewer' repositories: '**'}}}`)
		var saved map[string]string
		restart := func(url, want string) {
			d.t.Helper()
			d.cfg.IssuerURLs = map[string]string{"ci": url}
			d.cfg.Elsewhere.MappingURLs = &MappingURLs{ByID: saved, Save: func(byID map[string]string) error { saved = byID; return nil }}
			d.expect(d.recordMappingURLs(), "nil")
			d.wantPull(as("ci", idToken("app:main", nil)), want)
		}
		restart("https://old.test", "yes")
		restart("https://new.test", "another URL")
		d.expect(d.checkIssuerURLs(d.t.Context()), "robot:ci")
		restart("https://old.test", "yes")
		l.do("raise_version {version: 12}")
		restart("https://new.test", "another URL")
		l.do(`apply_policy {revision: 1 sections: 'robots' policy {robots {name: 'ci' trust {issuer: 'ci' claims {name: 'sub' values: 'app:main'}}}}}`)
		restart("https://new.test", "yes")
	})
}
