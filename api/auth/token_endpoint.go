package auth

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TokenPath is the endpoint at which clients exchange credentials for a registry token.
const TokenPath = "/auth/token"

// HarborTokenPath is an alias of TokenPath. After a migration from Harbor, scripts and clients that have cached Harbor's challenge use it.
const HarborTokenPath = "/service/token"

// Paths returns the paths that an Authenticator serves.
func Paths() []string { return []string{TokenPath, HarborTokenPath, LoginPath, PasswordPath, TOTPPath} }

// maxForm limits the body of a POST, in bytes.
const maxForm = 64 << 10

// tokenResponse is the response of the token endpoint. It has no refresh token: docker would store that instead of the
// password, and a Kubernetes pull secret made from docker's configuration would then be anonymous.
type tokenResponse struct {
	Token       string `json:"token"`
	AccessToken string `json:"access_token"`
	TokenType   string `json:"token_type"`
	Scope       string `json:"scope"`
	ExpiresIn   int64  `json:"expires_in"`
	IssuedAt    string `json:"issued_at"`
}

// ServeHTTP serves Paths. TokenPath accepts GET with Basic credentials or none,
// and POST with the OAuth password grant.
func (a *Authenticator) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !slices.Contains(Paths(), r.URL.Path) || a.users == nil || a.cfg.Ledger == nil {
		http.NotFound(w, r)
		return
	}
	handle, allow := a.issueToken, "GET, OPTIONS, POST"
	switch r.URL.Path {
	case LoginPath:
		handle, allow = a.serveLogin, "DELETE, "+allow
	case TOTPPath:
		handle, allow = a.serveTOTP, "OPTIONS, POST"
	case PasswordPath:
		handle, allow = a.servePassword, "OPTIONS, POST"
	}
	w.Header().Set("Allow", allow)
	if r.Method == http.MethodOptions { // CORS preflight
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "application/json")
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	response, err := handle(r)
	if err != nil {
		if a.cfg.OnRefusal != nil {
			a.cfg.OnRefusal(r.Context(), err)
		}
		a.writeError(w, r, err)
		return
	}
	_ = json.NewEncoder(w).Encode(response) // the client may have disconnected
}

func (a *Authenticator) issueToken(r *http.Request) (any, error) {
	if r.Method != http.MethodGet && r.Method != http.MethodPost {
		return nil, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED, "method: expected GET or POST")
	}
	if r.ParseForm() != nil { // the error may quote a password
		return nil, badRequest("expected a query, or a form of at most %d bytes, in URL encoding", maxForm)
	}
	scopes, err := parseScopes(r.Form["scope"])
	if err != nil {
		return nil, err
	}
	if token := cmp.Or(a.scannerToken(r.Header), scannerPassword(r.PostForm.Get("username"), r.PostForm.Get("password"))); token != "" {
		return a.grantScanner(r, token)
	}
	l, err := a.identifyTokenClient(r, scopes)
	if err == nil {
		err = a.authorizeLogin(r, l, nil)
	}
	a.reportLogin(r, l, err)
	if err == nil && l.Subject == policy.Anonymous && !a.Allows(l.Identity, policy.Access{Verb: policy.Pull}) {
		err = unauthenticated("%v", errNoCredentials) // the token would be useless, and a 401 makes browsers prompt for a password
	}
	if err == nil && l.line != "" {
		err = a.recordLine(r.Context(), l, recordsLines, needsWrite(scopes))
	}
	if err != nil {
		return nil, err
	}
	now := time.Now()
	expiry := l.tokenExpiry(now, a.cfg.TokenLifetime)
	c := claims{Method: l.Method, Secret: l.Secret, Issued: l.Issued, Line: l.line, Scope: formatScopes(scopes), Claims: jwt.Claims{
		Subject: l.Subject, Audience: jwt.Audience{service}, NotBefore: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(expiry),
	}}
	c.Source, c.Trust, c.Workload, c.CertificateExpiry = l.Source, l.Trust, l.Workload, jwt.NewNumericDate(l.certificateExpires)
	c.Unrecorded, c.Groups = l.Unrecorded, l.Groups
	if c.Issuer, err = a.clusterID(); err != nil {
		return nil, err
	}
	token, err := a.tokens.sign(c)
	return &tokenResponse{token, token, "Bearer", c.Scope, int64(max(expiry.Sub(now)/time.Second, 1)), now.UTC().Format(time.RFC3339)}, err
}

// identifyTokenClient authenticates a token request. It accepts no registry token, because renewing tokens would defeat
// their expiry.
func (a *Authenticator) identifyTokenClient(r *http.Request, scopes []policy.Access) (*login, error) {
	if r.Method == http.MethodGet {
		return a.byBasicOrCertificate(r, scopes)
	}
	user, password := r.PostForm.Get("username"), r.PostForm.Get("password")
	switch kind := r.PostForm.Get("grant_type"); {
	case kind == "refresh_token":
		return unverifiedLogin(methodUnknown), unauthenticated(
			"this registry does not issue refresh tokens: log in again with a user and a password or secret")
	case kind != "password":
		return nil, badRequest("grant_type: expected password, in a form of the type application/x-www-form-urlencoded")
	case user == "" && password == "":
		return a.byBasicOrCertificate(r, scopes)
	case len(user) > maxUser || len(password) > maxPassword:
		return unverifiedLogin(methodUnknown), unauthenticated("%v", errLongBasic)
	}
	return a.byCredentials(r, user, password)
}

func (a *Authenticator) clusterID() (id string, err error) {
	err = a.viewLocal(func(v *meta.View) error {
		system, err := v.System()
		if err != nil {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "%v", err)
		}
		id = system.GetClusterId()
		return nil
	})
	return id, err
}

// writeError writes an OCI error body, plus the "details" field that docker displays for token server errors.
func (a *Authenticator) writeError(w http.ResponseWriter, r *http.Request, err error) {
	status, code, message := http.StatusInternalServerError, "UNKNOWN", suggest.ForHost(redact.Text(err.Error()), r.Host)
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_INVALID, metav1.Kind_KIND_PRECONDITION:
		status, code = http.StatusBadRequest, "UNSUPPORTED"
	case metav1.Kind_KIND_UNSUPPORTED:
		status, code = http.StatusMethodNotAllowed, "UNSUPPORTED"
	case metav1.Kind_KIND_UNAUTHENTICATED:
		status, code = http.StatusUnauthorized, "UNAUTHORIZED"
		w.Header().Set("WWW-Authenticate", a.challenge)
		if errors.Is(err, ErrCodeRequired) {
			w.Header().Set(CodeHeader, "required")
		}
		if hasCertificate(r) { // a client can present a renewed certificate only on a new connection
			w.Header().Set("Connection", "close")
		}
	case metav1.Kind_KIND_DENIED, metav1.Kind_KIND_TOO_LARGE:
		status, code = http.StatusForbidden, "DENIED"
	case metav1.Kind_KIND_QUOTA:
		status, code = http.StatusTooManyRequests, "TOOMANYREQUESTS"
		if limited := new(throttledError); errors.As(err, &limited) {
			w.Header().Set("Retry-After", limited.RetryAfter())
		}
	case metav1.Kind_KIND_UNAVAILABLE:
		status, code = http.StatusServiceUnavailable, "UNAVAILABLE"
		w.Header().Set("Retry-After", "1")
	default:
		a.cfg.Log.ErrorContext(r.Context(), "no token could be issued", "error", err)
		message = "internal error; the registry log has the cause"
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]any{ // the client may have disconnected
		"errors": []map[string]string{{"code": code, "message": message}}, "details": message,
	})
}

func badRequest(format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_UNSPECIFIED, format, args...)
}
