package cli

import (
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
)

const harborArtifacts = "GET projects/shop/repositories/app/artifacts"

// harborRequests returns requests to the Harbor-compatible API, each with a part of its response.
func (iso isolation) harborRequests() map[string]string {
	return map[string]string{
		"GET search?q=":                                   "shop/app",
		"GET projects":                                    "shop",
		"HEAD projects?project_name=shop":                 "200",
		"GET repositories":                                "shop/app",
		"GET projects/shop/repositories":                  "shop/app",
		"GET projects/library/repositories":               "library/base",
		harborArtifacts + "?with_scan_overview=true":      "Success",
		harborArtifacts + "/v1":                           iso.shop.image,
		harborArtifacts + "/v1/tags":                      "v1",
		harborArtifacts + "/v1/additions/vulnerabilities": "CVE-2024-3094",
	}
}

// harborResponses returns what the Harbor-compatible API shows to the users of shop, including totals.
func (iso isolation) harborResponses() map[string]bool {
	all := map[string]bool{}
	for request, want := range iso.harborRequests() {
		for _, user := range []string{anonymousUser, shopAuditor, shopAdmin} {
			response := iso.harborResponse(user, request)
			if user == shopAdmin && !strings.Contains(response, want) {
				iso.t.Errorf("%s: got %s, expected %q", request, response, want)
			}
			all[user+request+response] = true
		}
	}
	return all
}

// checkHarborDenials checks that bank looks like a project that does not exist. It adds that name to the users' recent denials.
func (iso isolation) checkHarborDenials() {
	for request := range iso.harborRequests() {
		for _, user := range []string{anonymousUser, shopAuditor, shopAdmin} {
			if !strings.Contains(request, "shop") {
				continue
			}
			bank := iso.harborResponse(user, strings.Replace(request, "shop", "bank", 1))
			absent := iso.harborResponse(user, strings.Replace(request, "shop", "absent", 1))
			if bank != strings.ReplaceAll(absent, "absent", "bank") {
				iso.t.Errorf("%s by %q: got %s for bank, and otherwise %s", request, user, bank, absent)
			}
		}
	}
	for _, d := range iso.bank.digests { // scan reports are stored by digest
		if got := iso.harborResponse(shopAdmin, harborArtifacts+"/"+d+"/additions/vulnerabilities"); !strings.HasPrefix(got, "404") {
			iso.t.Errorf("a digest of bank in a repository of shop: %s", got)
		}
	}
}

func (iso isolation) harborResponse(user, request string) string {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(iso.t.Context(), method, iso.url+auth.HarborAPIPath+path, nil)
	iso.must(err)
	if user != anonymousUser {
		req.SetBasicAuth(user, tenantPassword)
	}
	res, err := http.DefaultClient.Do(req)
	iso.must(err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	iso.must(err)
	iso.checkHidden(user, request, string(body))
	return fmt.Sprintln(res.StatusCode, res.Header.Get("X-Total-Count"), res.Header.Get("Link"), string(body))
}
