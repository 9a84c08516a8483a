package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestSlowWarningsDoNotBlockAPolicyChange(t *testing.T) {
	f := newAccessFixture(t)
	a := newAccessService(Config{Ledger: f.ledger})
	a.reviewTimeout = 50 * time.Millisecond
	rule := &metav1.Rule{Who: []string{"robot:ci"}, Role: "maintainer"}
	for i := range 1000 { // a billion comparisons
		rule.Repositories, rule.Tags = append(rule.Repositories, fmt.Sprint("pay/p", i)), append(rule.Tags, fmt.Sprint("t", i))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	var warnings []string
	for _, rule.Name = range []string{"first", "renamed"} {
		res, err := a.ApplyPolicy(ctx, &adminv1.ApplyPolicyRequest{Sections: []string{policy.SectionRules}, Policy: &metav1.Policy{Rules: []*metav1.Rule{rule}}})
		if err != nil || ctx.Err() != nil || !res.GetChange().GetApplied() {
			t.Fatal(err, ctx.Err())
		}
		warnings = res.GetChange().GetWarnings()
	}
	if !slices.Contains(warnings, reviewTimeoutWarning) {
		t.Errorf("got %q", warnings)
	}
}

func TestRepeatedGroupIsExpandedOnce(t *testing.T) {
	g, who := groups{"group:g": make([]string, 1000)}, slices.Repeat([]string{"group:g"}, 2000)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	g.expand(who)
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 16<<20 {
		t.Errorf("took %d MiB", (after.TotalAlloc-before.TotalAlloc)>>20)
	}
}

func TestApplyPolicyIsAuthorizedBeforeDecoding(t *testing.T) {
	f, body, w := newAccessFixture(t), strings.NewReader("{}"), httptest.NewRecorder()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, procedure(protoMethods()["ApplyPolicy"]), body)
	r.Header = http.Header{"Content-Type": {"application/json"}, "Who": {"dev"}}
	Remote(f.services, f).ServeHTTP(w, r)
	if w.Code != http.StatusForbidden || body.Len() != 2 {
		t.Errorf("got %d, with %d bytes left", w.Code, body.Len())
	}
	long := strings.Repeat(" ", maxRequestBytes)
	f.want("lead", "ApplyPolicy", long+with(dry, rulesOf()))
	f.want("dev", "ListTokens", long+"{}", "resource_exhausted")
}

func TestInvalidTokenIsNotProposed(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) {
		c.Ledger = hookedLedger{Ledger: c.Ledger, propose: func() { t.Error("it was proposed") }}
	})
	for _, field := range []string{"'description':'%s'", "'role':'%s'", "'repositories':['%s']"} {
		f.want("dev", "CreateToken", "{"+fmt.Sprintf(field, strings.Repeat("x", 1000))+"}", "invalid_argument")
	}
}

func TestReviewScopeComparesOnlyMatchingPrefixes(t *testing.T) {
	var patterns []string
	for i := range 1000 {
		patterns = append(patterns, fmt.Sprintf("pay/p%d/**", i))
	}
	w, compared := newReviewScope(patterns), 0
	for _, p := range patterns {
		w.anyPattern(p, func(_, _ string) bool { compared++; return false })
	}
	if compared != len(patterns) {
		t.Errorf("%d comparisons", compared)
	}
}
