package console

import (
	"errors"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (c *Console) routeLogin() {
	c.open("GET "+loginPath, c.offerLogin)
	c.open("POST "+loginPath, c.logIn)
	c.open("POST "+loginPath+"/code", c.logInWithCode)
	c.open("GET /ui/login/oidc", c.goToIssuer)
	c.open("GET "+auth.CallbackPath+"{provider}", c.backFromIssuer)
	c.open("POST /ui/logout", c.logOut)
}

type loginPage struct {
	auth.Doors
	// Next is the page to open after the login, and User is the name that was entered.
	Next, User string
	// AskForCode is true if the password was correct and the user has a second factor.
	AskForCode bool
	// SessionEnded is true if the visitor's session is no longer valid. EndReason may hold the reason.
	SessionEnded bool
	EndReason    string
	// UnavailableKey is the translation key of the reason why login is unavailable, or empty.
	UnavailableKey string
	Problem        *problem
}

// offerLogin shows the form even to a logged-in visitor, because this node may not know yet that the session has ended.
func (c *Console) offerLogin(v *visit) error {
	page := loginPage{Next: v.query("next"), SessionEnded: v.user.ended != nil}
	if page.SessionEnded && !errors.Is(v.user.ended, auth.ErrSessionEnded) {
		page.EndReason = auth.Reason(v.user.ended)
	}
	return c.showLogin(v, page, nil)
}

func (c *Console) logIn(v *visit) error {
	page := loginPage{Next: v.form("next"), User: v.form("user")}
	password := v.r.PostForm.Get("password") // do not trim a password
	switch err := c.cfg.Logins.LogIn(v.w, v.r, page.User, password); {
	case errors.Is(err, auth.ErrCodeRequired):
		page.AskForCode = true
		return c.showLogin(v, page, nil)
	case errors.Is(err, auth.ErrEnrollmentRequired):
		enrollment, err := c.cfg.Logins.BeginTOTP(v.r, auth.Proof{User: page.User, Password: password})
		if err != nil {
			return c.showLogin(v, page, err)
		}
		return showEnrollment(v, enrollment, page.Next, nil)
	case err != nil:
		return c.showLogin(v, page, err)
	}
	return v.redirect(localPath(page.Next))
}

func (c *Console) logInWithCode(v *visit) error {
	const totpDigits = 6
	page := loginPage{Next: v.form("next"), AskForCode: true}
	code := strings.Join(strings.Fields(v.form("code")), "")
	switch err := c.cfg.Logins.LogInWithCode(v.w, v.r, code); {
	case errors.Is(err, auth.ErrLoginExpired):
		return v.redirectWith(link(loginPath, "next", localPath(page.Next)), notice{Tone: warn, Key: "login.expired"})
	case err != nil:
		return c.showLogin(v, page, err)
	case utf8.RuneCountInString(code) > totpDigits:
		return v.redirectWith(localPath(page.Next), notice{Tone: info, Key: "login.recovered", Link: accountPath, LinkKey: "account.title"})
	}
	return v.redirect(localPath(page.Next))
}

// goToIssuer starts an OIDC login, unless the request comes from another site. An issuer does not prompt a user who is
// logged in there, so another site could otherwise undo a logout, or replace a token's limited session with a full one.
func (c *Console) goToIssuer(v *visit) error {
	next := localPath(v.query("next"))
	if from := v.r.Header.Get("Sec-Fetch-Site"); from == "cross-site" || from == "same-site" {
		return v.redirect(link(loginPath, "next", next))
	}
	to, err := c.cfg.Logins.Depart(v.w, v.r, v.query("provider"), next)
	if err != nil {
		return c.showLogin(v, loginPage{Next: next}, err)
	}
	return v.redirect(to)
}

func (c *Console) backFromIssuer(v *visit) error {
	next, err := c.cfg.Logins.Return(v.w, v.r, v.r.PathValue("provider"))
	if err != nil {
		return c.showLogin(v, loginPage{Next: next}, err)
	}
	return v.redirect(localPath(next))
}

func (c *Console) logOut(v *visit) error {
	switch err := c.cfg.Logins.LogOut(v.w, v.r); {
	case errors.Is(err, auth.ErrNotTold):
		return v.redirectWith(loginPath, notice{Tone: warn, Key: "login.out.here"})
	case err != nil:
		return err
	}
	return v.redirectWith(loginPath, notice{Tone: good, Key: "login.out"})
}

// loginUnavailableKey returns the translation key of the reason why no form may ask for credentials, or "".
func (c *Console) loginUnavailableKey(v *visit) string {
	switch meta.KindOf(c.cfg.Logins.Entrance(v.r)) {
	case metav1.Kind_KIND_PRECONDITION:
		return "login.plain"
	case metav1.Kind_KIND_UNSUPPORTED:
		return "login.upgrade"
	}
	return ""
}

// showLogin renders the login form, with the reason if a login failed.
func (c *Console) showLogin(v *visit, page loginPage, loginErr error) error {
	if !v.user.CanLogIn {
		return v.redirect(home)
	}
	page.Doors, page.Next = c.cfg.Logins.Doors(), localPath(page.Next)
	page.UnavailableKey = c.loginUnavailableKey(v)
	switch {
	case loginErr == nil:
		return v.render("login", page)
	case page.UnavailableKey != "":
		return v.renderAs(http.StatusForbidden, "login", page)
	}
	page.Problem = v.problem(loginErr)
	page.Problem.Title = v.text("login.failed")
	switch meta.KindOf(loginErr) {
	case metav1.Kind_KIND_UNAUTHENTICATED:
		// A 401 requires a challenge, which would make the browser open its own login dialog.
		page.Problem.Status = http.StatusForbidden
		page.Problem.Message, page.Problem.Advice = auth.Reason(loginErr), v.language.html("login.advice.refused")
		if errors.Is(loginErr, auth.ErrWrongLogin) {
			page.Problem.Message, page.Problem.Advice = "", v.language.html("login.advice.wrong")
		}
		if errors.Is(loginErr, auth.ErrWrongCode) {
			page.Problem.Message, page.Problem.Advice = "", v.language.html("account.bad.code")
		}
	case metav1.Kind_KIND_UNAVAILABLE, metav1.Kind_KIND_OUTCOME_UNKNOWN:
		page.Problem.Advice = v.language.html("login.advice.later")
	}
	v.setRetryAfter(loginErr)
	return v.renderAs(page.Problem.Status, "login", page)
}
