package auth

import (
	"bytes"
	"fmt"
	"image"
	"image/draw"
	"image/png"
	"net/http"
	"strings"
	"time"

	"github.com/pquerna/otp"
	"github.com/pquerna/otp/totp"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	enrollmentPurpose = "TOTP enrollment"
	enrollmentTimeout = 15 * time.Minute
	// The size of a QR code and of the white margin that scanners need, in pixels.
	qrSize, qrMargin = 400, 32
)

// Enrollment is a second factor that the user has yet to confirm. Nothing is stored until then.
type Enrollment struct {
	User string
	// Ticket continues the enrollment on any node. It is as confidential as a session.
	Ticket string
	// Secret is the seed in base32, and URL is its otpauth URL.
	Secret, URL string
}

// QRCode returns the URL as a QR code in PNG format.
func (e Enrollment) QRCode() ([]byte, error) {
	key, err := otp.NewKeyFromURL(e.URL)
	if err != nil {
		return nil, badRequest("draw the QR code: the URL is invalid") // err contains the seed
	}
	code, err := key.Image(qrSize, qrSize)
	if err != nil {
		return nil, fmt.Errorf("draw the QR code: %w", err)
	}
	framed := image.NewGray(code.Bounds().Inset(-qrMargin))
	draw.Draw(framed, framed.Bounds(), image.White, image.Point{}, draw.Src)
	draw.Draw(framed, code.Bounds(), code, image.Point{}, draw.Src)
	var out bytes.Buffer
	err = png.Encode(&out, framed)
	return out.Bytes(), err
}

// BeginTOTP starts to set up a second factor. An existing factor stays valid until ConfirmTOTP replaces it.
func (a *Authenticator) BeginTOTP(r *http.Request, p Proof) (Enrollment, error) {
	l, err := a.prove(r, p, nil)
	if err != nil {
		return Enrollment{}, err
	}
	origin := a.Site(r)
	issuer := fmt.Sprintf("%.100s", strings.ReplaceAll(origin.Hostname(), ":", "-")) // some apps reject colons and spaces
	key, err := totp.Generate(totp.GenerateOpts{Issuer: issuer, AccountName: p.User, Period: totpPeriod})
	if err != nil {
		return Enrollment{}, fmt.Errorf("create a second factor: %w", err)
	}
	t := newLoginTicket(l, enrollmentTimeout)
	t.Secret, t.URL = key.Secret(), key.URL()
	ticket, err := a.sealTicket(enrollmentPurpose, t)
	return Enrollment{strings.TrimPrefix(l.Subject, policy.KindUser), ticket, t.Secret, t.URL}, err
}

// Enrollment returns the enrollment of a ticket again, or ErrLoginExpired.
func (a *Authenticator) Enrollment(r *http.Request, ticket string) (Enrollment, error) {
	_, t, err := a.openTicket(r, enrollmentPurpose, ticket)
	if err != nil {
		return Enrollment{}, err
	}
	return Enrollment{strings.TrimPrefix(t.Subject, policy.KindUser), ticket, t.Secret, t.URL}, nil
}

// ConfirmTOTP stores the second factor of an enrollment if code matches it, and returns the recovery codes. It ends the
// user's logins, except the request's session. If there is no such session and w is not nil, it opens one.
func (a *Authenticator) ConfirmTOTP(w http.ResponseWriter, r *http.Request, ticket, code string) (recovery []string, err error) {
	l, t, err := a.openTicket(r, enrollmentPurpose, ticket)
	if err != nil {
		return nil, err
	}
	factor := &metav1.Totp{LastStep: matchStep(t.Secret, code)}
	if factor.GetLastStep() == 0 {
		return nil, ErrWrongCode // not a guess, because the ticket's holder knows the seed
	}
	if factor.Sealed, err = a.cfg.Sealer.Seal(meta.TOTPPurpose(l.Subject), []byte(t.Secret)); err != nil {
		return nil, fmt.Errorf("encrypt the second factor of %s: %w", l.Subject, err)
	}
	recovery, factor.RecoverySha256 = newRecoveryCodes()
	if err := a.changeCredentials(r, l, &metav1.ChangeCredentials{Change: &metav1.ChangeCredentials_Totp{Totp: factor}}); err != nil {
		return nil, err
	}
	if w == nil {
		return recovery, nil
	}
	if err := a.ensureSession(w, r, l); err != nil { // the user must get the recovery codes anyway
		a.cfg.Log.DebugContext(r.Context(), "no session was opened after an enrollment", "error", err)
	}
	return recovery, nil
}

func (a *Authenticator) ensureSession(w http.ResponseWriter, r *http.Request, l *login) error {
	if visitor, err := a.Visitor(r); err != nil || visitor.Subject == l.Subject {
		return err
	}
	s, err := a.loginSite(r)
	if err != nil {
		return err
	}
	return a.finishLogin(w, r, s, l, nil)
}
