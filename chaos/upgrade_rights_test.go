package chaos

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// TestAnUpgradeChangesNobodysRights takes a cluster of the first release with htpasswd to this one, all the way back, and
// there again. In every mixture users may do what they could and are asked for Basic. Rules, secrets, restores, retention, quotas
// and pins are refused until the command version is finalized. A trash that was configured early holds from then on.
func TestAnUpgradeChangesNobodysRights(t *testing.T) {
	if *firstRelease == "" {
		t.Log("NOT RUN: an upgrade needs -chaos.first=<the oldest release>, which make previous builds")
		return
	}
	t.Parallel()
	u := &upgrade{t: t, release: *firstRelease, old: map[*node]bool{}, newer: "trash:\n  keep: 1h\n  patterns: [\"ci/**:latest=1m\"]\n"}
	g := newGated(t, newDirectory(t), options{drain: "100ms", before: func(d *deployment) {
		u.d = d
		for _, n := range d.nodes {
			u.install(n, true)
		}
	}}, "ann", "ben", "stranger")
	s := at(g.url()).as(person("ann").basic()).stock(t, teamRepo, "v1")
	g.asBefore(s)
	for pass := range 3 {
		for _, n := range g.nodes {
			u.change(n, false)
			if pass == 0 {
				u.lead(n)
				g.leavesTheWayBack(n)
			}
			g.asBefore(s)
		}
	}
	finalize(t, g.nodes[0])
	g.asBefore(s)
	g.nodes[1].operate("tag", "restore", otherRepo+":node1", "--yes")
	must(t, g.allSay(person("ann").basic(), http.StatusOK, "/v2/"+otherRepo+"/manifests/node1"))
	if shown := g.nodes[1].operate("access", "show"); !strings.Contains(shown, "name: initial") {
		t.Errorf("the rule initial is not shown:\n%s", shown)
	}

	g.govern(teamRules)
	must(t, g.allSay("", http.StatusUnauthorized, "/v2/", "Bearer realm="))
	must(t, g.allSay(person("stranger").basic(), http.StatusForbidden, s.byTag()))
	for _, who := range []account{person("ann"), g.nodes[1].robot("ci")} {
		must(t, g.allSay(at(g.url()).bearer(t, who, s.repo), http.StatusOK, s.itsBlob()))
	}
	u.refuses(g.nodes[2])
	must(t, g.allSay(person("stranger").basic(), http.StatusForbidden, s.byTag()))
	g.agree()
}

// asBefore: on each node any user lists, pulls, pushes and deletes, nobody else does, and all hold the same rows.
func (g *gated) asBefore(old stocked) {
	t, user := g.t, person("stranger").basic()
	for _, path := range []string{"/v2/", "/v2/_catalog", old.byTag(), old.itsBlob()} {
		must(t, g.allSay(user, http.StatusOK, path))
		must(t, g.allSay("", http.StatusUnauthorized, path, basicChallenge))
		must(t, g.allSay(account{name: "ann", password: "guess"}.basic(), http.StatusUnauthorized, path, basicChallenge))
	}
	for _, n := range g.nodes {
		r := at(n.url())
		s := r.as(user).stock(t, otherRepo, n.name)
		must(t, r.says(t.Context(), http.StatusUnauthorized, http.MethodPost, s.uploads(), basicChallenge))
		for _, path := range []string{s.byTag(), s.byDigest(), s.itsBlob()} {
			must(t, r.as(user).says(t.Context(), http.StatusAccepted, http.MethodDelete, path))
		}
		r.client.CloseIdleConnections()
	}
	g.agree()
}

// leavesTheWayBack asks a node of this release for all that would write what the previous one does not know.
func (g *gated) leavesTheWayBack(n *node) {
	refusals := map[string]error{"access apply": n.applyRules(teamRules)}
	for _, command := range []string{"robot create ci --role viewer --repositories team/**", "token create --user ann", "user disable ann",
		"tag restore other/app:node1 --yes", "repo restore gone/** --yes",
		"retention set " + retentionFile(g.t, noBuilds) + " --yes", "retention apply --yes", "retention undo 1 --yes",
		"quota set team --bytes 1GiB", "pin team/app:v1 --for 1h"} {
		_, refusals[command] = n.cli(strings.Fields(command)...)
	}
	for command, err := range refusals {
		if !strings.Contains(fmt.Sprint(err), "finalize") {
			g.t.Errorf("%s on %s, which may still go back: %v, want a refusal that says to finalize", command, n.name, err)
		}
	}
	r, repo := at(n.url()), "gone/"+n.name
	defer r.client.CloseIdleConnections()
	ann := r.as(r.bearer(g.t, person("ann"), repo)) // with rules, a token leaves a row
	ann.stock(g.t, repo, "v1")
	image := repo + "@" + digestOf(ann.stock(g.t, repo, "v2").manifest)
	if out := n.operate("manifest", "remove", image, "--whole", "--yes"); !strings.Contains(out, "signatures are kept") {
		g.t.Errorf("--whole on %s does not say that it does not count yet: %s", n.name, out)
	}
	n.operate("repo", "remove", repo, "--yes") // and each tag of this an event
}
