package oidc

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/pontoon-registry/pontoon/api/auth"
)

// TestMissingClaimsAreReadFromUserinfo covers OIDC-7. The issuer follows OpenID Connect Core 1.0, section 5.3.
func TestMissingClaimsAreReadFromUserinfo(t *testing.T) {
	var response atomic.Pointer[string] // a body, or a status code
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/.well-known/openid-configuration" {
			_, _ = fmt.Fprintf(w, `{"issuer": %q, "jwks_uri": "%[1]s/keys", "token_endpoint": "%[1]s/token", "authorization_endpoint": "%[1]s/in", "userinfo_endpoint": "%[1]s/me"}`, "http://"+r.Host)
			return
		}
		requests.Add(1)
		if status, err := strconv.Atoi(*response.Load()); err == nil {
			w.Header().Set("Location", "/other")
			w.WriteHeader(status)
		} else if strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ") {
			_, _ = io.WriteString(w, *response.Load())
		}
	}))
	defer server.Close()
	s := startIssuers(t, Entry{Name: "corp", Issuer: server.URL, JWKS: writeTemp(t, a.jwks()), People: &People{Allow: map[string][]string{"groups": {"staff"}}}})
	info := func(changes object) string {
		c := object{"iss": server.URL, "email": "ann@example.com", "email_verified": true, "groups": []string{"staff", "shop"}}
		maps.Copy(c, changes)
		return payload(c)
	}
	signed := func(k key, changes object) string { return sign(jose.EdDSA, k.private(), info(changes), "kid", k) }
	sum := sha256.Sum256([]byte("access"))
	hash := base64.RawURLEncoding.EncodeToString(sum[:16])
	const ann, unavailable = "ann@example.com [staff shop]", "is unavailable"
	for name, c := range map[string]struct {
		token            object
		access, response string
		want             string
		requests         int32
	}{
		"thin token":             {nil, "access", info(nil), ann, 1},
		"no e-mail address":      {object{"email": nil}, "access", info(nil), ann, 1},
		"complete token":         {object{"email_verified": true, "groups": "staff"}, "access", "500", "ann@example.com [staff]", 0},
		"token's claims prevail": {object{"groups": "guests"}, "access", info(nil), "does not admit", 1},
		"no groups in userinfo":  {nil, "access", info(object{"groups": nil}), "does not admit", 1},
		"unverified in token":    {object{"email_verified": false}, "access", info(nil), "no verified", 1},
		"other address verified": {nil, "access", info(object{"email": "bob@example.com"}), "no verified", 1},
		"stray email_verified":   {object{"email": nil, "email_verified": true}, "access", info(object{"email_verified": false}), "no verified", 1},
		"other sub":              {nil, "access", info(object{"sub": "8"}), "sub differs", 1},
		"no sub":                 {nil, "access", info(object{"sub": nil}), "sub differs", 1},
		"no access token":        {nil, "", info(nil), "no verified", 0},
		"matching at_hash":       {object{"at_hash": hash}, "access", info(nil), ann, 1},
		"other at_hash":          {object{"at_hash": hash}, "other", info(nil), "not issued together", 0},
		"this client's JWT":      {nil, b.token(object{"cid": "registry"}), info(nil), ann, 1},
		"other client's JWT":     {nil, b.token(object{"cid": "wiki"}), info(nil), "not issued together", 0},
		"signed":                 {nil, "access", signed(a, nil), ann, 1},
		"signed by another key":  {nil, "access", signed(b, nil), "signed by no key", 1},
		"signed for another":     {nil, "access", signed(a, object{"aud": "wiki"}), "iss or aud differs", 1},
		"encrypted":              {nil, "access", "a.b.c.d.e", "turn off the encryption", 1},
		"rejected":               {nil, "access", "401", "rejected the access token", 1},
		"down":                   {nil, "access", "502", unavailable, 1},
		"redirect":               {nil, "access", "307", unavailable, 1},
		"too large":              {nil, "access", info(object{"x": strings.Repeat("x", 1<<20)}), unavailable, 1},
		"overage":                {object{"hasgroups": true}, "access", info(nil), "group overage", 0},
		"overage in userinfo":    {nil, "access", info(object{"groups": nil, "_claim_names": object{"groups": "src1"}}), "group overage", 1},
	} {
		response.Store(&c.response)
		thin := object{"iss": server.URL, "email": "ann@example.com"}
		maps.Copy(thin, c.token)
		token, err := s.VerifyLogin(t.Context(), a.token(thin), c.access)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(token.Person.Name, " ", token.Person.Groups)
		}
		if n := requests.Swap(0); !strings.Contains(got, c.want) || n != c.requests || errors.Is(err, auth.ErrUnavailable) != (c.want == unavailable) {
			t.Errorf("%s: got %q after %d requests, want %q after %d", name, got, n, c.want, c.requests)
		}
		if suspends := errors.As(err, new(*auth.NotAdmittedError)); suspends != (c.want == "does not admit") {
			t.Errorf("%s: the account is suspended: %t", name, suspends)
		}
	}
}

func TestGroupsAreExpectedOnlyIfASettingRefersToThem(t *testing.T) {
	for want, p := range map[string]People{
		"[email email_verified]": {Allow: map[string][]string{"sub": {"*"}, "amr": {"mfa"}}},
		"[groups nickname]":      {UsernameClaim: "nickname", Scopes: []string{"groups"}},
		"[roles]":                {UsernameClaim: "sub", GroupsClaim: "roles"},
	} {
		if got := fmt.Sprint(p.withDefaults().expectedClaims()); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
