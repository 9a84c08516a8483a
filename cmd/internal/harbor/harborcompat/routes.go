package harborcompat

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// maxQueryBytes limits the query, and with it the number of filters that are applied to each row.
const maxQueryBytes = 1024

type route struct {
	// pattern is a path in which the first * is the project, the second the repository, and the third a tag or digest.
	pattern string
	// verb is the required permission. If it is empty, the route needs no login and has no View.
	verb   policy.Verb
	handle func(*call) error
	// parameters are the accepted query parameters, separated by spaces.
	parameters string
}

const (
	artifactsPattern   = "projects/*/repositories/*/artifacts"
	listParameters     = "page page_size q sort "
	tagParameters      = "with_immutable_status with_signature "
	artifactParameters = tagParameters + "with_tag with_scan_overview with_label with_accessory with_sbom_overview "
)

var routes = []route{
	{"ping", "", (*call).ping, ""},
	{"systeminfo", "", (*call).systemInfo, ""},
	{"search", policy.List, (*call).search, "q"},
	{"projects", policy.List, (*call).listProjects, listParameters + "name public with_detail"},
	{"repositories", policy.List, (*call).listRepositories, listParameters},
	{"projects/*/repositories", policy.List, (*call).listRepositories, listParameters},
	{artifactsPattern, policy.Pull, (*call).listArtifacts, listParameters + artifactParameters},
	{artifactsPattern + "/*", policy.Pull, (*call).getArtifact, artifactParameters + "page page_size"}, // Jenkins sends a page
	{artifactsPattern + "/*/tags", policy.Pull, (*call).listTags, listParameters + tagParameters},
	{artifactsPattern + "/*/additions/vulnerabilities", policy.Pull, (*call).getVulnerabilities, ""},
}

// projectCheck is the only HEAD request that differs from its GET. GitLab tests its settings with it.
var projectCheck = route{"projects", policy.List, (*call).headProject, "project_name"}

// target is a route with the values from its path. repository includes the project.
type target struct {
	route                          route
	project, repository, reference string
}

func parseTarget(method, escapedPath string) (target, error) {
	path := strings.TrimSuffix(strings.TrimPrefix(escapedPath, auth.HarborAPIPath), "/")
	if method == http.MethodHead && path == projectCheck.pattern {
		return target{route: projectCheck}, nil
	}
	segments := strings.Split(path, "/")
	matches := func(pattern, segment string) bool { return pattern == segment || (pattern == "*" && segment != "") }
	i := slices.IndexFunc(routes, func(r route) bool { return slices.EqualFunc(strings.Split(r.pattern, "/"), segments, matches) })
	if i < 0 {
		return target{}, notFound("this registry is Pontoon, which does not serve %.200q of Harbor's API: it lists projects, "+
			"repositories, artifacts, tags and vulnerabilities; write a slash in the name of a repository as %%252F", path)
	}
	t := target{route: routes[i], project: pathValue(segments, 1), reference: pathValue(segments, 5)}
	if t.project == "" {
		return t, nil
	}
	if err := checkProjectName(t.project); err != nil {
		return t, err
	}
	if name := pathValue(segments, 3); name != "" {
		t.repository = t.project + "/" + name
		return t, meta.ParseRepository(t.repository)
	}
	return t, nil
}

// pathValue returns a decoded segment, or "" if the path is shorter. Backstage encodes a slash twice, and Jenkins once.
func pathValue(segments []string, i int) string {
	if i >= len(segments) {
		return ""
	}
	return unescape(unescape(segments[i]))
}

// unescape decodes one level of URL encoding. It returns malformed text unchanged, which is then not a valid name.
func unescape(text string) string {
	if decoded, err := url.PathUnescape(text); err == nil {
		return decoded
	}
	return text
}

func checkProjectName(name string) error {
	if strings.Contains(name, "/") || meta.ParseRepository(name) != nil {
		return badRequest("got %.80q, expected the name of a project", name)
	}
	return nil
}

// parseQuery validates the names of the parameters, and normalizes Boolean values to "true" and "false".
func (r route) parseQuery(raw string) (url.Values, error) {
	query, err := url.ParseQuery(raw)
	if err != nil || len(raw) > maxQueryBytes {
		return nil, badRequest("expected a query of at most %d bytes in URL encoding", maxQueryBytes)
	}
	accepted := strings.Fields(r.parameters)
	for name, values := range query {
		switch {
		case !slices.Contains(accepted, name):
			return nil, badRequest("Pontoon does not support the parameter %.80q here; supported are %v", name, accepted)
		case len(values) > 1:
			return nil, badRequest("%s: the parameter is repeated", name)
		case strings.HasPrefix(name, "with_"), name == "public":
			on, err := strconv.ParseBool(values[0])
			if err != nil {
				return nil, badRequest("%s: got %.80q, expected true or false", name, values[0])
			}
			values[0] = strconv.FormatBool(on)
		}
	}
	return query, nil
}
