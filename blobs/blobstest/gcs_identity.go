package blobstest

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// GCSAccount is the service account of the simulated identity services.
const GCSAccount = "registry@pontoon-test.iam.gserviceaccount.com"

const (
	gcsPool         = "//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/pool/providers/cluster"
	gcsSubjectToken = "token-of-the-kubernetes-service-account" //nolint:gosec // a test value
	gcsScope        = "https://www.googleapis.com/auth/cloud-platform"
	gcsMetadataPath = "/computeMetadata/v1/instance/service-accounts/default/"
	gcsAccountPath  = "/v1/projects/-/serviceAccounts/" + GCSAccount
)

// gcsKey is generated once, because that is slow.
var gcsKey = sync.OnceValues(func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 2048) })

// gcsIdentity simulates Google's token endpoint, Security Token Service, IAM credentials API and metadata server.
type gcsIdentity struct {
	*http.ServeMux
	url, keyFile string
	key          *rsa.PrivateKey

	mu     sync.Mutex // guards the fields below
	keyID  string
	tokens []string
}

func newGCSIdentity(t testing.TB, url string) *gcsIdentity {
	t.Helper()
	key, err := gcsKey()
	if err != nil {
		t.Fatal(err)
	}
	id := &gcsIdentity{ServeMux: http.NewServeMux(), url: url, key: key, keyFile: filepath.Join(t.TempDir(), "key.json")}
	id.HandleFunc("POST /token", id.exchangeJWT)
	id.HandleFunc("POST /v1/token", id.exchangeSubjectToken)
	id.HandleFunc("POST "+gcsAccountPath+":generateAccessToken", id.impersonate)
	id.HandleFunc("POST "+gcsAccountPath+":signBlob", id.signBlob)
	id.HandleFunc("GET "+gcsMetadataPath+"{entry}", id.serveMetadata)
	id.rotateKey(t)
	return id
}

// RotateKey writes a key with a new ID to KeyFile, and revokes the old key and all tokens.
func (g *GCS) RotateKey(t testing.TB) {
	t.Helper()
	g.identity.rotateKey(t)
	g.RevokeTokens()
}

// RevokeTokens makes all issued tokens invalid.
func (g *GCS) RevokeTokens() {
	g.identity.mu.Lock()
	defer g.identity.mu.Unlock()
	g.identity.tokens = nil
}

// FederationFile writes a credential configuration (https://google.aip.dev/auth/4117) and returns its path. If impersonate is
// set, the federated identity acts as GCSAccount.
func (g *GCS) FederationFile(t testing.TB, impersonate bool) string {
	t.Helper()
	dir := t.TempDir()
	config := map[string]any{
		"type": "external_account", "audience": gcsPool, "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
		"token_url": g.Endpoint + "/v1/token", "credential_source": map[string]string{"file": filepath.Join(dir, "token")},
	}
	if impersonate {
		config["service_account_impersonation_url"] = g.Endpoint + gcsAccountPath + ":generateAccessToken"
	}
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte(gcsSubjectToken+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	writeJSONFile(t, filepath.Join(dir, "federation.json"), config)
	return filepath.Join(dir, "federation.json")
}

func (id *gcsIdentity) rotateKey(t testing.TB) {
	t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(id.key)
	if err != nil {
		t.Fatal(err)
	}
	id.mu.Lock()
	defer id.mu.Unlock()
	id.keyID = rand.Text()
	writeJSONFile(t, id.keyFile, map[string]any{
		"type": "service_account", "client_email": GCSAccount, "private_key_id": id.keyID, "token_uri": id.url + "/token",
		"private_key": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})),
	})
}

func writeJSONFile(t testing.TB, path string, content map[string]any) {
	t.Helper()
	text, err := json.MarshalIndent(content, "", "  ")
	if err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (id *gcsIdentity) handles(r *http.Request) bool {
	return r.URL.Path == "/token" || strings.HasPrefix(r.URL.Path, "/v1/") || strings.HasPrefix(r.URL.Path, gcsMetadataPath)
}

func (id *gcsIdentity) newToken() string {
	id.mu.Lock()
	defer id.mu.Unlock()
	id.tokens = append(id.tokens, "ya29."+rand.Text())
	return id.tokens[len(id.tokens)-1]
}

// accepts reports whether r has a token that was issued.
func (id *gcsIdentity) accepts(r *http.Request) bool {
	id.mu.Lock()
	defer id.mu.Unlock()
	token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	return ok && slices.Contains(id.tokens, token)
}

// grant responds with a token if valid is set, and otherwise with an OAuth error.
func (id *gcsIdentity) grant(w http.ResponseWriter, valid bool) {
	if !valid {
		writeGCSJSON(w, http.StatusBadRequest, map[string]string{"error": "invalid_grant", "error_description": "The grant is invalid."})
		return
	}
	writeGCSJSON(w, http.StatusOK, map[string]any{"access_token": id.newToken(), "token_type": "Bearer", "expires_in": 3600})
}

func (id *gcsIdentity) verify(text string, signature []byte) bool {
	sum := sha256.Sum256([]byte(text))
	return rsa.VerifyPKCS1v15(&id.key.PublicKey, crypto.SHA256, sum[:], signature) == nil
}

// exchangeJWT follows https://developers.google.com/identity/protocols/oauth2/service-account#authorizingrequests.
func (id *gcsIdentity) exchangeJWT(w http.ResponseWriter, r *http.Request) {
	parts := append(strings.Split(r.PostFormValue("assertion"), "."), "", "")
	decode := func(part string) []byte {
		raw, _ := base64.RawURLEncoding.DecodeString(part) // an invalid part fails the checks below
		return raw
	}
	var header struct{ Alg, Kid string }
	var claims struct {
		Iss, Scope, Aud string
		Iat, Exp        int64
	}
	id.mu.Lock()
	keyID, now := id.keyID, time.Now().Unix()
	id.mu.Unlock()
	id.grant(w, r.PostFormValue("grant_type") == "urn:ietf:params:oauth:grant-type:jwt-bearer" &&
		json.Unmarshal(decode(parts[0]), &header) == nil && header.Alg == "RS256" && header.Kid == keyID &&
		id.verify(parts[0]+"."+parts[1], decode(parts[2])) && json.Unmarshal(decode(parts[1]), &claims) == nil &&
		claims.Iss == GCSAccount && claims.Scope == gcsScope && claims.Aud == id.url+"/token" &&
		claims.Iat <= now && now < claims.Exp && claims.Exp-claims.Iat <= 3600)
}

// exchangeSubjectToken follows https://cloud.google.com/iam/docs/reference/sts/rest/v1/TopLevel/token.
func (id *gcsIdentity) exchangeSubjectToken(w http.ResponseWriter, r *http.Request) {
	id.grant(w, r.PostFormValue("grant_type") == "urn:ietf:params:oauth:grant-type:token-exchange" &&
		r.PostFormValue("audience") == gcsPool &&
		r.PostFormValue("subject_token") == gcsSubjectToken && r.PostFormValue("scope") == gcsScope)
}

// impersonate and signBlob follow https://cloud.google.com/iam/docs/reference/credentials/rest/v1/projects.serviceAccounts.
func (id *gcsIdentity) impersonate(w http.ResponseWriter, r *http.Request) {
	if !id.accepts(r) {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	writeGCSJSON(w, http.StatusOK, map[string]string{
		"accessToken": id.newToken(),
		"expireTime":  time.Now().Add(time.Hour).UTC().Format(time.RFC3339),
	})
}

func (id *gcsIdentity) signBlob(w http.ResponseWriter, r *http.Request) {
	var in struct{ Payload []byte }
	if !id.accepts(r) || json.NewDecoder(r.Body).Decode(&in) != nil {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	sum := sha256.Sum256(in.Payload)
	signature, _ := rsa.SignPKCS1v15(nil, id.key, crypto.SHA256, sum[:]) // cannot fail for this key and hash
	writeGCSJSON(w, http.StatusOK, map[string][]byte{"signedBlob": signature})
}

// serveMetadata follows https://cloud.google.com/compute/docs/metadata/querying-metadata.
func (id *gcsIdentity) serveMetadata(w http.ResponseWriter, r *http.Request) {
	switch entry := r.PathValue("entry"); {
	case r.Header.Get("Metadata-Flavor") != "Google":
		w.WriteHeader(http.StatusForbidden)
	case entry == "token":
		id.grant(w, true)
	case entry == "email":
		_, _ = io.WriteString(w, GCSAccount) // fails only if the client has disconnected
	default:
		http.NotFound(w, r)
	}
}

// verifyURL checks a V4 signed URL; see https://cloud.google.com/storage/docs/authentication/canonical-requests and
// https://cloud.google.com/storage/docs/authentication/signatures. Google's libraries sign the host without its port.
func (id *gcsIdentity) verifyURL(r *http.Request) *gcsError {
	query := r.URL.Query()
	signature, _ := hex.DecodeString(query.Get("X-Goog-Signature"))
	query.Del("X-Goog-Signature")
	account, scope, _ := strings.Cut(query.Get("X-Goog-Credential"), "/")
	date, _ := time.Parse("20060102T150405Z", query.Get("X-Goog-Date"))
	seconds, _ := strconv.Atoi(query.Get("X-Goog-Expires"))
	host, _, _ := net.SplitHostPort(r.Host)
	canonical := strings.Join([]string{
		r.Method, r.URL.EscapedPath(), query.Encode(), "host:" + host + "\n", query.Get("X-Goog-SignedHeaders"), unsignedPayload,
	}, "\n")
	text := fmt.Sprintf("%s\n%s\n%s\n%x", query.Get("X-Goog-Algorithm"), query.Get("X-Goog-Date"), scope, sha256.Sum256([]byte(canonical)))
	switch {
	case account != GCSAccount || scope != date.Format("20060102")+"/auto/storage/goog4_request" || !id.verify(text, signature):
		return &gcsError{http.StatusForbidden, "SignatureDoesNotMatch", "", "The signature does not match."}
	case seconds > 7*24*3600 || time.Since(date) > time.Duration(seconds)*time.Second:
		return &gcsError{http.StatusBadRequest, "ExpiredToken", "", "The provided token has expired."}
	}
	return nil
}
