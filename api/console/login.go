package console

import (
	"errors"
	"net/http"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (c *Console) routeLogin() {
	c.open("GET "+loginPath, c.offerLogin)
	c.open("POST "+loginPath, c.logIn)
	c.open("GET /ui/login/oidc", c.goToIssuer)
	c.open("GET "+auth.CallbackPath+"{provider}", c.backFromIssuer)
	c.open("POST /ui/logout", c.logOut)
}

type loginPage struct {
	auth.Doors
	// Next is the page to go on with, and User what was typed as the name.
	Next, User string
	// Ended says that the visitor's session no longer counts, and Why may have the reason.
	Ended bool
	Why   string
	// Shut is the key of the text that says why there is no form; empty if there is one.
	Shut    string
	Problem *problem
}

// offerLogin shows the form also to who has logged in: this node may not have heard yet that their session has ended.
func (c *Console) offerLogin(v *visit) error {
	page := loginPage{Next: v.query("next"), Ended: v.who.ended != nil}
	if page.Ended && !errors.Is(v.who.ended, auth.ErrSessionEnded) {
		page.Why = auth.Reason(v.who.ended)
	}
	return c.showLogin(v, page, nil)
}

func (c *Console) logIn(v *visit) error {
	page := loginPage{Next: v.form("next"), User: v.form("user")}
	if err := c.cfg.Logins.LogIn(v.w, v.r, page.User, v.r.PostForm.Get("password")); err != nil { // spaces count in a password
		return c.showLogin(v, page, err)
	}
	return v.redirect(localPath(page.Next))
}

// goToIssuer takes a click on the console's own page: an issuer asks nothing of who is logged in there, so another site could
// undo a logout, or put a session with all rights in the place of a token's.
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
		return v.done(loginPath, notice{Tone: warn, Key: "login.out.here"})
	case err != nil:
		return err
	}
	return v.done(loginPath, notice{Tone: good, Key: "login.out"})
}

// showLogin answers with the form, and with why a login failed if one did.
func (c *Console) showLogin(v *visit, page loginPage, failed error) error {
	if !v.who.CanLogIn {
		return v.redirect(home)
	}
	page.Doors, page.Next = c.cfg.Logins.Doors(), localPath(page.Next)
	switch meta.KindOf(c.cfg.Logins.Entrance(v.r)) {
	case metav1.Kind_KIND_PRECONDITION:
		page.Shut = "login.plain"
	case metav1.Kind_KIND_UNSUPPORTED:
		page.Shut = "login.upgrade"
	}
	switch {
	case failed == nil:
		return v.render("login", page)
	case page.Shut != "":
		return v.renderAs(http.StatusForbidden, "login", page)
	}
	page.Problem = v.problem(failed)
	switch page.Problem.Title = v.text("login.failed"); meta.KindOf(failed) {
	case metav1.Kind_KIND_UNAUTHENTICATED:
		// A 401 needs a challenge, for which a browser would open a form of its own.
		page.Problem.Status = http.StatusForbidden
		page.Problem.Said, page.Problem.Advice = auth.Reason(failed), v.language.html("login.advice.refused")
		if errors.Is(failed, auth.ErrWrongLogin) {
			page.Problem.Said, page.Problem.Advice = "", v.language.html("login.advice.wrong")
		}
	case metav1.Kind_KIND_UNAVAILABLE, metav1.Kind_KIND_OUTCOME_UNKNOWN:
		page.Problem.Advice = v.language.html("login.advice.later")
	}
	v.tellWait(failed)
	return v.renderAs(page.Problem.Status, "login", page)
}
