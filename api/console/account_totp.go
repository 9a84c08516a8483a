package console

import (
	"encoding/base64"
	"errors"
	"html/template"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
)

// enrollPath needs no session, because a user who must enroll cannot log in yet.
const enrollPath = loginPath + "/enroll"

func totpSection(user *auth.LocalUser) section {
	s := section{Title: tr("account.totp"), Help: tr("account.totp.help")}
	if !user.TOTP {
		s.Actions = []action{{Key: "account.totp.setup", ID: "setup-totp", Href: accountPath + "/totp", Primary: true}}
		s.Body = []element{facts{{"act.state", totpBadge(false)}}}
		return s
	}
	s.Actions = []action{
		{Key: "account.recovery.renew", ID: "new-codes", Href: accountPath + "/totp/recovery"},
		{Key: "account.totp.replace", ID: "replace-totp", Href: accountPath + "/totp"},
		{Key: "frame.button.remove", ID: "remove-totp", Href: accountPath + "/totp/remove", Hidden: user.TOTPRequired},
	}
	s.Body = []element{
		facts{{"act.state", totpBadge(true)}, {"account.recovery.left", number(user.RecoveryCodes)}},
		when(user.RecoveryCodes <= fewRecoveryCodes, note(warn, tr("account.recovery.few"))),
		when(user.TOTPRequired, hint(tr("account.totp.required"))),
	}
	return s
}

func totpBadge(enrolled bool) element {
	if enrolled {
		return badge(good, tr("account.totp.on"))
	}
	return badge(neutral, tr("account.totp.off"))
}

func (c *Console) totpSetup(v *visit) *page {
	return &page{Title: v.text("account.totp.setup"), Body: []element{
		paragraph(tr("account.totp.setup.help")),
		when(v.user.local.TOTP, paragraph(tr("account.totp.replace.help"))),
		&inputForm{ID: "begin-totp", Key: "account.continue", Cancel: accountPath, Fields: v.proofFields(), Do: func() error {
			enrollment, err := c.cfg.Logins.BeginTOTP(v.r, v.proof())
			if err != nil {
				return v.credentialError(err)
			}
			return showEnrollment(v, enrollment, accountPath, nil)
		}},
	}}
}

// showEnrollment renders the QR code and asks for the first code. next is the page to open at the end.
func showEnrollment(v *visit, enrollment auth.Enrollment, next string, codeErr error) error {
	png, err := enrollment.QRCode()
	if err != nil {
		return err
	}
	// The image is inline, because a URL for it would put the key in logs.
	v.w.Header().Set("Content-Security-Policy", strings.Replace(contentPolicy, "img-src 'self'", "img-src 'self' data:", 1))
	var groups []string
	for letters := range slices.Chunk([]byte(enrollment.Secret), 4) {
		groups = append(groups, string(letters))
	}
	key := struct {
		Image template.URL
		Text  string
	}{template.URL("data:image/png;base64," + base64.StdEncoding.EncodeToString(png)), strings.Join(groups, " ")}
	f := &inputForm{ID: "confirm-totp", Key: "account.totp.confirm", Action: enrollPath, Cancel: accountPath, Fields: formFields{
		{Name: "ticket", Kind: hiddenField, Value: enrollment.Ticket},
		{Name: "next", Kind: hiddenField, Value: next},
		{Name: "code", Key: "account.totp.code", Kind: codeField, Required: true},
	}}
	f.Problem = v.problem(codeErr)
	p := &page{Title: v.text("account.totp.setup"), Body: []element{
		when(v.userName() != enrollment.User, note(info, tr("account.totp.required"))), partOf("totp", key), f,
	}}
	return p.render(v, place{}, f.Problem)
}

func (c *Console) confirmEnrollment(v *visit) error {
	ticket, next := v.form("ticket"), localPath(v.form("next"))
	codes, codeErr := c.cfg.Logins.ConfirmTOTP(v.w, v.r, ticket, v.form("code"))
	if codeErr == nil {
		_ = c.identify(v) // the enrollment has outdated the identity; the codes must be shown even after an error
		return showRecoveryCodes(v, codes, next)
	}
	enrollment, err := c.cfg.Logins.Enrollment(v.r, ticket)
	if errors.Is(err, auth.ErrLoginExpired) || errors.Is(codeErr, auth.ErrLoginExpired) {
		return v.redirectWith(accountPath, notice{Tone: warn, Key: "account.totp.expired"})
	}
	if err != nil {
		return v.credentialError(err)
	}
	return showEnrollment(v, enrollment, next, v.credentialError(codeErr))
}

func showRecoveryCodes(v *visit, codes []string, next string) error {
	return v.render("account_recovery", struct{ Codes, Next string }{strings.Join(codes, "\n"), next})
}

func (c *Console) recoveryRenewal(v *visit) *page {
	return &page{Title: v.text("account.recovery.renew"), Help: tr("account.recovery.renew.help"), Body: []element{
		&inputForm{ID: "renew-codes", Key: "account.continue", Cancel: accountPath, Fields: v.proofFields(), Do: func() error {
			codes, err := c.cfg.Logins.RenewRecoveryCodes(v.r, v.proof())
			if err != nil {
				return v.credentialError(err)
			}
			return showRecoveryCodes(v, codes, accountPath)
		}},
	}}
}

func (c *Console) totpRemoval(v *visit) *page {
	f := &inputForm{ID: "confirm-removal", Key: "account.totp.remove", Cancel: accountPath, Fields: v.proofFields(), Do: func() error {
		if err := c.cfg.Logins.RemoveTOTP(v.r, v.proof()); err != nil {
			return v.credentialError(err)
		}
		return v.done(accountPath, "account.totp.removed", v.userName())
	}}
	return confirmation(v.text("account.totp.remove"), f, paragraph(tr("account.totp.remove.help")))
}
