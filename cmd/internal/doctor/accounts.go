package doctor

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// maxAccountNames limits the users or objects that a finding lists.
const maxAccountNames = 10

func firstNames(names []string) string {
	return strings.Join(names[:min(len(names), maxAccountNames)], ", ")
}

// checkAccounts reports access that a change at an identity provider may have made wrong.
func (n *Node) checkAccounts(ctx context.Context) (out findings) {
	loginsSince := map[string]time.Time{}
	for _, e := range n.InUse.Auth.OIDC {
		loginsSince[e.Name] = n.Now().Add(-e.Settled().Lifetime)
	}
	err := n.Cluster.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		out = append(diagnoseGroups(v.Access()), diagnoseCreators(v, loginsSince)...)
		return v.Err()
	})
	if err != nil { // the node's status reports the cause
		return note("access", "accounts were not checked: %v", err)
	}
	return out
}

// diagnoseGroups reports the users who get the roles of a group in the access rules only through an external group of that name.
func diagnoseGroups(access meta.Access) findings {
	members := map[string][]string{}
	for _, g := range access.Rules().Policy().GetGroups() {
		members[g.GetName()] = g.GetMembers()
	}
	var added []string
	for _, subject := range access.Accounts() {
		for _, group := range access.Account(subject).GetGroups() {
			if len(members[group]) > 0 && !slices.Contains(members[group], subject) && access.Rules().Names(policy.KindGroup+group) {
				added = append(added, subject+" in group:"+group)
			}
		}
	}
	if len(added) == 0 {
		return nil
	}
	return warning("access", "an identity provider adds members to groups that the access rules define (%d, including %s): "+
		"rename those groups in the rules, and grant the roles to both names if that is intended", len(added), firstNames(added))
}

// diagnoseCreators reports the running mirrors and webhooks of users who have not logged in since the time of their OIDC issuer.
func diagnoseCreators(v *meta.View, loginsSince map[string]time.Time) findings {
	var names []string
	all, _ := v.Automations("") // the View retains a storage error
	for _, x := range all {
		subject := x.Creator.GetSubject()
		since, isOIDC := loginsSince[x.Creator.GetSource()]
		last, _ := v.Access().LastSignOn(subject)
		if isOIDC && !x.Paused() && v.Access().CheckCreator(x) == nil && last < since.UnixNano() {
			names = append(names, x.Name+" of "+subject)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return warning("access", "replication rules or webhooks run for users whose last single sign-on has expired (%d, including %s): "+
		meta.SignOnAdvice, len(names), firstNames(names))
}
