package docs

import (
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// generatedClientMain lists projects with the client that oapi-codegen generates.
const generatedClientMain = `package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
)

func main() {
	client, err := NewClientWithResponses(os.Args[1], WithRequestEditorFn(func(_ context.Context, r *http.Request) error {
		r.SetBasicAuth("automation", os.Getenv("SECRET"))
		return nil
	}))
	if err != nil {
		log.Fatal(err)
	}
	list, err := client.BrowseServiceListProjectsWithResponse(context.Background(), PontoonAdminV1ListProjectsRequest{})
	if err != nil || list.JSON200 == nil {
		log.Fatal(list, err)
	}
	for _, project := range *list.JSON200.Projects {
		fmt.Println(*project.Name)
	}
	absent, err := client.ProjectServiceGetProjectWithResponse(context.Background(), PontoonAdminV1GetProjectRequest{Project: new("absent")})
	if err != nil || absent.JSONDefault == nil {
		log.Fatal(absent, err)
	}
	fmt.Println(*absent.JSONDefault.Code)
}
`

func TestTheAPIGuideIsExecuted(t *testing.T) {
	t.Parallel()
	const rules = "rules:\n  - {name: owner, who: [\"user:owner\"], role: admin, repositories: [\"**\"]}\n"
	guide := docpage.ReadGuide(t, "admin/api", "10.0.0.0/8", "127.0.0.0/8")
	users := guide.Save("htpasswd", harness.Htpasswd(t, harness.User("owner")))
	cluster := harness.NewTLSClusterWith(t, guide.Block("allow:", "/etc/pontoon/htpasswd", users), rules, "owner", "dan")
	guide.OnNode(cluster.Nodes[0], cluster.BalancerAddr)
	guide.Export(cluster.ClientEnv...)
	guide.MustRun(guide.Block("robot create"))
	function := guide.Block("api() {")
	guide.MustRun(function+guide.Block("CreateProject"), "The web shop", "user:dan")
	guide.MustRun(function + `for p in base web; do api ProjectService/CreateProject "{\"project\": \"$p\"}"; done`)
	cluster.Client.WithAuth(harness.User("dan").BasicAuth()).PushTiny(t, "shop/api", "v1")

	const projects = "base\nshop\nweb"
	expect := func(client, lines, want string) {
		t.Helper()
		if got := guide.MustRun(lines); got != want {
			t.Errorf("%s printed %q, want %q", client, got, want)
		}
	}
	expect("curl", function+guide.Block("nextPageToken"), projects)
	guide.MustRun(function+"set +o pipefail\n"+guide.Block("absent"), `"code": "not_found"`)

	example := regexp.MustCompile("(?ms)^```go\n(.*?)^```$").FindStringSubmatch(guide.Text)[1]
	source := filepath.Join(t.TempDir(), "example.go")
	harness.ReplaceFile(t, source, strings.ReplaceAll(example, "registry.example.com", cluster.BalancerAddr))
	runGo(t, harness.RepoPath("."), "build", "-o", filepath.Join(guide.Shell.Home, "example"), source)
	expect("the Go example", "SECRET=$(cat secret) ./example", projects)

	guide.MustRun(guide.Block("oapi-codegen", "oapi-codegen", harness.RequireProgram(t, "oapi-codegen"),
		"openapi.yaml", harness.RepoPath("deploy/docs/reference/openapi.yaml")))
	guide.Save("main.go", generatedClientMain)
	guide.Save("go.mod", "module generated\n\ngo 1.27.0\n\nrequire github.com/oapi-codegen/runtime v1.10.1\n")
	runGo(t, guide.Shell.Home, "build", "-mod=mod", "-o", "generated", ".")
	expect("the generated client", "SECRET=$(cat secret) ./generated https://"+cluster.BalancerAddr, projects+"\nnot_found")

	t.Run("search", func(t *testing.T) { checkSearch(t, cluster) })
}

// checkSearch sends the requests of docker search and podman search. The tests in chaos/soak/clients run the programs.
func checkSearch(t *testing.T, cluster *harness.TLSCluster) {
	const path = "/v1/search?q=api&n=25"
	harness.Must(t, cluster.Client.Check(t.Context(), http.StatusUnauthorized, http.MethodGet, path)) // nothing is public yet
	_, err := cluster.Nodes[0].CLI("project", "update", "base", "--visibility", "public")
	harness.Must(t, err)
	cluster.Client.WithAuth(harness.User("owner").BasicAuth()).PushTiny(t, "base/api", "v1")
	for _, c := range []struct {
		client string
		header http.Header
		want   string
	}{
		{"curl", nil, "200 base/api"},
		{"docker without a login", http.Header{"Authorization": {"Basic Og=="}}, "200 base/api"},
		{"docker with a login", http.Header{"Authorization": {harness.User("dan").BasicAuth()}}, "200 base/api shop/api"},
		{"a wrong password", http.Header{"Authorization": {harness.Account{Name: "dan", Password: "wrong"}.BasicAuth()}}, "401"},
		{"podman", http.Header{"Docker-Distribution-Api-Version": {"registry/2.0"}}, "401"},
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+cluster.BalancerAddr+path, nil)
		harness.Must(t, err)
		maps.Copy(request.Header, c.header)
		response, err := cluster.Client.HTTP.Do(request)
		harness.Must(t, err)
		var body struct{ Results []struct{ Name string } }
		harness.Must(t, errors.Join(json.NewDecoder(response.Body).Decode(&body), response.Body.Close()))
		got := strconv.Itoa(response.StatusCode)
		for _, result := range body.Results {
			got += " " + result.Name
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.client, got, c.want)
		}
	}
}

func runGo(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go %s: %v\n%s", args[0], err, out)
	}
}
