package chaos

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
)

const routeRules = `
groups:
  makers: [user:developer, user:disabled]
robots:
  - {name: ci, from: [` + listed + `/32]}
  - {name: parked}
rules:
  - {name: owner, who: ["user:owner"], role: maintainer, repositories: ["**"]}
  - {name: public, who: [anonymous], role: viewer, repositories: [public/**]}
  - {name: viewers, who: ["user:viewer"], role: viewer, repositories: [team/**]}
  - {name: developers, who: ["group:makers", "robot:ci", "robot:parked"], role: developer, repositories: [team/**]}
  - {name: maintainers, who: ["user:maintainer"], role: maintainer, repositories: [team/**]}
  - {name: admins, who: ["user:admin"], role: admin, repositories: [team/**]}
  - {name: auditors, who: ["user:auditor"], role: auditor, repositories: [team/**]}
  - {name: pinners, who: ["user:pinner"], role: pinner, repositories: [team/**]}
`

// Everybody may list and pull publicRepo, only the owner may touch otherRepo, and roles differ in teamRepo.
const otherRepo, publicRepo, teamRepo = "other/app", "public/app", "team/app"

// identity is a caller and what the test expects for them.
type identity struct {
	what string
	account
	verbs   string // in teamRepo
	outside bool   // comes from the unlisted address
	barred  int    // the status of every request but OPTIONS; 0: the login counts
	token   string // that it got while it could
}

func (id identity) may(verb, repo string) bool {
	return strings.Contains(map[string]string{publicRepo: "list pull", teamRepo: id.verbs}[repo], verb)
}

// route is one request, the verb that it needs, and its status where that is allowed.
type route struct {
	method, path string
	verb         string // or "login", or "token"
	status       int
	mediaType    string
	body         []byte
}

// commonRoutes name no repository.
func commonRoutes(who account) []route {
	form := url.Values{"grant_type": {"password"}, "username": {who.name}, "password": {who.password}, "service": {"pontoon"}}
	return []route{
		{"GET", "/v2/", "login", 200, "", nil},
		{"HEAD", "/v2/", "login", 200, "", nil},
		{"GET", "/v2/_catalog", "list", 200, "", nil},
		{"HEAD", "/v2/_catalog", "list", 200, "", nil},
		{"GET", tokenPath + "?service=pontoon", "token", 200, "", nil},
		{"POST", tokenPath, "token", 200, "application/x-www-form-urlencoded", []byte(form.Encode())},
	}
}

// routesOf an image and two open uploads, in an order in which all can succeed.
func routesOf(s stocked, upload, spare string) []route {
	const octets = "application/octet-stream"
	tags, referrers := "/v2/"+s.repo+"/tags/list", "/v2/"+s.repo+"/referrers/"+digestOf(s.manifest)
	history := "/v2/" + s.repo + "/_oci/tag-history/" + s.tag
	chunk, whole := noise("chunk"+s.tag, 100), noise("whole"+s.tag, 100)
	return []route{
		{"GET", tags, "pull", 200, "", nil},
		{"HEAD", tags, "pull", 200, "", nil},
		{"GET", history, "pull", 200, "", nil},
		{"HEAD", history, "pull", 200, "", nil},
		{"GET", referrers, "pull", 200, "", nil},
		{"HEAD", referrers, "pull", 200, "", nil},
		{"GET", s.byTag(), "pull", 200, "", nil},
		{"HEAD", s.byTag(), "pull", 200, "", nil},
		{"GET", s.byDigest(), "pull", 200, "", nil},
		{"HEAD", s.byDigest(), "pull", 200, "", nil},
		{"GET", s.itsBlob(), "pull", 200, "", nil},
		{"HEAD", s.itsBlob(), "pull", 200, "", nil},
		{"POST", s.uploads(), "push", 202, "", nil},
		{"POST", s.uploads() + "?digest=" + digestOf(whole), "push", 201, octets, whole},
		{"POST", s.uploads() + "?mount=" + digestOf(s.blob) + "&from=" + s.repo, "push", 201, "", nil},
		{"GET", upload, "push", 204, "", nil},
		{"HEAD", upload, "push", 204, "", nil},
		{"PATCH", upload, "push", 202, octets, chunk},
		{"PUT", withQuery(upload, "digest="+digestOf(chunk)), "push", 201, "", nil},
		{"DELETE", spare, "push", 204, "", nil},
		{"PUT", s.byTag(), "push", 201, mediaManifest, s.manifest},
		{"PUT", s.byDigest(), "push", 201, mediaManifest, s.manifest},
		{"PUT", s.byDigest() + "?tag=" + s.tag + "-too", "push", 201, mediaManifest, s.manifest},
		{"DELETE", s.byTag(), "delete", 202, "", nil},
		{"DELETE", s.byDigest(), "delete", 202, "", nil},
		{"DELETE", s.itsBlob(), "delete", 202, "", nil},
	}
}

// TestEveryRouteJudgesEveryIdentity, by Basic and by a token of the third node, on the leader and on a follower: status,
// error code and challenge. A method that a route's Allow names and the table lacks fails it.
func TestEveryRouteJudgesEveryIdentity(t *testing.T) {
	t.Parallel()
	g := newGated(t, newDirectory(t), options{quiet: true}, "owner", "viewer", "developer", "maintainer", "admin", "auditor", "pinner", "stranger", "disabled")
	g.govern(routeRules)
	leader := g.leader(30 * time.Second)
	follower, third := g.others(leader)[0], g.others(leader)[1]
	owner := at(third.url()).as(person("owner").basic())
	var sources []stocked
	for _, repo := range []string{otherRepo, publicRepo, teamRepo} {
		sources = append(sources, owner.stock(t, repo, "source"))
	}
	visits := 0
	for _, id := range identities(t, third) {
		for place, n := range map[string]*node{"leader": leader, "follower": follower} {
			r := comingFrom(map[bool]string{false: listed, true: unlisted}[id.outside], n.url())
			for scheme, authorization := range map[string]string{"Basic": id.basic(), "Bearer": id.token} {
				visits++
				v := visit{t: t, id: id, bearer: scheme == "Bearer", r: r.as(authorization), owner: owner,
					name: fmt.Sprintf("%s by %s on the %s", id.what, scheme, place)}
				v.common(sources)
				for _, s := range sources {
					v.repository(owner.stock(t, s.repo, fmt.Sprint("t", visits)), sources[:2])
				}
			}
		}
	}
	g.agree()
}

// identities gives each its token on a node, and then disables some.
func identities(t *testing.T, n *node) []identity {
	t.Helper()
	ci := n.robot("ci")
	all := []identity{
		{what: "anonymous"},
		{what: "a user without a rule", account: person("stranger")},
		{what: "a viewer", account: person("viewer"), verbs: "list pull"},
		{what: "a developer", account: person("developer"), verbs: "list pull push"},
		{what: "a maintainer", account: person("maintainer"), verbs: "list pull push delete"},
		{what: "an admin", account: person("admin"), verbs: "list pull push delete"},
		{what: "an auditor", account: person("auditor"), verbs: "list"},
		{what: "a pinner", account: person("pinner"), verbs: "list"},
		{what: "a personal token below its user", account: n.personal("owner", "developer", "team/**"), verbs: "list pull push"},
		{what: "a personal token above its user", account: n.personal("viewer", "maintainer", "**"), verbs: "list pull"},
		{what: "a robot", account: ci, verbs: "list pull push"},
		{what: "a robot outside its list", account: ci, outside: true, barred: http.StatusForbidden},
		{what: "a disabled robot", account: n.robot("parked"), barred: http.StatusUnauthorized},
		{what: "a disabled user", account: person("disabled"), barred: http.StatusUnauthorized},
		{what: "a disabled user's personal token", account: n.personal("disabled", "developer", "**"), barred: http.StatusUnauthorized},
	}
	for i := range all {
		all[i].token = comingFrom(listed, n.url()).bearer(t, all[i].account, otherRepo, publicRepo, teamRepo)
	}
	n.operate("robot", "disable", "parked")
	n.operate("user", "disable", "disabled")
	return append(all, identity{what: "a wrong login", account: account{name: "admin", password: "guess"}, token: "Bearer guess", barred: http.StatusUnauthorized})
}

// visit is one identity with one scheme on one node.
type visit struct {
	t        *testing.T
	name     string
	id       identity
	bearer   bool
	r, owner *registry
}

// common asks what names no repository. The catalog has exactly what the caller may list.
func (v visit) common(all []stocked) {
	form := v.id.account
	if v.bearer {
		form = account{}
	}
	v.ask(publicRepo, commonRoutes(form))
	if v.status(publicRepo, route{verb: "list", status: http.StatusOK}) != http.StatusOK {
		return
	}
	var got, want struct{ Repositories []string }
	for _, s := range all {
		if v.id.may("list", s.repo) {
			want.Repositories = append(want.Repositories, s.repo)
		}
	}
	a, err := v.r.want(v.t.Context(), http.StatusOK, http.MethodGet, "/v2/_catalog", nil, nil)
	if err != nil || json.Unmarshal(a.body, &got) != nil || !slices.Equal(got.Repositories, want.Repositories) {
		v.t.Errorf("%s: the catalog is %s, want %v: %v", v.name, a.body, want.Repositories, err)
	}
}

// repository asks all routes of an image, mounts from the sources, and has the owner look that refusals changed nothing.
func (v visit) repository(s stocked, sources []stocked) {
	ctx, pushes, deletes := v.t.Context(), v.id.may("push", s.repo), v.id.may("delete", s.repo)
	opener := map[bool]*registry{true: v.r, false: v.owner}[pushes]
	upload, err := opener.openUpload(ctx, s.repo)
	must(v.t, err)
	spare, err := opener.openUpload(ctx, s.repo)
	must(v.t, err)
	routes := routesOf(s, upload, spare)
	if pushes {
		for _, from := range sources { // without the right to pull it an upload is opened, as if it were not there
			status := map[bool]int{true: http.StatusCreated, false: http.StatusAccepted}[v.id.may("pull", from.repo)]
			routes = append(routes, route{"POST", s.uploads() + "?mount=" + digestOf(from.blob) + "&from=" + from.repo, "push", status, "", nil})
		}
	}
	v.ask(s.repo, routes)
	for path, there := range map[string]bool{s.byTag(): !deletes, s.itsBlob(): !deletes, s.byTag() + "-too": pushes && !deletes, upload: !pushes, spare: !pushes} {
		if a, err := v.owner.do(ctx, http.MethodGet, path, nil, nil); err != nil || (a.status == http.StatusNotFound) == there {
			v.t.Errorf("%s: afterwards %s answers its owner %d, %v; should it be there: %v", v.name, path, a.status, err, there)
		}
	}
}

// ask sends each request, and OPTIONS for each path.
func (v visit) ask(repo string, routes []route) {
	asked := map[string][]string{}
	for _, r := range routes {
		a, err := v.r.do(v.t.Context(), r.method, r.path, http.Header{"Content-Type": {r.mediaType}}, bytes.NewReader(r.body))
		must(v.t, err)
		status, challenge := v.status(repo, r), ""
		if status == http.StatusUnauthorized {
			challenge = v.challenge(repo, r)
		}
		code := map[int]string{http.StatusUnauthorized: `"UNAUTHORIZED"`, http.StatusForbidden: `"DENIED"`}[status]
		got := strings.Join(a.header.Values("WWW-Authenticate"), "\n")
		if a.status != status || got != challenge || r.method != http.MethodHead && !bytes.Contains(a.body, []byte(code)) {
			v.t.Errorf("%s: %s %s: answered %d [%s] %.200s, want %d [%s] %s", v.name, r.method, r.path, a.status, got, a.body, status, challenge, code)
		}
		path, _, _ := strings.Cut(r.path, "?")
		if before, id, _ := strings.Cut(path, "/uploads/"); id != "" {
			path = before + "/uploads/" + strings.Repeat("0", len(id))
		}
		asked[path] = append(asked[path], r.method)
	}
	for path, methods := range asked {
		a, err := v.r.want(v.t.Context(), http.StatusOK, http.MethodOptions, path, nil, nil)
		must(v.t, err)
		for method := range strings.SplitSeq(a.header.Get("Allow"), ", ") {
			if method != http.MethodOptions && !slices.Contains(methods, method) {
				v.t.Fatalf("%s allows the method %q, and the table has no line for it", path, method)
			}
		}
	}
}

func (v visit) status(repo string, r route) int {
	anonymous := v.id.name == ""
	switch {
	case r.verb == "token" && v.bearer: // a token buys none
		return http.StatusUnauthorized
	case v.id.barred != 0:
		return v.id.barred
	case anonymous && !v.bearer && (r.verb == "login" || r.verb == "list"): // after a 200 no client would send its login
		return http.StatusUnauthorized
	case r.verb == "token", r.verb == "login", v.id.may(r.verb, repo):
		return r.status
	case anonymous:
		return http.StatusUnauthorized
	}
	return http.StatusForbidden
}

func (v visit) challenge(repo string, r route) string {
	challenge := `Bearer realm="` + v.r.base + tokenPath + `",service="pontoon"`
	switch r.verb {
	case "token":
		return basicChallenge
	case "list":
		challenge += `,scope="registry:catalog:*"`
	case "push":
		challenge += `,scope="repository:` + repo + `:pull,push"`
	case "pull", "delete":
		challenge += `,scope="repository:` + repo + ":" + r.verb + `"`
	}
	switch {
	case v.bearer && v.id.barred != 0:
		challenge += `,error="invalid_token"`
	case v.bearer:
		challenge += `,error="insufficient_scope"`
	}
	return challenge
}
