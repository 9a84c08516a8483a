package auth

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// Leeway is how far the clocks of nodes and clients may differ before tokens are refused.
	Leeway = time.Minute
	// UploadGrace is for how long after its expiry a token still finishes the uploads that were begun before: clients cannot
	// send a layer twice.
	UploadGrace = 12 * time.Hour

	// maxToken bounds a token, in bytes: it must fit into a header of 64 KiB. One above maxRememberedToken is verified each time.
	maxToken           = 48 << 10
	maxRememberedToken = 2048
	// service is the audience of all tokens; the issuer tells clusters apart.
	service = "pontoon"
)

// Key signs and verifies tokens.
type Key = struct {
	// ID stands in tokens, and tells nothing of Key.
	ID  string
	Key []byte // 32 bytes
}

// claims are what a token says (AUTH-6).
type claims struct {
	jwt.Claims
	Method string `json:"method"`
	// Secret and Issued name a row. Line is the fingerprint of an htpasswd line, which has no row if there was no
	// quorum: nothing could revoke such a token, so it counts only until there is one.
	Secret string `json:"secret,omitempty"`
	Issued uint64 `json:"issued,omitempty,string"`
	Line   string `json:"line,omitempty"`
	Scope  string `json:"scope,omitempty"`
	Source string `json:"source,omitempty"`
	Trust  string `json:"trust,omitempty"`
	Image  string `json:"image,omitempty"`
}

// verified is a token whose signature is right.
type verified struct {
	claims
	key    string
	scopes []policy.Access
}

// tokens signs and verifies. Safe for concurrent use.
type tokens struct {
	keys func() []Key
	seen *memory[*verified]

	mu     sync.Mutex // guards signed
	signed map[string]time.Time
}

// SignedUntil answers, by the id of each key that this process has signed with, when the last of those tokens expires. Leeway
// and UploadGrace come on top.
func (a *Authenticator) SignedUntil() map[string]time.Time {
	a.tokens.mu.Lock()
	defer a.tokens.mu.Unlock()
	return maps.Clone(a.tokens.signed)
}

func (t *tokens) sign(c claims) (string, error) {
	keys := t.keys()
	if len(keys) == 0 {
		return "", errors.New("sign token: there is no key")
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: keys[0].Key},
		(&jose.SignerOptions{}).WithType("JWT").WithHeader("kid", keys[0].ID))
	if err != nil {
		return "", fmt.Errorf("sign token: %w", err)
	}
	token, err := jwt.Signed(signer).Claims(c).Serialize()
	if err != nil {
		return "", fmt.Errorf("sign token: %w", err)
	}
	if len(token) > maxToken {
		return "", badRequest("scope: the token would have %d bytes, at most %d are accepted: ask for fewer repositories", len(token), maxToken)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if until := c.Expiry.Time(); until.After(t.signed[keys[0].ID]) {
		t.signed[keys[0].ID] = until
	}
	return token, nil
}

// key answers the key of an id, if this node has it now.
func (t *tokens) key(id string) ([]byte, error) {
	keys := t.keys()
	i := slices.IndexFunc(keys, func(k Key) bool { return k.ID == id })
	if i < 0 {
		return nil, unauthenticated("the token is signed with an unknown key: it is from another cluster, or from a former cluster secret")
	}
	return keys[i].Key, nil
}

// ours says whether a token names a key of this node. It proves nothing.
func (t *tokens) ours(token string) bool {
	var header struct{ Kid string }
	first, _, _ := strings.Cut(token, ".")
	raw, err := base64.RawURLEncoding.DecodeString(first)
	return err == nil && json.Unmarshal(raw, &header) == nil && slices.ContainsFunc(t.keys(), func(k Key) bool { return k.ID == header.Kid })
}

// verify proves a token's signature, once in a while. Its refusals repeat nothing of the token.
func (t *tokens) verify(token string) (*verified, error) {
	if len(token) > maxToken {
		return nil, unauthenticated("the token is longer than %d bytes", maxToken)
	}
	sum := credential(sha256.Sum256([]byte(token)))
	if v, ok := t.seen.get(sum); ok {
		_, err := t.key(v.key)
		return v, err
	}
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.HS256})
	if err != nil {
		return nil, unauthenticated("expected a token of %s, signed with HS256; secrets and personal tokens are sent as passwords", TokenPath)
	}
	v := &verified{key: parsed.Headers[0].KeyID}
	key, err := t.key(v.key)
	if err != nil {
		return nil, err
	}
	if err = parsed.Claims(key, &v.claims); errors.Is(err, jose.ErrCryptoFailure) {
		return nil, unauthenticated("the token's signature is wrong")
	}
	if err == nil {
		v.scopes, err = parseScopes([]string{v.Scope})
	}
	if err != nil || v.Subject == "" || v.Expiry == nil || v.NotBefore == nil || !v.Audience.Contains(service) {
		return nil, unauthenticated("the token's claims are missing, repeated or malformed")
	}
	if len(token) <= maxRememberedToken {
		t.seen.add(sum, v)
	}
	return v, nil
}

// bearerToken answers the token of the one Authorization header, if its scheme is Bearer.
func bearerToken(h http.Header) (token string, ok bool) {
	values := h["Authorization"]
	if len(values) != 1 {
		return "", false
	}
	scheme, token, _ := strings.Cut(values[0], " ")
	return strings.Trim(token, " "), strings.EqualFold(scheme, "Bearer")
}

func (a *Authenticator) byToken(token string) (*login, error) {
	v, err := a.tokens.verify(token)
	if err == nil && v.Method == policy.MethodScan {
		err = unauthenticated("the token is an incomplete scanner token: send all of it")
	}
	if err != nil {
		return claimed(methodToken), err
	}
	l := &login{line: v.Line, cluster: v.Issuer, Identity: policy.Identity{
		Subject: v.Subject, Method: v.Method, Secret: v.Secret, Issued: v.Issued, Scopes: v.scopes, Source: v.Source, Trust: v.Trust,
	}}
	now := time.Now()
	if early := v.NotBefore.Time().Sub(now); early > Leeway {
		return nil, unauthenticated("the token is not valid for another %v: the clocks of the nodes differ", early.Round(time.Second))
	}
	if now.Sub(v.Expiry.Time()) > Leeway {
		l.expired = v.Expiry.Time()
	}
	return l, nil
}

// confirmToken refuses a token of another cluster, one that has expired, and what it was not asked for.
func (l *login) confirmToken(v *meta.View, r *http.Request, asked []policy.Access) error {
	if l.Scopes == nil {
		return nil
	}
	if system, err := v.System(); err != nil || system.GetClusterId() != l.cluster && l.Method != methodForeign {
		return unauthenticated("the token is from another cluster")
	}
	if l.line != "" && l.Secret == "" && !v.Stale() && recordsLines(v) {
		return unauthenticated("the token was issued without a quorum, and expired when the quorum returned")
	}
	if !l.expired.IsZero() && !l.finishes(v, r) {
		return unauthenticated("the token expired on %s", l.expired.UTC().Format(time.RFC3339))
	}
	for _, access := range asked {
		if l.InScope(access) {
			continue
		}
		why := "was not asked for with"
		if l.Method == methodForeign {
			why = "of the token server does not grant"
		}
		return meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_POLICY,
			"authentication required: the token %s the scope %s", why, formatScopes([]policy.Access{access}))
	}
	return nil
}

// finishes says whether a request goes on with an upload that the caller began before their token expired.
func (l *login) finishes(v *meta.View, r *http.Request) bool {
	id := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	upload, err := v.Upload(id)
	return err == nil && r.URL.Path == "/v2/"+upload.GetRepository()+"/blobs/uploads/"+id &&
		upload.GetOpened().GetActor() == l.Name && time.Since(l.expired) < UploadGrace &&
		upload.GetOpened().GetWallTime() <= l.expired.Add(2*Leeway).UnixNano() // the token's leeway, and the leader's clock
}
