package cli

import (
	"cmp"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/descriptorpb"
)

// largeRequests adds to the requests of the isolation test: expensive variants, and valid requests where that test needs only
// a denial. Each is a path, or an admin method with its request.
const largeRequests = `
/v2/_catalog?n=100
/v2/shop/service-0/tags/list
/ui/?order=largest
/ui/?q=absent
/ui/repositories/shop/service-0
/ui/manifests?repository=shop/service-0
/ui/delete?repository=shop/service-0&tag=dev-5
/ui/delete?repository=shop/service-0
/ui/retention/plan
/ui/storage
/ui/storage?repositories=shop/service-0
/ui/security?project=shop
/ui/security?severity=critical
/ui/security?fixable=on&pulled=on
/ui/security?show=images
/ui/security?q=` + commonCVE + `
/ui/security?q=` + rareCVE + `
/ui/security?q=` + lateCVE + `
/ui/security?q=log4j
/ui/security/packages?name=openssl
/ui/admin/audit?period=8760h&user=user:absent
/ui/projects/shop/audit?export=incomplete
/ui/projects/shop/audit
/ui/sbom?repository=shop/listed&reference=v1&document=$sbom
/ui/admin/users?q=absent
/ui/admin/users/show?name=dev-00000
/ui/admin/users/edit?name=dev-00000
/ui/admin/users/reset?name=dev-00000
/ui/admin/users/totp?name=dev-00000
/ui/admin/users/delete?name=dev-00000
/ui/admin/users/hand-over?name=dev-00000
/ui/admin/users/group/remove?name=vault-staff
/ui/admin/access/remove?name=till-public
/ui/admin/caches/remove?name=shop/hub/**
/ui/projects/crew-0000/members/remove?subject=user:dev-00001
/ui/projects/crew-0000/policies/remove?kind=vulnerability-rule&name=no-critical
DownloadSbom {'repository':'shop/listed','reference':'v1','document':'$sbom'}
DescribeUser {'name':'dev-00000'}
ListUsers {'query':'absent'}
ListRepositories {'order':'ORDER_LARGEST'}
SuggestMembers {'project':'shop','kind':'user','prefix':'zz'}
`

var (
	// listingName finds the listings that lack the option NO_SIDE_EFFECTS.
	listingName = regexp.MustCompile(`^(List|Get|Search|Describe|Explain|Plan|Measure)`)
	// wholeRegistryJobs return totals for which they must read every layer or tag. They are not timed for the admin.
	wholeRegistryJobs = []string{"/ui/admin/gc/plan", "/ui/retention/plan", "/ui/storage?by=tag", "PlanCycle {}", "MeasureSpace {}"}
	// unavailable lists the routes that need not respond with 200.
	unavailable = []string{
		"/", "GET /ui/admin", // an error page and a redirect
		"GET /ui/login/oidc", "GET /ui/login/callback/{provider}", // the registry has no identity provider
		"GET /ui/admin/users/imported/retire", // nor secrets from Harbor
	}
)

// isCSVExport reports whether a request downloads a whole list from the console. It is timed once and has no target, because the
// console holds back the first MiB.
func isCSVExport(request string) bool {
	return strings.Contains(request, "/export?") || strings.Contains(request, "?export=")
}

// requests returns the route or method of each request to time, and the set of all pages and listings.
func (l *largeRegistry) requests() (requests map[string]string, routes map[string]bool) {
	mux, routes := l.consoleRoutes()
	maps.DeleteFunc(routes, func(route string, _ bool) bool { return strings.HasPrefix(route, "POST ") })
	for name, m := range l.methods {
		options, _ := m.Options().(*descriptorpb.MethodOptions)
		if options.GetIdempotencyLevel() == descriptorpb.MethodOptions_NO_SIDE_EFFECTS || listingName.MatchString(name) {
			routes[name] = true
		}
	}
	all := strings.Split(strings.TrimSpace(largeRequests), "\n")
	for _, page := range isolationPages {
		if path, ok := strings.CutPrefix(page.request, "GET "); ok {
			all = append(all, path)
		}
	}
	for table, calls := range isolationCalls(l.t) {
		for _, c := range calls {
			if c.method == "SearchAudit" { // without a page size, it exports all matches
				c.request = strings.Replace("{'pageSize':50,"+cmp.Or(c.request, "{}")[1:], ",}", "}", 1)
			}
			if routes[c.method] || strings.HasSuffix(table, "Reads") {
				all = append(all, c.method+" "+cmp.Or(c.request, "{}"))
			}
		}
	}
	requests = map[string]string{}
	for _, request := range all {
		requests[request], _, _ = strings.Cut(request, " ")
		if strings.HasPrefix(request, "/") {
			_, requests[request] = mux.Handler(httptest.NewRequestWithContext(l.t.Context(), http.MethodGet, request, nil))
		}
	}
	maps.DeleteFunc(routes, func(route string, _ bool) bool { return slices.Contains(unavailable, route) })
	return requests, routes
}
