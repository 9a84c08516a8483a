package oidc

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/pontoon-registry/pontoon/api/keyset"
)

// loginClaims describe a login rather than a person, so they are read only from the ID token.
var loginClaims = []string{"iss", "sub", "aud", "azp", "exp", "iat", "nbf", "nonce", "at_hash", "acr", "amr", "auth_time"}

// expectedClaims returns the sorted claims whose absence from an ID token causes a userinfo request. Many issuers have no
// groups, so the groups claim is expected only if a setting refers to groups.
func (p People) expectedClaims() []string {
	names := append(slices.Collect(maps.Keys(p.Allow)), p.UsernameClaim)
	if p.usesEmail() {
		names = append(names, email, emailVerified)
	}
	if p.GroupsClaim != "groups" || p.GroupPrefix != "" || slices.Contains(p.Scopes, "groups") {
		names = append(names, p.GroupsClaim)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return slices.Contains(loginClaims, name) })
}

// addUserinfo adds missing claims to those of a verified ID token (OIDC-7). It reports whether it has read the userinfo,
// which needs an access token and a userinfo endpoint.
func (f *codeFlow) addUserinfo(ctx context.Context, e *entry, c claims, accessToken string) (read bool, _ error) {
	p := f.People
	expected := p.expectedClaims()
	isMissing := func(name string) bool { return c[name] == nil }
	if accessToken == "" || c.single("sub") == "" || c.hasOverage(p.GroupsClaim) || !slices.ContainsFunc(expected, isMissing) {
		return false, nil
	}
	endpoints := f.endpoints(ctx)
	switch {
	case endpoints.AuthURL == "" && f.JWKS == "": // with jwks, the issuer need not be reachable
		return false, fmt.Errorf("lacks claims, and %w", f.unavailable())
	case endpoints.userinfo == "":
		return false, nil
	case !httpguts.ValidHeaderFieldValue(accessToken) || !belongTogether(c, accessToken, f.Audience):
		return false, errors.New("was not issued together with its access token: log in again")
	}
	info, err := f.userinfo(ctx, e, endpoints.userinfo, accessToken)
	if err != nil {
		return false, fmt.Errorf("lacks claims, and %w", err)
	}
	if info.single("sub") != c.single("sub") { // OpenID Connect Core, section 5.3.2
		return false, errors.New("is of another person than the issuer's userinfo response: their sub differs")
	}
	// email_verified applies only to the address that it was sent with.
	if c[email] == nil {
		delete(c, emailVerified)
	} else if !slices.Equal(c[email], info[email]) {
		delete(info, emailVerified)
	}
	for _, name := range append(expected, p.GroupsClaim, "_claim_names/"+p.GroupsClaim) {
		if c[name] == nil && info[name] != nil {
			c[name] = info[name]
		}
	}
	return true, nil
}

// belongTogether reports whether an access token can have been issued with an ID token. The sub alone does not show that:
// a person's access token for another client has the same sub, and that client's owner may control its claims.
func belongTogether(idToken claims, accessToken, clientID string) bool {
	if want := idToken.single("at_hash"); want != "" { // OpenID Connect Core, section 3.1.3.6
		a, b, c := sha256.Sum256([]byte(accessToken)), sha512.Sum384([]byte(accessToken)), sha512.Sum512([]byte(accessToken))
		return slices.ContainsFunc([][]byte{a[:], b[:], c[:]}, func(sum []byte) bool {
			return base64.RawURLEncoding.EncodeToString(sum[:len(sum)/2]) == strings.TrimRight(want, "=")
		})
	}
	parts := strings.Split(accessToken, ".")
	if len(parts) != 3 {
		return true // an opaque token does not name its client
	}
	// The userinfo endpoint verifies the token.
	payload, _ := base64.RawURLEncoding.DecodeString(strings.TrimRight(parts[1], "="))
	access, _ := flatten(payload) // without readable claims, the token is opaque
	return !slices.ContainsFunc([]string{"client_id", "azp", "cid"}, func(name string) bool {
		return access[name] != nil && access.single(name) != clientID
	})
}

// userinfo returns the claims from the userinfo endpoint (OpenID Connect Core, section 5.3).
func (f *codeFlow) userinfo(ctx context.Context, e *entry, address, accessToken string) (claims, error) {
	var status int
	var body []byte
	err := f.withClient(ctx, func(ctx context.Context, client *http.Client) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
		if err != nil {
			return err
		}
		req.Header = http.Header{"Authorization": {"Bearer " + accessToken}, "Accept": {"application/json, application/jwt"}}
		res, err := client.Do(req)
		if err != nil {
			return err
		}
		defer func() { _ = res.Body.Close() }() // the body is only read
		status = res.StatusCode
		body, err = io.ReadAll(http.MaxBytesReader(nil, res.Body, keyset.MaxBytes))
		return err
	})
	if status == http.StatusBadRequest || status == http.StatusUnauthorized || status == http.StatusForbidden {
		return nil, fmt.Errorf("the userinfo endpoint of %s rejected the access token with status %d: "+
			"check people.scopes, or have the issuer add the claims to the ID token", f.Name, status)
	}
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("the endpoint responds with %d", status) // the body is untrusted
	}
	if err != nil {
		f.log.WarnContext(ctx, "the userinfo request of a login failed", "error", err)
		return nil, f.unavailable()
	}
	info, err := e.parseUserinfo(ctx, bytes.TrimSpace(bytes.TrimPrefix(body, []byte("\ufeff"))))
	if err != nil {
		return nil, fmt.Errorf("the userinfo response %w", err)
	}
	return info, nil
}

// parseUserinfo parses a userinfo response, which is a JSON object or a JWT that the issuer has signed.
func (e *entry) parseUserinfo(ctx context.Context, body []byte) (claims, error) {
	if bytes.HasPrefix(body, []byte("{")) {
		return flatten(body)
	}
	signed, err := keyset.ParseToken(string(body), keyset.Algorithms())
	if err != nil {
		return nil, fmt.Errorf("is not JSON, and %w: turn off the encryption of userinfo for this client", err)
	}
	if err := e.verifySignature(ctx, signed); err != nil {
		return nil, err
	}
	info, err := flatten(signed.UnsafePayloadWithoutVerification())
	wrongIssuer := info["iss"] != nil && info.single("iss") != e.Issuer
	wrongAudience := info["aud"] != nil && !slices.Contains(info["aud"], e.Audience)
	if wrongIssuer || wrongAudience {
		return nil, errors.New("is signed for another issuer or client: its iss or aud differs")
	}
	return info, err
}
