package auth

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// ScannerUser is the user name with which a scanner token is sent as a password.
	ScannerUser = "pontoon-scanner"
	// scannerBasic is the base64 prefix of ScannerUser's Basic credentials. Matching it avoids decoding other logins
	// twice.
	scannerBasic = "cG9udG9vbi1zY2FubmVy"
	// scannerPrefix starts every scanner token. It only selects the authentication method.
	scannerPrefix = "pontoon_scan_"
)

// ScannerToken returns a token that can pull one image for the given lifetime (AUTH-13). It works as a bearer token and
// as the password of ScannerUser. It requires Config.Ledger.
func (a *Authenticator) ScannerToken(scanner, repository string, image meta.Digest, lifetime time.Duration) (string, error) {
	cluster, err := a.clusterID()
	if err != nil {
		return "", err
	}
	now := time.Now()
	token, err := a.tokens.sign(claims{
		Method: policy.MethodScan, Image: image.String(), Scope: formatScopes([]policy.Access{{Repository: repository, Verb: policy.Pull}}),
		Claims: jwt.Claims{
			Issuer: cluster, Subject: policy.KindScanner + scanner, Audience: jwt.Audience{service},
			NotBefore: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(now.Add(lifetime)),
		},
	})
	if err != nil {
		return "", err
	}
	return scannerPrefix + token, nil
}

// scannerToken returns the request's scanner token, or "" if it has none.
func (a *Authenticator) scannerToken(h http.Header) string {
	values := h["Authorization"]
	if len(values) != 1 || a.cfg.Ledger == nil {
		return ""
	}
	token, bearer := bearerToken(h)
	if !bearer && strings.HasPrefix(token, scannerBasic) {
		user, password, _ := basicCredentials(values) // malformed credentials are rejected by the regular login
		return scannerPassword(user, password)
	}
	if bearer && strings.HasPrefix(token, scannerPrefix) {
		return token
	}
	return ""
}

func scannerPassword(user, password string) string {
	if user == ScannerUser && strings.HasPrefix(password, scannerPrefix) {
		return password
	}
	return ""
}

// verifyScanner verifies a scanner token. The token depends on no row, so no quorum is needed.
func (a *Authenticator) verifyScanner(r *http.Request, token string) (*verifiedToken, error) {
	v, err := a.tokens.verify(strings.TrimPrefix(token, scannerPrefix))
	if err == nil && (v.Method != policy.MethodScan || v.Image == "") {
		err = unauthenticated("the token is not a scanner's")
	}
	if err != nil {
		if a.cfg.OnFailure != nil {
			a.cfg.OnFailure(r.Context(), policy.Identity{Method: policy.MethodScan})
		}
		return nil, err
	}
	switch cluster, err := a.clusterID(); {
	case err != nil:
		return nil, err
	case cluster != v.Issuer:
		return nil, unauthenticated("the token is from another cluster")
	case time.Since(v.Expiry.Time()) > Leeway:
		return nil, unauthenticated("the scanner's token expired on %s: the scan exceeded its timeout in scan.scanners",
			v.Expiry.Time().UTC().Format(time.RFC3339))
	}
	return v, nil
}

// authorizeScanner allows a scanner to read its token's repository under /v2/. The handler must restrict reads to
// Identity.Image.
func (a *Authenticator) authorizeScanner(r *http.Request, token string, required []policy.Access) (policy.Identity, error) {
	v, err := a.verifyScanner(r, token)
	if err != nil {
		return policy.Identity{}, a.Challenge(r, err, required...)
	}
	id := policy.Identity{Name: v.Subject, Subject: v.Subject, Method: policy.MethodScan, Scopes: v.scopes, Image: v.Image}
	if a.cfg.OnIdentity != nil {
		a.cfg.OnIdentity(r.Context(), id)
	}
	allowed := strings.HasPrefix(r.URL.Path, "/v2/") || r.URL.Path == "/v2"
	for _, access := range required {
		allowed = allowed && access.Verb == policy.Pull && id.InScope(access)
	}
	if !allowed {
		return policy.Identity{}, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY,
			"%s may pull the image %s, and nothing else", id.Name, id.Image)
	}
	return id, nil
}

// grantScanner responds to a scanner at the token endpoint with its own token, so its lifetime is not extended.
func (a *Authenticator) grantScanner(r *http.Request, token string) (*tokenResponse, error) {
	v, err := a.verifyScanner(r, token)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ScannerUser, err)
	}
	if a.cfg.OnIdentity != nil {
		a.cfg.OnIdentity(r.Context(), policy.Identity{Name: v.Subject, Subject: v.Subject, Method: policy.MethodScan})
	}
	left := max(time.Until(v.Expiry.Time()), Leeway)
	return &tokenResponse{token, token, "Bearer", v.Scope, int64(left / time.Second), time.Now().UTC().Format(time.RFC3339)}, nil
}
