package site

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

const issuerURL, issuerAudience = "https://id.test", "registry"

const allowStaff = "people: {allow: {groups: [staff]}}"

// WorkloadIssuer is the name of the OIDC provider for robots.
const WorkloadIssuer = "ci"

// createIssuer creates the key of an OIDC provider, and returns the value of auth.oidc that trusts it.
func (w *World) createIssuer(name string) (setting string, err error) {
	if w.issuerKey, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return "", err
	}
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: w.issuerKey.Public(), Use: "sig", Algorithm: "ES256"}}})
	if err != nil {
		return "", err
	}
	return "[" + w.issuerEntry(name, issuerURL, allowStaff) + "]", os.WriteFile(filepath.Join(w.dir, "jwks.json"), keys, 0o600)
}

func (w *World) issuerEntry(name, url, more string) string {
	keys := filepath.Join(w.dir, "jwks.json")
	return fmt.Sprintf("{name: %s, issuer: %q, audience: %s, jwks: %q, %s}", name, url, issuerAudience, keys, more)
}

// SetWorkloadIssuer sets the URL of WorkloadIssuer for the next start of the main site. It needs Config.Issuer.
func (w *World) SetWorkloadIssuer(url string) {
	w.Main.Set("auth.oidc", "["+w.issuerEntry(w.cfg.Issuer, issuerURL, allowStaff)+","+w.issuerEntry(WorkloadIssuer, url, "")+"]")
}

// IDToken returns a new ID token of Config.Issuer for a person, with the claims of OpenID Connect Core 1.0, section 2.
func (w *World) IDToken(email, id string) (string, error) {
	return w.IDTokenFrom(issuerURL, email, id)
}

// IDTokenFrom is like IDToken, for the provider at a URL.
func (w *World) IDTokenFrom(url, email, id string) (string, error) {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: w.issuerKey}, nil)
	if err != nil {
		return "", err
	}
	standard := jwt.Claims{
		Issuer: url, Audience: jwt.Audience{issuerAudience}, Subject: id, ID: rand.Text(),
		IssuedAt: jwt.NewNumericDate(time.Now()), Expiry: jwt.NewNumericDate(time.Now().Add(5 * time.Minute)),
	}
	person := struct {
		Email    string   `json:"email"`
		Verified bool     `json:"email_verified"`
		Groups   []string `json:"groups"`
	}{email, true, []string{"staff"}}
	return jwt.Signed(signer).Claims(standard).Claims(person).Serialize()
}
