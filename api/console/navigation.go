package console

import (
	"net/http"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	clusterPath  = home + "cluster"
	securityPath = home + "security"
)

// navItem is an entry of the navigation bar.
type navItem struct {
	Key, Icon, Href string
	Current         bool
}

// navItems returns the entries that are useful to the visitor, on a page with the given HTTP status.
func (v *visit) navItems(status int) []navItem {
	at := func(href string) bool { return strings.HasPrefix(v.r.URL.Path, href) }
	loggedIn := v.user.Name != ""
	cluster, robots := loggedIn || !v.user.CanLogIn, loggedIn
	// Skip the permission check on pages that may be reporting a lost quorum, because it would only delay them.
	if loggedIn && status < http.StatusInternalServerError && (!at(clusterPath) || status != http.StatusOK) {
		cluster = v.mayReview(policy.Everything)
		robots = cluster || v.mayReview("")
	}
	all := []navItem{{Key: "nav.projects", Icon: "folder", Href: home}}
	if loggedIn || !v.user.CanLogIn {
		all = append(all, navItem{Key: "nav.security", Icon: "shield", Href: securityPath})
	}
	if robots {
		all = append(all, navItem{Key: "nav.robots", Icon: "robot", Href: "/ui/robots"})
	}
	if loggedIn {
		all = append(all, navItem{Key: "nav.tokens", Icon: "key", Href: "/ui/tokens"}, navItem{
			Key:  "denials.nav",
			Icon: "warn",
			Href: denialsPath,
		})
	}
	if cluster {
		all = append(all, navItem{Key: "nav.admin", Icon: "sliders", Href: adminPath}, navItem{
			Key:  "nav.cluster",
			Icon: "server",
			Href: clusterPath,
		})
	}
	for i := len(all) - 1; i >= 0 && !at(loginPath) && !at(accountPath); i-- {
		all[i].Current = at(all[i].Href)
		if all[i].Current {
			break
		}
	}
	return all
}

// mayReview reports whether the visitor may review a pattern, or any repository if it is empty. It returns true on an
// error, so that the entry stays and its page reports the problem.
func (v *visit) mayReview(repositories string) bool {
	res, err := invoke(v, v.console.api.Access.ListVerbs, &adminv1.ListVerbsRequest{Repositories: repositories})
	return err != nil || slices.Contains(res.GetVerbs(), string(policy.Review))
}
