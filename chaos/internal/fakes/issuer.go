package fakes

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// jobClaims holds, by issuer profile, the claims of a job on the main branch of one project.
var jobClaims = map[string]string{
	"github": `{"sub": "repo:acme@65/shop@74:ref:refs/heads/main", "repository": "acme/shop", "repository_id": "74", "repository_owner": "acme",
		"repository_owner_id": "65", "ref": "refs/heads/main", "ref_type": "branch", "event_name": "push", "run_id": "1",
		"job_workflow_ref": "acme/shop/.github/workflows/build.yml@refs/heads/main"}`,
	"gitlab": `{"sub": "project_path:acme/shop:ref_type:branch:ref:main", "namespace_id": "72", "project_id": "20", "job_project_id": "20",
		"project_path": "acme/shop", "ref": "main", "ref_type": "branch", "ref_protected": "true", "pipeline_source": "push", "runner_id": 1}`,
	"kubernetes": `{"sub": "system:serviceaccount:shop:builder",
		"kubernetes.io": {"namespace": "shop", "pod": {"name": "build-1", "uid": "1"}, "serviceaccount": {"name": "builder", "uid": "2"}}}`,
	"circleci": `{"sub": "org/1/project/5f0c1b6e-8d0a-4c57-9a3e-2b7d41e6c9f8/user/3", "oidc.circleci.com/project-id": "5f0c1b6e-8d0a-4c57-9a3e-2b7d41e6c9f8",
		"oidc.circleci.com/vcs-origin": "github.com/acme/shop", "oidc.circleci.com/vcs-ref": "refs/heads/main", "oidc.circleci.com/context-ids": []}`,
	"buildkite": `{"sub": "organization:acme:pipeline:shop:ref:refs/heads/main:commit:1:step:", "organization_slug": "acme", "pipeline_slug": "shop",
		"organization_id": "0184990a-477b-4fa8-9968-496074483cec", "pipeline_id": "0184990a-4782-42b5-afc1-16715b10b8ff",
		"build_branch": "main", "build_number": 1, "step_key": null}`,
}

// Issuers is a server with an OIDC issuer at each path /NAME. Discovery hangs for the name "hangs", reports a wrong issuer
// for "lies", and aborts the connection for "dies".
type Issuers struct {
	*httptest.Server
	*http.ServeMux
	T       testing.TB
	key     *rsa.PrivateKey
	Fetches atomic.Int64  // number of requests for the key set
	Hanging chan struct{} // receives a value when a request hangs
}

// NewIssuers starts an Issuers server with a new signing key.
func NewIssuers(t testing.TB) *Issuers {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	harness.Must(t, err)
	s := &Issuers{ServeMux: http.NewServeMux(), T: t, key: key, Hanging: make(chan struct{}, 1)}
	s.HandleFunc("/{name}/.well-known/openid-configuration", s.discovery)
	s.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		s.Fetches.Add(1)
		json.NewEncoder(w).Encode(s.KeySet())
	})
	s.Server = httptest.NewServer(s.ServeMux)
	t.Cleanup(s.Close)
	return s
}

// KeySet returns the public signing key.
func (s *Issuers) KeySet() jose.JSONWebKeySet {
	return jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: s.key.Public(), KeyID: "1", Use: "sig", Algorithm: "RS256"}}}
}

func (s *Issuers) discovery(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	switch name {
	case "hangs":
		select {
		case s.Hanging <- struct{}{}:
		default:
		}
		harness.Sleep(r.Context(), time.Minute)
		return
	case "dies":
		panic(http.ErrAbortHandler)
	case "lies":
		name = "github"
	}
	json.NewEncoder(w).Encode(map[string]string{"issuer": s.URL + "/" + name, "jwks_uri": s.URL + "/keys",
		"authorization_endpoint": s.URL + "/authorize", "token_endpoint": s.URL + "/token", "device_authorization_endpoint": s.URL + "/device"})
}

// Audience is the audience that the documentation uses.
const Audience = "registry.example.com"

// Token returns a new ID token with the issuer's usual claims. The changes are pairs of a claim and its new value.
func (s *Issuers) Token(issuer string, changes ...any) string {
	s.T.Helper()
	now := time.Now().Unix()
	claims := map[string]any{"iss": s.URL + "/" + issuer, "sub": "job", "aud": Audience, "jti": rand.Text(), "iat": now - 300, "nbf": now - 300, "exp": now + 600}
	if text, ok := jobClaims[issuer]; ok {
		harness.Must(s.T, json.Unmarshal([]byte(text), &claims))
	}
	for i := 0; i < len(changes); i += 2 {
		claims[changes[i].(string)] = changes[i+1]
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: jose.JSONWebKey{Key: s.key, KeyID: "1"}}, new(jose.SignerOptions).WithType("JWT"))
	harness.Must(s.T, err)
	token, err := jwt.Signed(signer).Claims(claims).Serialize()
	harness.Must(s.T, err)
	return token
}

// ForgedToken returns a token with valid claims and the signature of another token.
func (s *Issuers) ForgedToken(issuer string) string {
	claims, signed := s.Token(issuer), s.Token(issuer)
	return claims[:strings.LastIndexByte(claims, '.')] + signed[strings.LastIndexByte(signed, '.'):]
}
