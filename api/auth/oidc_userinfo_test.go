package auth

import (
	"context"
	"net/http/httptest"
	"net/url"
	"testing"
)

// thinIssuer names a person only if it gets the access token.
type thinIssuer struct{ *fakeProviders }

func (thinIssuer) RedeemTokens(_ context.Context, _ Trip, code string) (idToken, accessToken string, err error) {
	return code, "from-console", nil
}

func (i thinIssuer) VerifyLogin(ctx context.Context, idToken, accessToken string) (*IDToken, error) {
	t, err := i.Verify(ctx, idToken)
	t.Person = &Person{Name: accessToken, ID: accessToken}
	return t, err
}

func TestEachLoginPathPassesTheAccessToken(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, providers *fakeProviders) {
		d.cfg.Elsewhere.Issuers, d.cfg.Elsewhere.CodeFlow = thinIssuer{providers}, thinIssuer{providers}
		b := browser{}
		d.expect(b.finishOIDCLogin(d, b.startOIDCLogin(d, func(*IDToken) {})), "<yes>")
		d.expect(d.visitor(b), "user:from-console")

		form := url.Values{"id_token": {idToken("", &Person{})}, "access_token": {"from-cli"}}
		r, w := post(form.Encode()), httptest.NewRecorder()
		r.URL.Path = LoginPath
		d.ServeHTTP(w, r)
		d.expect(w.Body, `"subject":"user:from-cli"`)
	})
}
