package console

import (
	"net/http"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const clusterPath = home + "cluster"

// place is an entry of the navigation.
type place struct {
	Key, Icon, Href string
	Current         bool
}

// places are those that have something for the visitor, on a page with this status.
func (v *visit) places(status int) []place {
	at := func(href string) bool { return strings.HasPrefix(v.r.URL.Path, href) }
	loggedIn := v.who.Name != ""
	cluster, robots := loggedIn || !v.who.CanLogIn, loggedIn
	// Without a quorum a question would only delay the pages that say so.
	if loggedIn && status < http.StatusInternalServerError && (!at(clusterPath) || status != http.StatusOK) {
		cluster = v.mayReview(policy.Everything)
		robots = cluster || v.mayReview("")
	}
	all := []place{{Key: "nav.projects", Icon: "folder", Href: home}}
	if robots {
		all = append(all, place{Key: "nav.robots", Icon: "robot", Href: "/ui/robots"})
	}
	if loggedIn {
		all = append(all, place{Key: "nav.tokens", Icon: "key", Href: "/ui/tokens"})
	}
	if cluster {
		all = append(all, place{Key: "nav.cluster", Icon: "server", Href: clusterPath})
	}
	for i := len(all) - 1; i >= 0 && !at(loginPath); i-- {
		if all[i].Current = at(all[i].Href); all[i].Current {
			break
		}
	}
	return all
}

// mayReview takes a pattern, or nothing for any repository. Where that is not known the entry stays: its page will say.
func (v *visit) mayReview(repositories string) bool {
	res, err := ask(v, v.console.calls.Access.ListVerbs, &adminv1.ListVerbsRequest{Repositories: repositories})
	return err != nil || slices.Contains(res.GetVerbs(), string(policy.Review))
}
