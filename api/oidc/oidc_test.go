package oidc

import (
	"cmp"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/pontoon-registry/pontoon/api/auth"
)

const issuerURL = "https://id.test"

type (
	object = map[string]any
	// key is a signing key. Its value is both the key ID and the seed.
	key string
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (k key) private() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32s", k)) }

func (k key) jwks() string {
	return `{"keys":[` + string(must(json.Marshal(jose.JSONWebKey{Key: k.private().Public(), KeyID: string(k)}))) + `]}`
}

// token returns a valid token with changes applied to its claims.
func (k key) token(changes object) string {
	return sign(jose.EdDSA, k.private(), payload(changes), "kid", k)
}

func payload(changes object) string {
	c := object{"iss": issuerURL, "aud": "registry", "sub": "7", "exp": in(time.Hour)}
	maps.Copy(c, changes)
	return string(must(json.Marshal(c)))
}

func in(d time.Duration) int64 { return time.Now().Add(d).Unix() }

func sign(alg jose.SignatureAlgorithm, with any, payload string, header jose.HeaderKey, value any) string {
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: alg, Key: with}, new(jose.SignerOptions).WithHeader(header, value)))
	return must(must(signer.Sign([]byte(payload))).CompactSerialize())
}

func writeTemp(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	return must(path, os.WriteFile(path, []byte(text), 0o600))
}

func startIssuers(t *testing.T, c ...Entry) *Issuers {
	for i, e := range c {
		c[i].Name, c[i].Issuer, c[i].Audience = cmp.Or(e.Name, "ci"), cmp.Or(e.Issuer, issuerURL), cmp.Or(e.Audience, "registry")
	}
	s := must(Load(c, slog.New(slog.DiscardHandler)))
	var run sync.WaitGroup
	run.Go(func() { s.Run(t.Context()) })
	t.Cleanup(run.Wait)
	return s
}

// wantError checks that err contains parts, or that err is nil if parts is empty.
func wantError(t *testing.T, err error, parts string) {
	t.Helper()
	if (err == nil) != (parts == "") || err != nil && !strings.Contains(err.Error(), parts) {
		t.Errorf("got %v, want %q", err, parts)
	}
}

func wantVerify(t *testing.T, s *Issuers, token, parts string) *auth.IDToken {
	t.Helper()
	idToken, err := s.Verify(t.Context(), token)
	wantError(t, err, parts)
	return idToken
}

const a, b key = "a", "b"

func TestTokenValidation(t *testing.T) {
	file := writeTemp(t, a.jwks())
	s := startIssuers(t, Entry{JWKS: file}, Entry{Name: "second", Audience: "second", JWKS: file}, Entry{Name: "b", Issuer: "b", JWKS: writeTemp(t, b.jwks())})
	raw := func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte(s)) }
	parts := strings.Split(a.token(nil), ".")
	for _, c := range [][2]string{
		{a.token(object{"aud": []string{"x", "registry"}, "exp": in(-time.Second), "nbf": in(50 * time.Second)}), ""},
		{a.token(object{"iss": issuerURL + "/"}), "not in auth.oidc"},
		{a.token(object{"iss": nil, "ISS": issuerURL}), "not in auth.oidc"},
		{a.token(object{"aud": "vault"}), `expected one of ["registry" "second"]`},
		{a.token(object{"aud": []string{}}), "has the audience []"},
		{a.token(object{"aud": []string{"second", "registry"}}), "both ci and second"},
		{a.token(object{"exp": nil}), "no exp"},
		{a.token(object{"exp": in(-62 * time.Second)}), "expired at"},
		{a.token(object{"nbf": in(time.Hour)}), "not valid yet"},
		{a.token(object{"iat": in(time.Hour)}), "not valid yet"},
		{a.token(object{"k": object{"x": 1}, "k/namespace": "prod"}), "could pass for"},
		{a.token(object{"x": strings.Repeat("x", 48<<10)}), "longer than"},
		{b.token(nil), "no key of the issuer ci"},
		{sign(jose.EdDSA, b.private(), payload(nil), "kid", a), "no key"},
		{sign(jose.EdDSA, b.private(), payload(nil), "jwk", jose.JSONWebKey{Key: b.private().Public(), KeyID: "a"}), "no key"},
		{sign(jose.EdDSA, a.private(), `{"k":{"ref":1,"ref":2},`+payload(nil)[1:], "kid", a), "twice"},
		{sign(jose.HS256, []byte(a.private()[32:]), payload(nil), "kid", a), `"HS256"`},
		{raw(`{"alg":"none"}`) + "." + parts[1] + ".", `"none"`},
		{parts[0] + "." + raw(payload(object{"sub": "8"})) + "." + parts[2], "no key"},
		{"ey..", "not a signed JWT"},
	} {
		wantVerify(t, s, c[0], c[1])
	}
	if got := wantVerify(t, s, a.token(object{"aud": "second"}), ""); got.Issuer != "second" || got.Person != nil || got.Lifetime != 6*time.Hour {
		t.Errorf("got %+v", got)
	}
}

func TestFlattenKeepsClaimsExactAndDistinct(t *testing.T) {
	got := must(flatten([]byte(`{"id":9007199254740993,"on":true,"no":null,"c.com/id":"p","l":["x",2,{"y":1}],"k":{"s":{"n":"1"},"s/n":"2","s~1n":"3"}}`)))
	want := claims{"id": {"9007199254740993"}, "on": {"true"}, "c.com/id": {"p"}, "l": {"x", "2"}, "k/s/n": {"1"}, "k/s~1n": {"2"}, "k/s~01n": {"3"}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestUsernameCannotBeSpoofed(t *testing.T) {
	file := writeTemp(t, a.jwks())
	s := startIssuers(t, Entry{Name: "corp", JWKS: file, People: &People{Allow: claims{"groups": {"staff"}}, GroupPrefix: "c-"}},
		Entry{Name: "nick", Audience: "nick", JWKS: file, People: &People{Allow: claims{"email": {"*@example.com"}}, UsernameClaim: "nickname"}})
	for _, c := range []struct {
		changes object
		want    string
	}{
		{nil, "{ann@example.com https://id.test#7 [c-staff]}"},
		{object{"aud": []string{"registry", "x"}, "azp": "registry", "email_verified": "true"}, "{ann@example.com "},
		{object{"aud": "nick", "nickname": "admin@example.com"}, "{admin@example.com@nick "},
		{object{"aud": "nick", "nickname": "ann", "email_verified": false}, "no verified"},
		{object{"aud": "nick"}, "no single nickname"},
		{object{"email": "admin"}, "no verified"},
		{object{"email": "admin@nick"}, "no verified"},
		{object{"email_verified": nil}, "no verified"},
		{object{"azp": "x"}, "another client"},
		{object{"aud": []string{"registry", "x"}}, "another client"},
		{object{"sub": ""}, "no sub"},
		{object{"groups": "guests"}, "does not admit"},
		{object{"groups": nil, "_claim_names": object{"groups": "src1"}}, "overage"},
	} {
		ann := object{"email": "ann@example.com", "email_verified": true, "groups": []string{"staff"}}
		maps.Copy(ann, c.changes)
		idToken, err := s.Verify(t.Context(), a.token(ann))
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(idToken.Person)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%v: got %s, want %s", c.changes, got, c.want)
		}
	}
	wantError(t, s.CheckTrust("corp", claims{"sub": {"7"}}), "without `people`")
	if got := fmt.Sprint(s.Providers()[0]); got != "{corp https://id.test registry  [openid email profile] [email email_verified groups] c- false}" {
		t.Error(got)
	}
}

func TestAGoogleAddressOfAnotherDomainNeedsHD(t *testing.T) {
	file := writeTemp(t, a.jwks())
	for _, people := range []People{
		{Allow: claims{"email": {"*@example.com", "*@gmail.com"}}, UsernameClaim: "sub"},
		{Allow: claims{"sub": {"7"}}},
		{Allow: claims{"sub": {"7"}}, UsernameClaim: "sub", GroupsClaim: "email"},
	} {
		s := startIssuers(t, Entry{Profile: "google", JWKS: file, People: &people})
		wantVerify(t, s, a.token(object{"email": "ann@example.com", "email_verified": true}), "personal Google account")
		wantVerify(t, s, a.token(object{"email": "ann@notgmail.com", "email_verified": true, "hd": ""}), "personal Google account")
		wantVerify(t, s, a.token(object{"email": "ann@example.com", "email_verified": true, "hd": "example.com"}), "")
		wantVerify(t, s, a.token(object{"email": "ann@gmail.com", "email_verified": true}), "")
	}
	bySub := startIssuers(t, Entry{Profile: "google", JWKS: file, People: &People{Allow: claims{"sub": {"7"}}, UsernameClaim: "sub"}})
	wantVerify(t, bySub, a.token(object{"email": "ann@example.com", "email_verified": true}), "")
}

func TestFormerIssuerMapsAccountsButCannotSign(t *testing.T) {
	const former = "https://old.test"
	s := startIssuers(t, Entry{JWKS: writeTemp(t, a.jwks()), People: &People{Allow: claims{"sub": {"*"}}, UsernameClaim: "sub", FormerIssuers: []string{former}}})
	if got := wantVerify(t, s, a.token(nil), ""); fmt.Sprint(got.Person.ID, got.FormerIDs) != "https://id.test#7[https://old.test#7]" {
		t.Errorf("got %v, %v", got.Person, got.FormerIDs)
	}
	wantVerify(t, s, a.token(object{"iss": former}), "not in auth.oidc")
}

func TestBroadTrustMappingIsRejected(t *testing.T) {
	const (
		github, gitlab = "https://token.actions.githubusercontent.com", "https://gitlab.com"
		circle, kite   = "https://oidc.circleci.com/org/1", "https://agent.buildkite.com"
		kubernetes     = "https://kubernetes.default.svc"
	)
	file := writeTemp(t, a.jwks())
	for _, c := range [][3]string{
		{github, "repository_id=1,2 ref=*", ""},
		{github, "repository_id=1,2*", "gh api"},
		{github + "/corp", "repository=a/b sub=repo:a/b:*", "gh api"},
		{gitlab, "project_id=1", ""},
		{gitlab, "job_project_id=1 project_path=a/b", "$CI_PROJECT_ID"},
		{circle, "oidc.circleci.com/project-id=p oidc.circleci.com/vcs-origin=o", ""},
		{circle, "oidc.circleci.com/project-id=p", "forks"},
		{kite, "organization_id=o pipeline_slug=p", ""},
		{kite, "organization_id=o", "--claim"},
		{kite, "organization_slug=o pipeline_slug=p", "--claim"},
		{"https://accounts.google.com", "sub=1", ""},
		{"accounts.google.com", "email=a@example.com", "uniqueId"},
		{kubernetes, "sub=system:serviceaccount:prod:*", ""},
		{kubernetes, "kubernetes.io/namespace=prod", ""},
		{kubernetes, "sub=system:serviceaccount:prod*:app", "namespace"},
		{issuerURL, "sub=job-*", ""},
		{issuerURL, "iss=x aud=registry sub=job,*:*", "tells workloads apart"},
	} {
		wanted := claims{}
		for claim := range strings.FieldsSeq(c[1]) {
			name, values, _ := strings.Cut(claim, "=")
			wanted[name] = strings.Split(values, ",")
		}
		wantError(t, startIssuers(t, Entry{Issuer: c[0], JWKS: file}).CheckTrust("ci", wanted), c[2])
	}
}

func TestPersonWhoIsNotAdmittedIsIdentified(t *testing.T) {
	people := &People{Allow: claims{"groups": {"staff"}}, FormerIssuers: []string{"https://old.test"}}
	s := startIssuers(t, Entry{Name: "corp", JWKS: writeTemp(t, a.jwks()), People: people})
	ann := object{"email": "ann@example.com", "email_verified": true}
	var person *auth.NotAdmittedError
	if _, err := s.Verify(t.Context(), a.token(ann)); err == nil || errors.As(err, &person) {
		t.Errorf("the userinfo may have the missing groups, but got %#v", err)
	}
	ann["groups"] = []string{"alumni"}
	if _, err := s.Verify(t.Context(), b.token(ann)); errors.As(err, &person) {
		t.Errorf("a forged token has identified %v", person.IDs)
	}
	_, err := s.Verify(t.Context(), a.token(ann))
	if !errors.As(err, &person) || fmt.Sprint(person.Issuer, person.IDs) != "corp[https://old.test#7 https://id.test#7]" {
		t.Errorf("got %v, %#v", err, person)
	}
}
