package auth

import (
	"cmp"
	"crypto/rand"
	"net/http"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// PasswordPath is the endpoint at which local users set their password. POST takes a form with new_password, and either
	// the token of a link, or username, password and code. It responds with the username.
	PasswordPath = "/auth/password"
	// CodeHeader is set to "required" in a response with ErrCodeRequired.
	CodeHeader = "Pontoon-Code"

	// maxLoginLifetime is the default and maximum lifetime of the personal token that a password is exchanged for.
	maxLoginLifetime = 30 * 24 * time.Hour
)

// formProof returns the credentials in a parsed form.
func formProof(r *http.Request) Proof {
	return Proof{r.PostForm.Get("username"), r.PostForm.Get("password"), r.PostForm.Get("code")}
}

func (a *Authenticator) servePassword(r *http.Request) (_ any, err error) {
	if r.Method != http.MethodPost {
		return nil, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED, "method: expected POST")
	}
	if r.ParseForm() != nil || !r.PostForm.Has("new_password") {
		return nil, badRequest("expected a form of at most %d bytes with new_password, in URL encoding", maxForm)
	}
	proof, password := formProof(r), r.PostForm.Get("new_password")
	if r.PostForm.Has("token") {
		proof.User, err = a.RedeemLink(r, trimSecret(r.PostForm.Get("token")), password)
	} else {
		err = a.ChangePassword(r, proof, password)
	}
	return map[string]string{"username": proof.User}, err
}

// exchangePassword issues a personal token for a local user's password and code. Like a session, the token ends when the
// user's credentials change.
func (a *Authenticator) exchangePassword(r *http.Request, lifetime time.Duration, description string) (*Session, error) {
	l, err := a.prove(r, formProof(r), nil)
	if err == nil {
		err = a.authorizeLogin(r, l, nil)
	}
	if err != nil {
		return nil, err
	}
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	secret, sum := policy.NewSecret(l.Subject, random)
	expires := time.Now().Add(min(cmp.Or(lifetime, maxLoginLifetime), maxLoginLifetime))
	issue := &metav1.IssueSecret{
		Subject: l.Subject, Secret: &metav1.Secret{Sha256: sum[:], Description: description, Expires: expires.UnixNano(), Traded: true},
	}
	if err := a.proposeAs(r.Context(), l.Identity, &metav1.Command{Kind: &metav1.Command_IssueSecret{IssueSecret: issue}}); err != nil {
		return nil, err
	}
	return &Session{strings.TrimPrefix(l.Subject, policy.KindUser), secret, l.Subject, expires.UTC().Truncate(time.Second)}, nil
}
