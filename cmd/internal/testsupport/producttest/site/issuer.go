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

// createIssuer creates the key of an OIDC provider, and returns the value of auth.oidc that trusts it.
func (w *World) createIssuer(name string) (setting string, err error) {
	if w.issuerKey, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return "", err
	}
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: w.issuerKey.Public(), Use: "sig", Algorithm: "ES256"}}})
	if err != nil {
		return "", err
	}
	path := filepath.Join(w.dir, "jwks.json")
	setting = fmt.Sprintf("[{name: %s, issuer: %q, audience: %s, jwks: %q, people: {allow: {groups: [staff]}}}]",
		name, issuerURL, issuerAudience, path)
	return setting, os.WriteFile(path, keys, 0o600)
}

// IDToken returns a new ID token of Config.Issuer for a person, with the claims of OpenID Connect Core 1.0, section 2.
func (w *World) IDToken(email, id string) (string, error) {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: w.issuerKey}, nil)
	if err != nil {
		return "", err
	}
	standard := jwt.Claims{
		Issuer: issuerURL, Audience: jwt.Audience{issuerAudience}, Subject: id, ID: rand.Text(),
		IssuedAt: jwt.NewNumericDate(time.Now()), Expiry: jwt.NewNumericDate(time.Now().Add(5 * time.Minute)),
	}
	person := struct {
		Email    string   `json:"email"`
		Verified bool     `json:"email_verified"`
		Groups   []string `json:"groups"`
	}{email, true, []string{"staff"}}
	return jwt.Signed(signer).Claims(standard).Claims(person).Serialize()
}
