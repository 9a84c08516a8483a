package e2e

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

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const routeRules = `
groups:
  makers: [user:developer, user:disabled]
robots:
  - {name: ci, from: [` + harness.ListedIP + `/32]}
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

// identity is a caller and what the test expects for them.
type identity struct {
	what string
	harness.Account
	verbs   string // allowed actions in harness.TeamRepo
	outside bool   // connects from the unlisted address
	barred  int    // the status of every request except OPTIONS; 0 if the login is valid
	token   string // obtained before the identity was disabled
}

func (id identity) may(verb, repo string) bool {
	return strings.Contains(map[string]string{harness.PublicRepo: "list pull", harness.TeamRepo: id.verbs}[repo], verb)
}

// route is a request, the action that it requires, and its status if it is allowed.
type route struct {
	method, path string
	verb         string // an action, "login" or "token"
	status       int
	mediaType    string
	body         []byte
}

// commonRoutes returns the routes that are not specific to a repository.
func commonRoutes(who harness.Account) []route {
	form := url.Values{"grant_type": {"password"}, "username": {who.Name}, "password": {who.Password}, "service": {"pontoon"}}
	return []route{
		{"GET", "/v2/", "login", 200, "", nil},
		{"HEAD", "/v2/", "login", 200, "", nil},
		{"GET", "/v2/_catalog", "list", 200, "", nil},
		{"HEAD", "/v2/_catalog", "list", 200, "", nil},
		{"GET", harness.TokenPath + "?service=pontoon", "token", 200, "", nil},
		{"POST", harness.TokenPath, "token", 200, "application/x-www-form-urlencoded", []byte(form.Encode())},
	}
}

// routesOf returns the routes for an image and two open uploads, in an order in which all can succeed.
func routesOf(s harness.TinyImage, upload, spare string) []route {
	const octets = "application/octet-stream"
	tags, referrers := "/v2/"+s.Repo+"/tags/list", "/v2/"+s.Repo+"/referrers/"+harness.DigestOf(s.Manifest)
	history := "/v2/" + s.Repo + "/_oci/tag-history/" + s.Tag
	chunk, whole := harness.RandomBytes("chunk"+s.Tag, 100), harness.RandomBytes("whole"+s.Tag, 100)
	return []route{
		{"GET", tags, "pull", 200, "", nil},
		{"HEAD", tags, "pull", 200, "", nil},
		{"GET", history, "pull", 200, "", nil},
		{"HEAD", history, "pull", 200, "", nil},
		{"GET", referrers, "pull", 200, "", nil},
		{"HEAD", referrers, "pull", 200, "", nil},
		{"GET", s.TagPath(), "pull", 200, "", nil},
		{"HEAD", s.TagPath(), "pull", 200, "", nil},
		{"GET", s.DigestPath(), "pull", 200, "", nil},
		{"HEAD", s.DigestPath(), "pull", 200, "", nil},
		{"GET", s.BlobPath(), "pull", 200, "", nil},
		{"HEAD", s.BlobPath(), "pull", 200, "", nil},
		{"POST", s.UploadsPath(), "push", 202, "", nil},
		{"POST", s.UploadsPath() + "?digest=" + harness.DigestOf(whole), "push", 201, octets, whole},
		{"POST", s.UploadsPath() + "?mount=" + harness.DigestOf(s.Blob) + "&from=" + s.Repo, "push", 201, "", nil},
		{"GET", upload, "push", 204, "", nil},
		{"HEAD", upload, "push", 204, "", nil},
		{"PATCH", upload, "push", 202, octets, chunk},
		{"PUT", harness.WithQuery(upload, "digest="+harness.DigestOf(chunk)), "push", 201, "", nil},
		{"DELETE", spare, "push", 204, "", nil},
		{"PUT", s.TagPath(), "push", 201, harness.MediaManifest, s.Manifest},
		{"PUT", s.DigestPath(), "push", 201, harness.MediaManifest, s.Manifest},
		{"PUT", s.DigestPath() + "?tag=" + s.Tag + "-too", "push", 201, harness.MediaManifest, s.Manifest},
		{"DELETE", s.TagPath(), "delete", 202, "", nil},
		{"DELETE", s.DigestPath(), "delete", 202, "", nil},
		{"DELETE", s.BlobPath(), "delete", 202, "", nil},
	}
}

// TestAccessByRouteAndIdentity checks the status, error code and challenge of every route for every identity. It
// uses Basic authentication and a token from a third node, against the leader and a follower. It also fails if a route's
// Allow header lists a method that the table lacks.
func TestAccessByRouteAndIdentity(t *testing.T) {
	t.Parallel()
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{NoAccessLog: true}, "owner", "viewer", "developer", "maintainer", "admin", "auditor", "pinner", "stranger", "disabled")
	g.MustApplyRules(routeRules)
	leader := g.Leader(30 * time.Second)
	follower, third := g.Others(leader)[0], g.Others(leader)[1]
	owner := harness.NewClient(third.URL()).WithAuth(harness.User("owner").BasicAuth())
	var sources []harness.TinyImage
	for _, repo := range []string{harness.OtherRepo, harness.PublicRepo, harness.TeamRepo} {
		sources = append(sources, owner.PushTiny(t, repo, "source"))
	}
	visits := 0
	for _, id := range identities(t, third) {
		for place, n := range map[string]*harness.Node{"leader": leader, "follower": follower} {
			r := harness.NewClientFrom(map[bool]string{false: harness.ListedIP, true: harness.UnlistedIP}[id.outside], n.URL())
			for scheme, authorization := range map[string]string{"Basic": id.BasicAuth(), "Bearer": id.token} {
				visits++
				v := routeChecker{t: t, id: id, bearer: scheme == "Bearer", r: r.WithAuth(authorization), owner: owner,
					name: fmt.Sprintf("%s by %s on the %s", id.what, scheme, place)}
				v.checkCommonRoutes(sources)
				for _, s := range sources {
					v.checkRepositoryRoutes(owner.PushTiny(t, s.Repo, fmt.Sprint("t", visits)), sources[:2])
				}
			}
		}
	}
	g.WaitConverged()
}

// identities returns the identities to test. It obtains a token for each from n, and then disables some of them.
func identities(t *testing.T, n *harness.Node) []identity {
	t.Helper()
	ci := n.RotateRobot("ci")
	all := []identity{
		{what: "anonymous"},
		{what: "a user without a rule", Account: harness.User("stranger")},
		{what: "a viewer", Account: harness.User("viewer"), verbs: "list pull"},
		{what: "a developer", Account: harness.User("developer"), verbs: "list pull push"},
		{what: "a maintainer", Account: harness.User("maintainer"), verbs: "list pull push delete"},
		{what: "an admin", Account: harness.User("admin"), verbs: "list pull push delete"},
		{what: "an auditor", Account: harness.User("auditor"), verbs: "list"},
		{what: "a pinner", Account: harness.User("pinner"), verbs: "list"},
		{what: "a personal token below its user", Account: createPersonalToken(n, "owner", "developer", "team/**"), verbs: "list pull push"},
		{what: "a personal token above its user", Account: createPersonalToken(n, "viewer", "maintainer", "**"), verbs: "list pull"},
		{what: "a robot", Account: ci, verbs: "list pull push"},
		{what: "a robot outside its list", Account: ci, outside: true, barred: http.StatusForbidden},
		{what: "a disabled robot", Account: n.RotateRobot("parked"), barred: http.StatusUnauthorized},
		{what: "a disabled user", Account: harness.User("disabled"), barred: http.StatusUnauthorized},
		{what: "a disabled user's personal token", Account: createPersonalToken(n, "disabled", "developer", "**"), barred: http.StatusUnauthorized},
	}
	for i := range all {
		all[i].token = harness.NewClientFrom(harness.ListedIP, n.URL()).Bearer(t, all[i].Account, harness.OtherRepo, harness.PublicRepo, harness.TeamRepo)
	}
	n.MustCLI("robot", "disable", "parked")
	n.MustCLI("user", "disable", "disabled")
	return append(all, identity{what: "a wrong login", Account: harness.Account{Name: "admin", Password: "guess"}, token: "Bearer guess", barred: http.StatusUnauthorized})
}

// routeChecker tests one identity with one authentication scheme on one node.
type routeChecker struct {
	t        *testing.T
	name     string
	id       identity
	bearer   bool
	r, owner *harness.Client
}

// checkCommonRoutes checks the routes without a repository. The catalog must contain exactly the repositories that the caller may
// list.
func (v routeChecker) checkCommonRoutes(all []harness.TinyImage) {
	form := v.id.Account
	if v.bearer {
		form = harness.Account{}
	}
	v.checkRoutes(harness.PublicRepo, commonRoutes(form))
	if v.status(harness.PublicRepo, route{verb: "list", status: http.StatusOK}) != http.StatusOK {
		return
	}
	var got, want struct{ Repositories []string }
	for _, s := range all {
		if v.id.may("list", s.Repo) {
			want.Repositories = append(want.Repositories, s.Repo)
		}
	}
	a, err := v.r.Expect(v.t.Context(), http.StatusOK, http.MethodGet, "/v2/_catalog", nil, nil)
	if err != nil || json.Unmarshal(a.Body, &got) != nil || !slices.Equal(got.Repositories, want.Repositories) {
		v.t.Errorf("%s: the catalog is %s, want %v: %v", v.name, a.Body, want.Repositories, err)
	}
}

// checkRepositoryRoutes checks all routes of an image and mounts from the sources. It then verifies, as the owner, that denied
// requests changed nothing.
func (v routeChecker) checkRepositoryRoutes(s harness.TinyImage, sources []harness.TinyImage) {
	ctx, pushes, deletes := v.t.Context(), v.id.may("push", s.Repo), v.id.may("delete", s.Repo)
	opener := map[bool]*harness.Client{true: v.r, false: v.owner}[pushes]
	upload, err := opener.OpenUpload(ctx, s.Repo)
	harness.Must(v.t, err)
	spare, err := opener.OpenUpload(ctx, s.Repo)
	harness.Must(v.t, err)
	routes := routesOf(s, upload, spare)
	if pushes {
		for _, from := range sources { // without pull access, an upload is opened as if the blob did not exist
			status := map[bool]int{true: http.StatusCreated, false: http.StatusAccepted}[v.id.may("pull", from.Repo)]
			routes = append(routes, route{"POST", s.UploadsPath() + "?mount=" + harness.DigestOf(from.Blob) + "&from=" + from.Repo, "push", status, "", nil})
		}
	}
	v.checkRoutes(s.Repo, routes)
	for path, there := range map[string]bool{s.TagPath(): !deletes, s.BlobPath(): !deletes, s.TagPath() + "-too": pushes && !deletes, upload: !pushes, spare: !pushes} {
		if a, err := v.owner.Do(ctx, http.MethodGet, path, nil, nil); err != nil || (a.Status == http.StatusNotFound) == there {
			v.t.Errorf("%s: afterwards %s responds to its owner with %d, %v; should exist: %v", v.name, path, a.Status, err, there)
		}
	}
}

// checkRoutes sends each request, and an OPTIONS request for each path, and checks the responses.
func (v routeChecker) checkRoutes(repo string, routes []route) {
	asked := map[string][]string{}
	for _, r := range routes {
		a, err := v.r.Do(v.t.Context(), r.method, r.path, http.Header{"Content-Type": {r.mediaType}}, bytes.NewReader(r.body))
		harness.Must(v.t, err)
		status, challenge := v.status(repo, r), ""
		if status == http.StatusUnauthorized {
			challenge = v.challenge(repo, r)
		}
		code := map[int]string{http.StatusUnauthorized: `"UNAUTHORIZED"`, http.StatusForbidden: `"DENIED"`}[status]
		got := strings.Join(a.Header.Values("WWW-Authenticate"), "\n")
		if a.Status != status || got != challenge || r.method != http.MethodHead && !bytes.Contains(a.Body, []byte(code)) {
			v.t.Errorf("%s: %s %s: responded with %d [%s] %.200s, want %d [%s] %s", v.name, r.method, r.path, a.Status, got, a.Body, status, challenge, code)
		}
		path, _, _ := strings.Cut(r.path, "?")
		if before, id, _ := strings.Cut(path, "/uploads/"); id != "" {
			path = before + "/uploads/" + strings.Repeat("0", len(id))
		}
		asked[path] = append(asked[path], r.method)
	}
	for path, methods := range asked {
		a, err := v.r.Expect(v.t.Context(), http.StatusOK, http.MethodOptions, path, nil, nil)
		harness.Must(v.t, err)
		for method := range strings.SplitSeq(a.Header.Get("Allow"), ", ") {
			if method != http.MethodOptions && !slices.Contains(methods, method) {
				v.t.Fatalf("%s allows the method %q, and the table has no line for it", path, method)
			}
		}
	}
}

func (v routeChecker) status(repo string, r route) int {
	anonymous := v.id.Name == ""
	switch {
	case r.verb == "token" && v.bearer: // a token cannot be exchanged for another
		return http.StatusUnauthorized
	case v.id.barred != 0:
		return v.id.barred
	case anonymous && !v.bearer && (r.verb == "login" || r.verb == "list"): // after a 200, clients would not send credentials
		return http.StatusUnauthorized
	case r.verb == "token", r.verb == "login", v.id.may(r.verb, repo):
		return r.status
	case anonymous:
		return http.StatusUnauthorized
	}
	return http.StatusForbidden
}

func (v routeChecker) challenge(repo string, r route) string {
	challenge := `Bearer realm="` + v.r.BaseURL + harness.TokenPath + `",service="pontoon"`
	switch r.verb {
	case "token":
		return harness.BasicChallenge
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

// createPersonalToken creates a personal token for a user.
func createPersonalToken(n *harness.Node, user, role, repositories string) harness.Account {
	n.T.Helper()
	return n.IssueCredential(user, "token", "create", "--user", user, "--role", role, "--repositories", repositories)
}
