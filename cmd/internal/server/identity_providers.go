package server

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/ldap"
	"github.com/pontoon-registry/pontoon/api/oidc"
	"github.com/pontoon-registry/pontoon/api/tokenserver"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// elsewhere are those whom the node believes who somebody is. Its checks are advisory: others still log in.
type elsewhere struct {
	auth.Elsewhere
	checks  []api.Check
	issuers *oidc.Issuers // may have no entry
	tokens  *tokenserver.Server
	ldap    *ldap.Directory
}

// openElsewhere reads files and asks nobody, so a server that is down does not stop a start.
func openElsewhere(c *config.Config, metrics *api.Metrics, log *slog.Logger) (e *elsewhere, err error) {
	e = &elsewhere{}
	if e.issuers, err = oidc.Load(c.Auth.OIDC, log); err != nil {
		return nil, err
	}
	if c.Auth.Has("oidc") {
		e.Issuers, e.CodeFlow = e.issuers, e.issuers
	}
	if c.Auth.Has("ldap") {
		if e.ldap, err = ldap.Open(c.ForLDAP(log)); err != nil {
			return nil, err
		}
		e.Directory, e.Recheck = e.ldap, c.Auth.LDAP.Recheck
		e.MaxFailures, e.FailureWindow = int(c.Auth.LDAP.MaxFailures), c.Auth.LDAP.FailureWindow
	}
	if c.Auth.Has("token") {
		if e.tokens, err = tokenserver.Load(c.ForTokenServer(), log); err != nil {
			return nil, err
		}
		e.TokenServer = e.tokens
	}
	if e.Issuers != nil || e.TokenServer != nil {
		e.checks = append(e.checks, api.Check{Name: "issuers", Advisory: true, Run: e.checkKeys})
	}
	return e, metrics.WatchIssuers(e.keyProblems)
}

// watchLDAP has the leader look up the directory's accounts again, and shows how that and the servers fare.
func (e *elsewhere) watchLDAP(node *cluster.Node, a *auth.Authenticator, metrics *api.Metrics) error {
	if e.ldap == nil {
		return nil
	}
	addLeaderJob(node, "ldap-recheck", a.Recheck)
	e.checks = append(e.checks,
		api.Check{Name: "ldap", Advisory: true, Run: e.ldap.Check}, api.Check{Name: "ldap-recheck", Advisory: true, Run: a.Rechecked})
	return metrics.WatchLDAP(e.ldap.Failing, a.Rechecked)
}

// keyProblems has nil for an issuer without one.
func (e *elsewhere) keyProblems() map[string]error {
	problems := e.issuers.Problems()
	if e.tokens != nil {
		problems["token server"] = e.tokens.Problem() // no entry's name has a space
	}
	return problems
}

func (e *elsewhere) checkKeys(context.Context) error {
	var said []string
	problems := e.keyProblems()
	for _, name := range slices.Sorted(maps.Keys(problems)) {
		if err := problems[name]; err != nil {
			said = append(said, "keys of "+name+": "+err.Error())
		}
	}
	if said == nil {
		return nil
	}
	return errors.New(strings.Join(said, "; "))
}
