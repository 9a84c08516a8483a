package harborcompare

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// grant is the permission for an action on the repositories of a pattern.
type grant struct{ action, pattern string }

// The actions of a grant. Only Pontoon has pushSomeTags.
const (
	pull         = "pull"
	push         = "push"
	pushSomeTags = "push some tags to"
	deleteImages = "delete"
	administer   = "administer"
)

func (g grant) String() string { return g.action + " " + g.pattern }

type grants map[grant]bool

// cover reports whether the action of g is granted on its whole project, which is the smallest scope that Harbor has.
func (s grants) cover(g grant) bool {
	if g.action == pushSomeTags {
		g.action = push
	}
	project, _, inProject := strings.Cut(g.pattern, "/")
	return s[grant{g.action, policy.Everything}] || (inProject && s[grant{g.action, policy.ProjectPattern(project)}])
}

func grantsOf(a *adminv1.AccountPermissions) grants {
	out := grants{}
	for action, patterns := range map[string][]string{
		pull: a.GetPull(), push: a.GetPush(), pushSomeTags: a.GetPushSomeTags(), deleteImages: a.GetDelete(), administer: a.GetAdminister(),
	} {
		for _, pattern := range patterns {
			out[grant{action, pattern}] = true
		}
	}
	return out
}

// credentialName identifies a credential as a client presents it.
type credentialName struct{ kind, login string }

// accessComparison compares accounts. A permission that all accounts share is reported once, for anonymous or everybody.
type accessComparison struct {
	*comparison
	// public is what anybody may do in Harbor. The other fields describe Pontoon.
	public              grants
	anonymous, loggedIn grants
	accounts            map[string]*adminv1.AccountPermissions
	imported            map[credentialName]*adminv1.ImportedCredential
	localUsers          map[string]*adminv1.LocalUser
}

func (c *comparison) compareAccess(ctx context.Context) error {
	target, err := c.Pontoon.Accounts(ctx)
	if err != nil {
		return err
	}
	source, err := c.readHarborAccounts(ctx)
	if err != nil {
		return fmt.Errorf("read Harbor's accounts: %w", err)
	}
	source, err = c.identify(ctx, source)
	if err != nil {
		return err
	}
	a := c.newAccessComparison(target)
	inHarbor := map[string]bool{}
	for _, h := range append(source, &account{subject: policy.Anonymous, grants: a.public}) {
		if credential := a.imported[h.credential()]; credential != nil {
			h.subject = credential.GetSubject() // the account that the old secret really logs in to
		}
		inHarbor[h.subject] = true
		if !c.excludesAccount(h) {
			c.report.Accounts++
			a.compareAccount(h)
		}
	}
	for subject := range a.accounts {
		absent := &account{subject: subject}
		if !inHarbor[subject] && !c.excludesAccount(absent) {
			a.compareExtraAccount(absent)
		}
	}
	c.compareProvider(target.Permissions.GetSources())
	c.listNewSecrets(target)
	return nil
}

func (c *comparison) newAccessComparison(target Accounts) accessComparison {
	a := accessComparison{
		comparison: c, public: publicGrants(c.projects),
		accounts: map[string]*adminv1.AccountPermissions{}, imported: map[credentialName]*adminv1.ImportedCredential{},
		localUsers: map[string]*adminv1.LocalUser{},
	}
	for _, u := range target.Users {
		a.localUsers[policy.KindUser+u.GetName()] = u.GetLocal()
	}
	for _, p := range target.Permissions.GetAccounts() {
		a.accounts[p.GetSubject()] = p
	}
	a.anonymous, a.loggedIn = grantsOf(a.accounts[policy.Anonymous]), grantsOf(a.accounts[policy.Everybody])
	for _, credential := range target.Imported {
		name := credentialName{credential.GetKind(), credential.GetLogin()}
		if !isValid(a.imported[name]) {
			a.imported[name] = credential
		}
	}
	return a
}

func isValid(c *adminv1.ImportedCredential) bool {
	return c.GetState() == "used" || c.GetState() == "unused"
}

func (c *comparison) excludesAccount(h *account) bool {
	if project, _, ok := policy.ProjectRobot(h.subject); ok && c.excludes(project) {
		return true
	}
	return slices.Contains(c.ExcludeAccounts, h.subject) || (h.name != "" && slices.Contains(c.ExcludeAccounts, h.name))
}

func (a accessComparison) differs(h *account, kind, inHarbor, inPontoon string) {
	a.add(Difference{Kind: kind, Name: h.subject, HarborName: h.name, Harbor: inHarbor, Pontoon: inPontoon})
}

const active = "can log in"

func canLogIn(p *adminv1.AccountPermissions) bool {
	isAccount := strings.HasPrefix(p.GetSubject(), policy.KindUser) || strings.HasPrefix(p.GetSubject(), policy.KindRobot)
	return isAccount && !p.GetDisabled() && !p.GetNoLogin()
}

func (a accessComparison) compareAccount(h *account) {
	p := a.accounts[h.subject]
	if h.unverified != "" {
		a.differs(h, unverified, "", h.unverified)
	}
	pontoonAdmits := h.rejected == "" && !p.GetDisabled() && (h.inDirectory || canLogIn(p))
	switch {
	case h.inactive != "" && pontoonAdmits:
		a.differs(h, loginExtra, h.inactive, active)
	case h.inactive != "":
	case h.rejected != "":
		a.differs(h, loginMissing, active, h.rejected)
	case p.GetDisabled():
		a.differs(h, loginRevoked, active, "disabled")
	default:
		a.compareLogin(h, p)
		a.comparePermissions(h, p)
	}
}

// compareExtraAccount reports a subject that Harbor does not have. A user without an account may still log in through a provider.
func (a accessComparison) compareExtraAccount(h *account) {
	p := a.accounts[h.subject]
	if canLogIn(p) {
		a.differs(h, loginExtra, "", active)
	}
	if canLogIn(p) || !strings.HasPrefix(h.subject, policy.KindRobot) {
		a.comparePermissions(h, p)
	}
}

func (a accessComparison) compareLogin(h *account, p *adminv1.AccountPermissions) {
	credential := a.imported[h.credential()]
	var expires time.Time
	if credential.GetExpires() != nil {
		expires = credential.GetExpires().AsTime()
	}
	switch {
	case h.inDirectory && !strings.EqualFold(h.subject, policy.KindUser+h.name):
		a.differs(h, loginDifferent, "logs in as "+h.name, "logs in as "+strings.TrimPrefix(h.subject, policy.KindUser))
	case h.kind == "":
	case credential == nil:
		a.differs(h, loginMissing, active, "no imported credential")
	case !isValid(credential):
		a.differs(h, loginRevoked, active, "credential is "+credential.GetState())
	case h.kind == kindPassword && a.localUsers[h.subject].GetSecondFactor() != "none":
		a.differs(h, loginRevoked, active, "needs a second factor")
	case h.kind == kindCLISecret && !slices.Contains(a.ExcludeAccounts, harbor.AuthOIDC):
		a.differs(h, unverified, "", "the CLI secret works even if the user has left, which only the OIDC provider knows")
	case h.kind != kindRobot, formatExpiry(h.expires) == formatExpiry(expires):
	case !expires.IsZero() && (h.expires.IsZero() || expires.Before(h.expires)): // as during the overlap of a rotation
		a.differs(h, loginRevoked, formatExpiry(h.expires), formatExpiry(expires))
	default:
		a.differs(h, loginDifferent, formatExpiry(h.expires), formatExpiry(expires))
	}
	if len(p.GetFrom()) > 0 {
		a.differs(h, loginDifferent, "from any address", "only from "+strings.Join(p.GetFrom(), ", "))
	}
}

// lastYear is the last year that Unix nanoseconds can express completely. Harbor accepts later expiries.
const lastYear = 2261

func formatExpiry(t time.Time) string {
	if t.IsZero() || t.Year() > lastYear {
		return "never expires"
	}
	return "expires " + t.UTC().Format(time.RFC3339)
}

func (a accessComparison) comparePermissions(h *account, p *adminv1.AccountPermissions) {
	own := grantsOf(p)
	for _, group := range h.pontoonGroups {
		maps.Copy(own, grantsOf(a.accounts[policy.KindGroup+group]))
	}
	for g := range h.grants {
		shared := a.anonymous.cover(g) || (h.subject != policy.Anonymous && a.loggedIn.cover(g))
		if !own.cover(g) && !shared && !a.excludes(g.pattern) {
			a.differs(h, permissionMissing, g.String(), "")
		}
	}
	for g := range own {
		if !h.grants.cover(g) && !a.public.cover(g) && !a.excludes(g.pattern) {
			a.differs(h, permissionExtra, "", g.String())
		}
	}
}

// compareProvider checks that Pontoon has the kind of identity provider that Harbor's users need.
func (c *comparison) compareProvider(sources []string) {
	mode := c.Harbor.Settings.AuthMode.Value
	matches := func(source string) bool { return (source == policy.SourceLDAP) == (mode == harbor.AuthLDAP) }
	if mode != harbor.AuthDatabase && !slices.ContainsFunc(sources, matches) && !slices.Contains(c.ExcludeAccounts, mode) {
		c.add(Difference{Kind: loginMissing, Name: mode, Harbor: "identity provider", Pontoon: "not configured"})
	}
}

func (c *comparison) listNewSecrets(target Accounts) {
	imported := map[[2]string]bool{}
	for _, credential := range target.Imported {
		imported[[2]string{credential.GetSubject(), credential.GetSecretId()}] = true
	}
	for _, s := range target.Secrets {
		valid := s.GetState() == "active" || s.GetState() == "replaced"
		if valid && !imported[[2]string{s.GetSubject(), s.GetId()}] && !c.excludesAccount(&account{subject: s.GetSubject()}) {
			c.report.NewSecrets = append(c.report.NewSecrets, s.GetSubject())
		}
	}
	slices.Sort(c.report.NewSecrets)
	c.report.NewSecrets = slices.Compact(c.report.NewSecrets)
}
