package console

import (
	"net/url"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/auth"
)

// visitor is the user who makes a request.
type visitor struct {
	// Name and Subject (such as user:ann) are empty for an anonymous visitor.
	Name, Subject string
	// CanLogIn is true if the registry has authentication.
	CanLogIn bool
	// CanCreateTokens is false if the visitor is anonymous or logged in with a personal token.
	CanCreateTokens bool
	// Site holds the scheme and host at which clients reach the registry.
	Site url.URL
	// local is nil unless the visitor is a local user.
	local *auth.LocalUser
	// ended is the reason why the request's session cookie is no longer valid.
	ended error
}

// anonymous reports whether the registry has authentication and the visitor has not logged in.
func (u visitor) anonymous() bool { return u.CanLogIn && u.Name == "" }

// identify sets v.user and adds the identity to the context of v.r. After an error, the visitor is anonymous.
func (c *Console) identify(v *visit) error {
	caller, err := c.cfg.Logins.Visitor(v.r)
	v.user = visitor{CanLogIn: !caller.Open(), CanCreateTokens: caller.MakesTokens(), Site: c.cfg.Logins.Site(v.r), ended: caller.Ended}
	if caller.LoggedIn() {
		v.user.Name, v.user.Subject, v.user.local = caller.Name, caller.Subject, caller.Local
	}
	v.r = v.r.WithContext(admin.Visit(v.r, v.w.Header().Get(requestIDHeader), caller.Identity))
	return err
}
