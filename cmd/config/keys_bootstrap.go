package config

import (
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// BootstrapConfig holds the bootstrap section, which is applied once, when a cluster is created.
type BootstrapConfig struct {
	// Admins are the first registry-wide admins: NAME, user:NAME or group:NAME.
	Admins []string
	// KeepInitial is true if the cluster also gets the rule "initial".
	KeepInitial bool
	// PasswordHash, if set, makes the first of Admins a local user.
	PasswordHash string
}

func bootstrapKeys(c *BootstrapConfig) []key {
	return []key{
		{
			path: "bootstrap.admins",
			into: list{&c.Admins, nil},
			doc: "First registry-wide admins, as NAME, user:NAME or group:NAME. A new cluster gets the access rule `admins` for them. " +
				"The setting has no effect on an existing or restored cluster.",
		},
		{
			path:   "bootstrap.passwordhash",
			into:   text{&c.PasswordHash, nil},
			secret: true,
			doc: "Creates the first of bootstrap.admins as a local user with this password hash, from `pontoon setup` or bcrypt. " +
				"The setting has no effect on an existing or restored cluster.",
		},
		{
			path: "bootstrap.keepinitial",
			into: flag{&c.KeepInitial},
			def:  "true",
			doc: "Gives a new cluster the access rule `initial`, which makes every local or htpasswd user a maintainer " +
				"of all repositories. false requires bootstrap.admins.",
		},
	}
}

// policy returns the access rules of a new cluster, or nil if it has only the rule "initial".
func (b BootstrapConfig) policy() *metav1.Policy {
	if len(b.Admins) == 0 {
		return nil
	}
	admins := &metav1.Rule{Name: "admins", Role: "admin", Repositories: []string{policy.Everything}}
	for _, name := range b.Admins {
		if !strings.Contains(name, ":") {
			name = policy.KindUser + name
		}
		admins.Who = append(admins.Who, name)
	}
	p := &metav1.Policy{Rules: []*metav1.Rule{admins}}
	if b.KeepInitial {
		p.Rules = append(p.Rules, policy.Initial().GetRules()...)
	}
	return p
}

// firstAdmin returns the first of Admins with its kind, or "".
func (b BootstrapConfig) firstAdmin() string {
	if len(b.Admins) == 0 {
		return ""
	}
	return b.policy().GetRules()[0].GetWho()[0]
}

// FirstUser returns the local user of a new cluster, or nil if it has none.
func (b BootstrapConfig) FirstUser(sealer auth.Sealer) (*metav1.CreateUser, error) {
	if b.PasswordHash == "" {
		return nil, nil
	}
	password, err := auth.SealHash(sealer, b.firstAdmin(), b.PasswordHash)
	return &metav1.CreateUser{Subject: b.firstAdmin(), Password: password}, err
}

func (b BootstrapConfig) checkPasswordHash(p *parser) {
	switch err := auth.CheckHash(b.PasswordHash); {
	case b.PasswordHash == "":
	case err != nil:
		p.problem("bootstrap.passwordhash", "%v", err)
	case !strings.HasPrefix(b.firstAdmin(), policy.KindUser):
		p.problem("bootstrap.passwordhash", "requires a user as the first entry of bootstrap.admins")
	}
}

func (c *Config) checkBootstrap(p *parser) {
	c.Bootstrap.checkPasswordHash(p)
	first := c.Bootstrap.policy()
	switch {
	case first == nil && !c.Bootstrap.KeepInitial:
		p.problem("bootstrap.keepinitial", "false requires bootstrap.admins, or nobody could use the registry")
	case first == nil:
	case !c.Auth.Login():
		p.problem("bootstrap.admins", "requires authentication: set `auth: local`, or remove bootstrap.admins")
	default:
		for _, subject := range first.GetRules()[0].GetWho() {
			if !strings.HasPrefix(subject, policy.KindUser) && !strings.HasPrefix(subject, policy.KindGroup) {
				p.problem("bootstrap.admins", "got %.80q, expected NAME, user:NAME or group:NAME", subject)
				return
			}
		}
		if errs := policy.Check(first); len(errs) > 0 {
			p.problem("bootstrap.admins", "%v", errs[0].Err)
		}
	}
}
