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

	"github.com/pontoon-registry/pontoon/api/internal/uploadid"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// Leeway is the clock skew that is tolerated when token times are checked.
	Leeway = time.Minute
	// UploadGrace is how long an expired token can still finish uploads that started before it expired. Clients cannot
	// resend a layer.
	UploadGrace = 12 * time.Hour

	// maxToken limits a token so that it fits in a 64 KiB header. Tokens longer than maxCachedToken are verified on every
	// request.
	maxToken       = 48 << 10
	maxCachedToken = 2048
	// service is the audience of all tokens. The issuer claim identifies the cluster.
	service = "pontoon"
)

// Key is a key that signs and verifies tokens.
type Key = struct {
	// ID appears in tokens and reveals nothing about Key.
	ID  string
	Key []byte // 32 bytes
}

// claims is the payload of a registry token. It carries an identity and scopes, but no permissions (AUTH-6).
type claims struct {
	jwt.Claims
	Method string `json:"method"`
	// Secret and Issued identify a secret row. Line is the fingerprint of an htpasswd line. A line has no row if the
	// token was issued without a quorum. Such a token cannot be revoked, so it is valid only until the quorum returns.
	Secret string `json:"secret,omitempty"`
	Issued uint64 `json:"issued,omitempty,string"`
	Line   string `json:"line,omitempty"`
	Scope  string `json:"scope,omitempty"`
	Source string `json:"source,omitempty"`
	Trust  string `json:"trust,omitempty"`
	Image  string `json:"image,omitempty"`
	// Unrecorded and Groups are the fields of Identity. Only a standby sets and accepts them.
	Unrecorded bool     `json:"unrecorded,omitempty"`
	Groups     []string `json:"groups,omitempty"`
	// Workload is Identity.Workload. CertificateExpiry is set if the token was issued for a client certificate.
	Workload          string           `json:"workload,omitempty"`
	CertificateExpiry *jwt.NumericDate `json:"cert_exp,omitempty"`
}

// verifiedToken is a token with a valid signature.
type verifiedToken struct {
	claims
	key    string
	scopes []policy.Access
}

// tokens signs and verifies registry tokens. It is safe for concurrent use.
type tokens struct {
	keys  func() []Key
	cache *ttlCache[*verifiedToken]

	mu     sync.Mutex // guards signed
	signed map[string]time.Time
}

// SignedUntil returns, for each key ID that this process has signed with, the latest expiry of those tokens. It does not
// include Leeway or UploadGrace.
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
		return "", badRequest("scope: the token would have %d bytes, at most %d are accepted: ask for fewer repositories",
			len(token), maxToken)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if until := c.Expiry.Time(); until.After(t.signed[keys[0].ID]) {
		t.signed[keys[0].ID] = until
	}
	return token, nil
}

// key returns the current key with the given ID.
func (t *tokens) key(id string) ([]byte, error) {
	keys := t.keys()
	i := slices.IndexFunc(keys, func(k Key) bool { return k.ID == id })
	if i < 0 {
		return nil, unauthenticated("the token is signed with an unknown key: it is from another cluster, or from a former cluster secret")
	}
	return keys[i].Key, nil
}

// hasOwnKeyID reports whether a token names one of this node's keys. It does not verify the token.
func (t *tokens) hasOwnKeyID(token string) bool {
	var header struct{ Kid string }
	first, _, _ := strings.Cut(token, ".")
	raw, err := base64.RawURLEncoding.DecodeString(first)
	return err == nil && json.Unmarshal(raw, &header) == nil &&
		slices.ContainsFunc(t.keys(), func(k Key) bool { return k.ID == header.Kid })
}

// verify verifies a token's signature and caches the result. Its errors quote nothing from the token.
func (t *tokens) verify(token string) (*verifiedToken, error) {
	if len(token) > maxToken {
		return nil, unauthenticated("the token is longer than %d bytes", maxToken)
	}
	sum := credential(sha256.Sum256([]byte(token)))
	if v, ok := t.cache.get(sum); ok {
		_, err := t.key(v.key)
		return v, err
	}
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.HS256})
	if err != nil {
		return nil, unauthenticated("expected a token of %s, signed with HS256; secrets and personal tokens are sent as passwords",
			TokenPath)
	}
	v := &verifiedToken{key: parsed.Headers[0].KeyID}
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
	if len(token) <= maxCachedToken {
		t.cache.add(sum, v)
	}
	return v, nil
}

// bearerToken returns the token if there is exactly one Authorization header and its scheme is Bearer.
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
		return unverifiedLogin(methodToken), err
	}
	l := &login{line: v.Line, cluster: v.Issuer, certificateExpires: v.CertificateExpiry.Time(), Identity: policy.Identity{
		Subject:  v.Subject,
		Method:   v.Method,
		Secret:   v.Secret,
		Issued:   v.Issued,
		Scopes:   v.scopes,
		Source:   v.Source,
		Trust:    v.Trust,
		Workload: v.Workload,
	}}
	if a.cfg.Standby {
		l.Unrecorded, l.Groups = v.Unrecorded, v.Groups
	}
	now := time.Now()
	// The issuing node's clock may be as far ahead as the expiry allows it to be behind.
	if early := v.NotBefore.Time().Sub(now); early > a.cfg.TokenLifetime+Leeway {
		return nil, unauthenticated("the token is not valid for another %v: the clocks of the nodes differ", early.Round(time.Second))
	}
	if now.Sub(v.Expiry.Time()) > Leeway {
		l.expired = v.Expiry.Time()
	}
	return l, nil
}

// checkToken rejects a token that is from another cluster, has expired, or lacks a required scope.
func (l *login) checkToken(v *meta.View, r *http.Request, required []policy.Access, keys func() []Key) error {
	if l.Scopes == nil {
		return nil
	}
	if system, err := v.System(); err != nil || (system.GetClusterId() != l.cluster && l.Method != methodForeign) {
		return unauthenticated("the token is from another cluster")
	}
	if l.line != "" && l.Secret == "" && !v.Stale() && recordsLines(v) {
		return unauthenticated("the token was issued without a quorum, and expired when the quorum returned")
	}
	if err := l.checkCertificate(); err != nil {
		return err
	}
	if !l.expired.IsZero() && !l.continuesUpload(v, r, keys()) {
		return unauthenticated("the token expired on %s", l.expired.UTC().Format(time.RFC3339))
	}
	for _, access := range required {
		if l.InScope(access) {
			continue
		}
		reason := "was not asked for with"
		if l.Method == methodForeign {
			reason = "of the token server does not grant"
		}
		return meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_POLICY,
			"authentication required: the token %s the scope %s", reason, formatScopes([]policy.Access{access}))
	}
	return nil
}

// continuesUpload reports whether the request continues an upload that the caller started before the token expired.
func (l *login) continuesUpload(v *meta.View, r *http.Request, keys []Key) bool {
	id := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	path, isUpload := strings.CutSuffix(r.URL.Path, "/blobs/uploads/"+id)
	repository, isRegistry := strings.CutPrefix(path, "/v2/")
	if !isUpload || !isRegistry || time.Since(l.expired) >= UploadGrace {
		return false
	}
	started, ok := uploadid.Started(v, keys, repository, l.Name, id)
	if upload, err := v.Upload(id); !ok && err == nil {
		started = time.Unix(0, upload.GetOpened().GetWallTime())
		ok = upload.GetRepository() == repository && upload.GetOpened().GetActor() == l.Name
	}
	return ok && !started.After(l.expired.Add(2*Leeway)) // one Leeway for the token, one for the clock that recorded the start
}
