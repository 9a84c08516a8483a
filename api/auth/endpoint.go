package auth

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TokenPath is where clients trade their credentials for a token.
const TokenPath = "/auth/token"

// maxForm bounds the body of a POST, in bytes.
const maxForm = 64 << 10

// grant is the answer of the token endpoint. It has no refresh token: docker would keep that in place of the password, and a
// pull secret of Kubernetes made from docker's file would be anonymous.
type grant struct {
	Token       string `json:"token"`
	AccessToken string `json:"access_token"`
	TokenType   string `json:"token_type"`
	Scope       string `json:"scope"`
	ExpiresIn   int64  `json:"expires_in"`
	IssuedAt    string `json:"issued_at"`
}

// ServeHTTP answers TokenPath (GET with Basic credentials or none, and POST with OAuth's grant "password") and LoginPath.
func (a *Authenticator) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != TokenPath && r.URL.Path != LoginPath || a.users == nil || a.cfg.Ledger == nil {
		http.NotFound(w, r)
		return
	}
	answer, allow := a.grant, "GET, OPTIONS, POST"
	if r.URL.Path == LoginPath {
		answer, allow = a.session, "DELETE, "+allow
	}
	w.Header().Set("Allow", allow)
	if r.Method == http.MethodOptions { // a browser's preflight
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "application/json")
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	g, err := answer(r)
	if err != nil {
		if a.cfg.OnRefusal != nil {
			a.cfg.OnRefusal(r.Context(), err)
		}
		a.writeRefusal(w, r, err)
		return
	}
	_ = json.NewEncoder(w).Encode(g) // the client may have gone
}

func (a *Authenticator) grant(r *http.Request) (any, error) {
	if r.Method != http.MethodGet && r.Method != http.MethodPost {
		return nil, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED, "method: expected GET or POST")
	}
	if r.ParseForm() != nil { // its words may quote a password
		return nil, badRequest("expected a query, or a form of at most %d bytes, in URL encoding", maxForm)
	}
	scopes, err := parseScopes(r.Form["scope"])
	if err != nil {
		return nil, err
	}
	if token := cmp.Or(a.scannerToken(r.Header), scannerPassword(r.PostForm.Get("username"), r.PostForm.Get("password"))); token != "" {
		return a.grantScanner(r, token)
	}
	l, err := a.applicant(r)
	if err == nil {
		err = a.admit(r, l, nil)
	}
	a.report(r, l, err)
	if err == nil && l.Subject == policy.Anonymous && !a.Allows(l.Identity, policy.Access{Verb: policy.Pull}) {
		err = unauthenticated("%v", errNoCredentials) // the token would open nothing, and a browser asks for a password now
	}
	if err == nil && l.line != "" {
		err = a.recordLine(r.Context(), l, recordsLines, writes(scopes))
	}
	if err != nil {
		return nil, err
	}
	now := time.Now()
	c := claims{Method: l.Method, Secret: l.Secret, Issued: l.Issued, Line: l.line, Scope: formatScopes(scopes), Claims: jwt.Claims{
		Subject: l.Subject, Audience: jwt.Audience{service}, NotBefore: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(now.Add(a.cfg.TokenLifetime)),
	}}
	c.Source, c.Trust = l.Source, l.Trust
	if c.Issuer, err = a.clusterID(); err != nil {
		return nil, err
	}
	token, err := a.tokens.sign(c)
	return &grant{token, token, "Bearer", c.Scope, int64(a.cfg.TokenLifetime / time.Second), now.UTC().Format(time.RFC3339)}, err
}

// applicant finds out who asks for a token. A token buys none: it would never expire.
func (a *Authenticator) applicant(r *http.Request) (*login, error) {
	if r.Method == http.MethodGet {
		return a.byBasic(r)
	}
	user, password := r.PostForm.Get("username"), r.PostForm.Get("password")
	switch kind := r.PostForm.Get("grant_type"); {
	case kind == "refresh_token":
		return claimed(methodUnknown), unauthenticated("this registry does not issue refresh tokens: log in again with a user and a password or secret")
	case kind != "password":
		return nil, badRequest("grant_type: expected password, in a form of the type application/x-www-form-urlencoded")
	case user == "" && password == "":
		return a.byBasic(r)
	case len(user) > maxUser || len(password) > maxPassword:
		return claimed(methodUnknown), unauthenticated("%v", errLongBasic)
	}
	return a.byCredentials(r, user, password)
}

func (a *Authenticator) clusterID() (id string, err error) {
	err = a.local(func(v *meta.View) error {
		system, err := v.System()
		if err != nil {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "%v", err)
		}
		id = system.GetClusterId()
		return nil
	})
	return id, err
}

// writeRefusal answers as the registry does, and with "details", which docker shows of a token server.
func (a *Authenticator) writeRefusal(w http.ResponseWriter, r *http.Request, err error) {
	status, code, message := http.StatusInternalServerError, "UNKNOWN", suggest.ForHost(redact.Text(err.Error()), r.Host)
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_INVALID:
		status, code = http.StatusBadRequest, "UNSUPPORTED"
	case metav1.Kind_KIND_UNSUPPORTED:
		status, code = http.StatusMethodNotAllowed, "UNSUPPORTED"
	case metav1.Kind_KIND_UNAUTHENTICATED:
		status, code = http.StatusUnauthorized, "UNAUTHORIZED"
		w.Header().Set("WWW-Authenticate", a.challenge)
	case metav1.Kind_KIND_DENIED, metav1.Kind_KIND_TOO_LARGE:
		status, code = http.StatusForbidden, "DENIED"
	case metav1.Kind_KIND_QUOTA:
		status, code = http.StatusTooManyRequests, "TOOMANYREQUESTS"
		if brake := new(brakedError); errors.As(err, &brake) {
			w.Header().Set("Retry-After", brake.RetryAfter())
		}
	case metav1.Kind_KIND_UNAVAILABLE:
		status, code = http.StatusServiceUnavailable, "UNAVAILABLE"
		w.Header().Set("Retry-After", "1")
	default:
		a.cfg.Log.ErrorContext(r.Context(), "no token could be issued", "error", err)
		message = "internal error; the registry log has the cause"
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]any{ // the client may have gone
		"errors": []map[string]string{{"code": code, "message": message}}, "details": message,
	})
}

func badRequest(format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_UNSPECIFIED, format, args...)
}
