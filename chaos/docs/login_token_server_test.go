package docs

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base32"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// dockerAuth signs tokens as docker_auth does: RS256, with a libtrust key ID. It shares no code with the registry.
type dockerAuth struct {
	key            *rsa.PrivateKey
	alg, kid, cert string
	changes        map[string]any // overrides of the claims
}

func newDockerAuth(t *testing.T) *dockerAuth {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	harness.Must(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	harness.Must(t, err)
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	harness.Must(t, err)
	sum := sha256.Sum256(public)
	kid := strings.Join(regexp.MustCompile("....").FindAllString(base32.StdEncoding.EncodeToString(sum[:30]), -1), ":")
	return &dockerAuth{key: key, alg: "RS256", kid: kid, cert: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}))}
}

func (d *dockerAuth) token(scopes ...string) string {
	access, now := []any{}, time.Now().Unix()
	for scope := range strings.FieldsSeq(strings.Join(scopes, " ")) {
		parts := strings.Split(scope, ":")
		access = append(access, map[string]any{"type": parts[0], "name": parts[1], "actions": strings.Split(parts[2], ",")})
	}
	claims := map[string]any{"iss": "example-auth", "sub": "ann", "aud": "container_registry", "exp": now + 900, "nbf": now - 10, "iat": now, "jti": rand.Text(), "access": access}
	maps.Copy(claims, d.changes)
	body, _ := json.Marshal(claims)
	encode := base64.RawURLEncoding.EncodeToString
	text := encode(fmt.Appendf(nil, `{"typ":"JWT","alg":%q,"kid":%q}`, d.alg, d.kid)) + "." + encode(body)
	sum := sha256.Sum256([]byte(text))
	signature, _ := rsa.SignPKCS1v15(nil, d.key, crypto.SHA256, sum[:])
	return text + "." + encode(signature)
}

func TestExternalTokenServerWorksAsDocumented(t *testing.T) {
	t.Parallel()
	old, next := newDockerAuth(t), newDockerAuth(t)
	var signing atomic.Pointer[dockerAuth]
	signing.Store(old)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "anns" || r.FormValue("service") != "container_registry" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		fmt.Fprintf(w, `{"access_token":%q,"token":%[1]q}`, signing.Load().token(r.Form["scope"]...))
	}))
	defer server.Close()

	// crane rejects a realm at a private IP address other than the registry's own.
	page := docpage.ReadGuide(t, "admin/auth/token-servers", "https://auth.example.com", strings.Replace(server.URL, "127.0.0.1", "localhost", 1))
	page.Values = append(page.Values, "/etc/pontoon/token.crt", page.Save("token.crt", old.cert))
	broken := "REGISTRY_AUTH_OIDC=[{name: ci, audience: container_registry, issuer: '" + server.URL + "'}]" // this issuer has no discovery document
	g := harness.NewAuthCluster(t, harness.NewBucket(t), harness.Options{ExtraYAML: page.Block("realm:"), Env: []string{broken}}, "olga")
	page.OnNode(g.Nodes[0], g.BalancerAddr)
	page.Export("PASSWORD=anns", "R="+g.BalancerAddr)
	page.MustRun("ln -s " + harness.RequireProgram(t, "crane") + ` "${PATH%%:*}"`)
	page.MustRun("exec 2>&1; "+page.Block("config check"), "docker cannot use")
	page.MustRun(page.Block("auth login"))
	push := func(image string) error {
		page.Save("layer.tar", string(harness.TarOf(t, "file", []byte(rand.Text()))))
		_, err := page.Run("crane append -f layer.tar -t $R/" + image)
		return err
	}
	everywhere := func(token, method, path string, status int) {
		t.Helper()
		for _, n := range g.Nodes {
			harness.Eventually(t, time.Minute, n.Name+"'s answer", func() error {
				_, err := harness.NewClient(n.URL()).WithAuth("Bearer "+token).Expect(t.Context(), status, method, path, nil, nil)
				return err
			})
		}
	}

	harness.Must(t, push("base/os:v1"))
	page.MustRun("crane copy $R/base/os:v1 $R/apps/web:dev 2>&1", "mounted blob")
	page.MustRun("crane validate --remote $R/apps/web:dev")
	page.ExpectSymptom(push("private/x:1"), "403 Forbidden")
	_, err := page.Run("crane ls $R/private/x")
	page.ExpectSymptom(err, "within auth.token.repositories")
	private := []byte("olga's")
	olga := harness.NewClient(g.Nodes[0].URL()).WithAuth(harness.User("olga").BasicAuth())
	harness.Must(t, olga.PushBlob(t.Context(), "private/x", private))
	const index = "application/vnd.oci.image.index.v1+json"
	_, err = olga.Expect(t.Context(), http.StatusCreated, http.MethodPut, "/v2/private/x/manifests/1", http.Header{"Content-Type": {index}},
		[]byte(`{"schemaVersion":2,"mediaType":"`+index+`","manifests":[]}`))
	harness.Must(t, err)
	if got := page.MustRun("crane catalog $R"); got != "apps/web\nbase/os" {
		t.Errorf("the catalog is %q", got)
	}
	everywhere(old.token("repository:apps/web:pull,push repository:private/x:pull"), http.MethodPost,
		"/v2/apps/web/blobs/uploads/?from=private/x&mount="+harness.DigestOf(private), http.StatusAccepted) // 202 means that the blob was not mounted
	reader := old.token("repository:base/os:pull")
	everywhere(reader, http.MethodPost, "/v2/base/os/blobs/uploads/", http.StatusUnauthorized)

	page.Save("access.yml", page.Block("protect:"))
	page.MustRun(page.Block("access apply"))
	if err := push("base/os:v1"); err == nil || !strings.Contains(err.Error(), "releases") {
		t.Errorf("moving a protected tag: %v", err)
	}
	everywhere(old.token("repository:base/os:*"), http.MethodDelete, "/v2/base/os/manifests/v1", http.StatusForbidden)

	for symptom, spoil := range map[string]func(*dockerAuth){
		"signed by no key":                   func(d *dockerAuth) { d.key = next.key },
		"HS256":                              func(d *dockerAuth) { d.alg = "HS256" },
		"expected that of auth.token.issuer": func(d *dockerAuth) { d.changes = map[string]any{"iss": "other"} },
		"is for another service":             func(d *dockerAuth) { d.changes = map[string]any{"aud": "other"} },
		"is not valid yet":                   func(d *dockerAuth) { d.changes = map[string]any{"nbf": time.Now().Unix() + 600} },
	} {
		spoilt := *old
		spoil(&spoilt)
		signing.Store(&spoilt)
		_, err := page.Run("crane ls $R/base/os")
		page.ExpectSymptom(err, symptom)
	}

	const tags = "/v2/base/os/tags/list"
	page.Save("new.crt", next.cert)
	page.MustRun(page.Block("cat new.crt"))
	everywhere(next.token("repository:base/os:pull"), http.MethodGet, tags, http.StatusOK)
	everywhere(reader, http.MethodGet, tags, http.StatusOK)
	signing.Store(next)
	page.MustRun(page.Block("cp new.crt"))
	everywhere(reader, http.MethodGet, tags, http.StatusUnauthorized)

	page.Save("token.crt", "")
	old.changes = map[string]any{"iss": server.URL}
	_, err = harness.NewClient(g.Nodes[0].URL()).WithAuth(harness.Account{Name: "job", Password: old.token()}.BasicAuth()).Expect(t.Context(), http.StatusServiceUnavailable, http.MethodGet, "/v2/", nil, nil)
	harness.Must(t, err)
	harness.Eventually(t, time.Minute, "the alarm", func() error {
		_, err := page.Run("pontoon status | grep 'keys of ci.*responds with 401.*keys of token server.*no certificate'")
		return err
	})
	if failing, err := g.Nodes[0].Metric("pontoon_issuer_keys_failing"); failing != 2 {
		t.Errorf("the metric is %v (%v)", failing, err)
	}
	harness.Must(t, push("apps/web:dev"))
}
