package auth

import (
	"net/http"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TOTPPath is the endpoint at which local users manage their second factor without the console. POST takes a form with an
// action, and responds with a TOTPResult.
const TOTPPath = "/auth/totp"

// The actions of TOTPPath. TOTPConfirm takes ticket and code. The others take username, password and, if the user has a second
// factor, code.
const (
	TOTPBegin   = "begin"
	TOTPConfirm = "confirm"
	TOTPRemove  = "remove"
	TOTPRenew   = "renew"
)

// TOTPResult is the response of TOTPPath. TOTPBegin sets the fields of an Enrollment. TOTPConfirm and TOTPRenew set RecoveryCodes.
type TOTPResult struct {
	Ticket        string   `json:"ticket,omitempty"`
	Secret        string   `json:"secret,omitempty"`
	URL           string   `json:"url,omitempty"`
	RecoveryCodes []string `json:"recovery_codes,omitempty"`
}

func (a *Authenticator) serveTOTP(r *http.Request) (any, error) {
	if r.Method != http.MethodPost {
		return nil, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED, "method: expected POST")
	}
	if r.ParseForm() != nil { // the error may quote a password
		return nil, badRequest("expected a form of at most %d bytes, in URL encoding", maxForm)
	}
	form := r.PostForm
	proof := formProof(r)
	switch form.Get("action") {
	case TOTPBegin:
		e, err := a.BeginTOTP(r, proof)
		return TOTPResult{Ticket: e.Ticket, Secret: e.Secret, URL: e.URL}, err
	case TOTPConfirm:
		codes, err := a.ConfirmTOTP(nil, r, form.Get("ticket"), proof.Code)
		return TOTPResult{RecoveryCodes: codes}, err
	case TOTPRemove:
		return TOTPResult{}, a.RemoveTOTP(r, proof)
	case TOTPRenew:
		codes, err := a.RenewRecoveryCodes(r, proof)
		return TOTPResult{RecoveryCodes: codes}, err
	}
	return nil, badRequest("action: expected begin, confirm, remove or renew")
}
