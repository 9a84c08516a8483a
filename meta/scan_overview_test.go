package meta

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (c *admissionFixture) summarize() {
	_, err := c.view().PrepareOverview("", math.MaxInt)
	c.must(err)
}

func (c *admissionFixture) browser() Browser {
	v := c.view()
	return v.Browse(v.rules.For(policy.Identity{}, nil))
}

// newSummarizedFixture has enough images in a/app for precomputed totals. Each has CVE-low, which every second can fix.
func newSummarizedFixture(t *testing.T) (c *admissionFixture, images []Digest) {
	c = newAdmissionFixture(t, "")
	for i := range 2 * minPrecomputed {
		images = append(images, c.scan(c.image(fmt.Sprint(i)), vulnerability("CVE-low", "low", []string{"", "2"}[i%2])))
	}
	c.tidyAll()
	c.summarize()
	return c, images
}

//test:no-replay
func TestPrecomputedTotalsFollowChangesAndFilters(t *testing.T) {
	c, images := newSummarizedFixture(t)
	want := func(q OverviewQuery, want string) {
		t.Helper()
		q.Spent = func() bool { return false }
		b := c.browser()
		o, err := b.Overview(q)
		c.must(err)
		got := fmt.Sprint(o.Totals.Vulnerable, " of ", o.Totals.Images)
		for _, f := range o.Findings {
			got += fmt.Sprint(" ", f.ID, "=", f.Images)
		}
		if got != want {
			t.Errorf("got %q, expected %q", got, want)
		}
		var ranking []string
		for i := range int(o.Totals.Vulnerable) {
			image, counts, err := o.Image(b.v, i)
			c.must(err)
			ranking = append(ranking, fmt.Sprintf("%016x %s %s", ^counts.weight(), image.Repository, image.Digest))
		}
		if !slices.IsSorted(ranking) || len(slices.Compact(ranking)) != int(o.Totals.Vulnerable) {
			t.Errorf("the ranking is unsorted or repeats an image: %q", ranking)
		}
	}
	want(OverviewQuery{}, "128 of 128 CVE-low=128")
	want(OverviewQuery{Fixable: true}, "64 of 128 CVE-low=64")
	c.scan(images[0], inPackage("CVE-high", "curl", "high"), inPackage("CVE-high", "libcurl", "high"))
	for i := range 30 {
		c.must(c.put(fmt.Sprint("b/app", i), images[i%2]))
	}
	c.remove(images[2])
	want(OverviewQuery{}, "157 of 157 CVE-low=141 CVE-high=16")
	want(OverviewQuery{Severity: metav1.Severity_SEVERITY_HIGH}, "16 of 157 CVE-high=16")
	want(OverviewQuery{Scope: Scope{Project: "a"}}, "127 of 127 CVE-low=126 CVE-high=1")
	want(OverviewQuery{Scope: Scope{Project: "b"}}, "30 of 30 CVE-high=15 CVE-low=15")
}

//test:no-replay
func TestSummariesRuleOutOnlyImagesThatCannotMatch(t *testing.T) {
	c, images := newSummarizedFixture(t)
	outOfTime := ImageQuery{SearchQuery: SearchQuery{Size: 1, Spent: func() bool { return true }}, Text: "curl", lookups: 1, reports: 1}
	if page, err := c.browser().Images(outOfTime, c.wall); err != nil || page.Next != "" {
		t.Errorf("a search without matches has read reports: got %v, %v", page, err)
	}
	finds := func(text, want string) {
		t.Helper()
		c.finds("", ImageQuery{Text: text}, want)
		c.summarize()
		c.finds("", ImageQuery{Text: text}, want)
	}
	c.scan(images[0], inPackage("CVE-1", "curl", "high"), inPackage("CVE-1", "wget", "low"))
	finds("wget", "a/app:=CVE-1")
	suppressed := inPackage("CVE-2", "bash", "low")
	suppressed.VexHonoured = true
	c.report(&metav1.PutReport{Repository: app, Digest: c.image("vex").Bytes(), Scanner: "s", Add: []*metav1.Finding{suppressed}})
	finds("CVE-2", "a/app:=CVE-2")
	c.must(c.put("b/app", images[1]))
	c.summarize()
	c.must(c.put("b/app", images[0]))
	finds("curl", "a/app:=CVE-1 b/app:=CVE-1")

	older := c.browser()
	c.scan(images[0])
	finds("curl", "")
	query := ImageQuery{SearchQuery: SearchQuery{Size: 9, Spent: func() bool { return false }}, Text: "curl"}
	if page, err := older.Images(query, c.wall); err != nil || len(page.Items) != 2 {
		t.Errorf("a view that is older than the summaries got %v, %v", page, err)
	}
}

//test:no-replay
func TestPullsOutdateOnlyTheOverviewOfPulledImages(t *testing.T) {
	c, images := newSummarizedFixture(t)
	other := c.build("other")
	c.must(c.put("b/app", other))
	c.report(&metav1.PutReport{Repository: "b/app", Digest: other.Bytes(), Scanner: "s"})
	c.wall += hour
	pulls := []*metav1.PullCount{{Repository: app, Digest: images[0].Bytes(), Count: 1}}
	c.must(c.do(&metav1.Command{Kind: &metav1.Command_AddPulls{AddPulls: &metav1.AddPulls{Pulls: pulls}}}))
	o, err := c.browser().Overview(OverviewQuery{Scope: Scope{Project: "a"}, Spent: func() bool { return true }})
	if err != nil || o.Incomplete || int(o.Totals.Images) != len(images) {
		t.Errorf("without time to read, got %+v, %v", o.Totals, err)
	}
	o, err = c.browser().Overview(OverviewQuery{PulledSince: c.wall - hour/2, Spent: func() bool { return false }})
	if err != nil || o.Totals.Images != 1 {
		t.Errorf("for the pulled images, got %+v, %v", o.Totals, err)
	}
}

//test:no-replay
func TestSummariesRuleOutAVulnerabilityInTwoPackagesByItsSeverity(t *testing.T) {
	c, images := newSummarizedFixture(t)
	for _, d := range images[:2] {
		c.scan(d, inPackage("CVE-1", "curl", "high"), inPackage("CVE-1", "wget", "high"))
	}
	c.summarize()
	q := ImageQuery{SearchQuery: SearchQuery{Size: 1, Spent: func() bool { return true }}, Severity: metav1.Severity_SEVERITY_CRITICAL}
	if page, err := c.browser().Images(q, c.wall); err != nil || page.Next != "" {
		t.Errorf("a search without matches has read reports: got %v, %v", page, err)
	}
	c.finds("", ImageQuery{Text: "wget", Severity: metav1.Severity_SEVERITY_HIGH}, "a/app:=CVE-1 a/app:=CVE-1")
}

//test:no-replay
//test:norace
func TestASearchDoesNotCompareTheVulnerabilitiesOfOtherProjects(t *testing.T) {
	c, images := newSummarizedFixture(t)
	var many []*metav1.Finding
	for i := range 1000 {
		many = append(many, inPackage(fmt.Sprint("CVE-", i), "curl", "high"))
	}
	c.scan(images[0], many...)
	c.must(c.put("b/app", images[1]))
	c.summarize()
	b, q := c.browser(), SearchQuery{Scope: Scope{Project: "b"}, Size: 1, Spent: func() bool { return false }}
	allocations := testing.AllocsPerRun(5, func() { // each comparison allocates
		_, err := b.Images(ImageQuery{SearchQuery: q, Text: "wget"}, c.wall)
		c.must(err)
	})
	if int(allocations) >= len(many) {
		t.Errorf("got %v allocations", allocations)
	}
}
