package doctor

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api/ldap"
)

// checkLDAP tests each server on a new connection, regardless of the node's circuit breakers.
func (t target) checkLDAP(ctx context.Context) findings {
	c := t.config.ForLDAP(nil)
	c.Timeout = min(c.Timeout, probeTimeout-time.Second)
	d, err := ldap.Open(c)
	if err != nil {
		return problem("ldap", "%v", err)
	}
	defer d.Close()
	switch err := d.Try(ctx); {
	case err == nil:
		return ok("ldap", "every server accepts the bind, and searches return entries")
	case d.Failing() < len(c.URLs):
		return warning("ldap", "%v", err)
	default:
		return problem("ldap", "users cannot log in with their LDAP password: %v", err)
	}
}
