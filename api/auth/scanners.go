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
	// ScannerUser is the name under which a scanner's token is a password.
	ScannerUser = "pontoon-scanner"
	// scannerBasic begins the base64 of ScannerUser, whatever follows: other logins need not be decoded twice.
	scannerBasic = "cG9udG9vbi1zY2FubmVy"
	// scannerPrefix stands before a scanner's token. It proves nothing.
	scannerPrefix = "pontoon_scan_"
)

// ScannerToken makes the right to pull one image for so long (AUTH-13). It is a bearer token, and the password of ScannerUser.
// It needs Config.Ledger.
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

// scannerToken answers what a request brings as a scanner's token; empty if it is anybody else's.
func (a *Authenticator) scannerToken(h http.Header) string {
	values := h["Authorization"]
	if len(values) != 1 || a.cfg.Ledger == nil {
		return ""
	}
	token, bearer := bearerToken(h)
	if !bearer && strings.HasPrefix(token, scannerBasic) {
		user, password, _ := basicCredentials(values) // what cannot be read is refused as any other login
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

// proveScanner answers what a scanner's token says, if it holds now. It rests on no row, so it needs no quorum.
func (a *Authenticator) proveScanner(r *http.Request, token string) (*verified, error) {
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
		return nil, unauthenticated("the scanner's token expired on %s: the scan exceeded its timeout in scan.scanners", v.Expiry.Time().UTC().Format(time.RFC3339))
	}
	return v, nil
}

// authorizeScanner lets a scanner read in the repository of its token, at the registry's own routes. Which of the content is
// that of Identity.Image is judged by who reads it.
func (a *Authenticator) authorizeScanner(r *http.Request, token string, asked []policy.Access) (policy.Identity, error) {
	v, err := a.proveScanner(r, token)
	if err != nil {
		return policy.Identity{}, a.Challenge(r, err, asked...)
	}
	id := policy.Identity{Name: v.Subject, Subject: v.Subject, Method: policy.MethodScan, Scopes: v.scopes, Image: v.Image}
	if a.cfg.OnIdentity != nil {
		a.cfg.OnIdentity(r.Context(), id)
	}
	allowed := strings.HasPrefix(r.URL.Path, "/v2/") || r.URL.Path == "/v2"
	for _, access := range asked {
		allowed = allowed && access.Verb == policy.Pull && id.InScope(access)
	}
	if !allowed {
		return policy.Identity{}, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY, "%s may pull the image %s, and nothing else", id.Name, id.Image)
	}
	return id, nil
}

// grantScanner answers a scanner that was sent to the token endpoint with the token that it has, which so gets no longer life.
func (a *Authenticator) grantScanner(r *http.Request, token string) (*grant, error) {
	v, err := a.proveScanner(r, token)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ScannerUser, err)
	}
	if a.cfg.OnIdentity != nil {
		a.cfg.OnIdentity(r.Context(), policy.Identity{Name: v.Subject, Subject: v.Subject, Method: policy.MethodScan})
	}
	left := max(time.Until(v.Expiry.Time()), Leeway)
	return &grant{token, token, "Bearer", v.Scope, int64(left / time.Second), time.Now().UTC().Format(time.RFC3339)}, nil
}
