package console

import (
	"net/url"

	"github.com/pontoon-registry/pontoon/api/admin"
)

// visitor is who looks at a page.
type visitor struct {
	// Name and Subject (user:ann) are empty for who has not logged in.
	Name, Subject string
	// CanLogIn says that the registry has a login.
	CanLogIn bool
	// MakesTokens is false for who came by a personal token, or has not logged in.
	MakesTokens bool
	// Site has the scheme and host at which clients reach the registry.
	Site url.URL
	// ended says why the cookie that came no longer counts.
	ended error
}

// stranger says that the visitor could log in and has not.
func (who visitor) stranger() bool { return who.CanLogIn && who.Name == "" }

// identify sets v.who, and puts the visitor into the context of v.r. After an error that is an anonymous one.
func (c *Console) identify(v *visit) error {
	who, err := c.cfg.Logins.Visitor(v.r)
	v.who = visitor{CanLogIn: !who.Open(), MakesTokens: who.MakesTokens(), Site: c.cfg.Logins.Site(v.r), ended: who.Ended}
	if who.LoggedIn() {
		v.who.Name, v.who.Subject = who.Name, who.Subject
	}
	v.r = v.r.WithContext(admin.Visit(v.r, v.w.Header().Get(requestIDHeader), who.Identity))
	return err
}
