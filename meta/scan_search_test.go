package meta

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func inPackage(id, name, severity string) *metav1.Finding {
	f := vulnerability(id, severity, "")
	f.Package = name
	return f
}

// search returns the images that a user finds, as REPOSITORY:TAGS=IDS. It reads them with each strategy, with pages that
// are full and pages that run out of time, and checks that all agree.
func (c *admissionFixture) search(user string, q ImageQuery) string {
	c.Helper()
	var results []string
	for _, limits := range [][5]int{{0, 0, 100, 0}, {1, 0, 100, 0}, {1, 1, 100, 0}, {1, 0, 1, 0}, {1, 1, 1, 0}, {1, 0, 100, 1}, {1, 0, 100, 1, 1}} {
		q.reports = limits[4]
		q.lookups, q.steps, q.Size, q.Spent = limits[0], limits[1], limits[2], func() bool { return limits[3] == 1 }
		var found []string
		for more := true; more; more = q.Token != "" {
			v := c.view()
			rights := v.rules.For(policy.Identity{Subject: user}, nil)
			page, err := v.Browse(rights).Images(q, c.wall)
			c.must(err)
			if repository, _, _ := strings.Cut(page.Next, "@"); repository != "" && !rights.Allows(policy.Pull, repository) {
				c.Errorf("%s got the token %s", user, page.Next)
			}
			for _, image := range page.Items {
				var ids []string
				for _, m := range image.Matches {
					ids = append(ids, strings.TrimSpace(m.GetId()+" "+m.Exemption))
				}
				found = append(found, image.Repository+":"+strings.Join(image.Tags, ",")+"="+strings.Join(ids, ","))
			}
			q.Token = page.Next
		}
		slices.Sort(found)
		results = append(results, strings.Join(found, " "))
	}
	if len(slices.Compact(slices.Clone(results))) > 1 {
		c.Errorf("the strategies disagree about %q: %q", q.Text, results)
	}
	return results[0]
}

func (c *admissionFixture) finds(user string, q ImageQuery, want string) {
	c.Helper()
	if got := c.search(user, q); got != want {
		c.Errorf("%s searched for %q and got %q, expected %q", user, q.Text, got, want)
	}
}

func (c *admissionFixture) tidyAll() {
	for range 100 {
		chores, err := c.view().Chores()
		if c.must(err); len(chores) == 0 {
			return
		}
		c.must(c.text(`tidy {}`))
	}
	c.Fatal("Tidy does not finish")
}

func TestSearchFindsEveryVisibleImage(t *testing.T) {
	const root, ann = "user:root", "user:ann"
	c := newAdmissionFixture(t, "")
	c.must(c.text(`apply_policy {sections: "rules" end_initial: true policy {
		rules {name: "root" who: "user:root" role: "admin" repositories: "**"}
		rules {name: "ann" who: "user:ann" role: "viewer" repositories: "a/**" repositories: "c/*x"}}}`))
	xz := c.scan(c.image("xz"), inPackage("CVE-1", "xz-utils", "critical"), inPackage("RHSA-2:3: a title", "glibc", "low"))
	java := c.scan(c.image("java"), inPackage("CVE-12", "org.apache.logging:log4j-core", "high"))
	c.must(c.put(app, c.indexOf(c.indexOf(xz, c.scan(c.image("clean")), c.attestation("a"))), "v1"))
	for _, repository := range []string{"b/app", "c/box", "c/hidden", "alpine"} {
		c.must(c.put(repository, xz, "t"))
	}
	c.must(c.put("c/box", c.build("new"), "new"))
	for round := range 3 { // before and after the index is known to be complete, and with summaries
		if round == 2 {
			c.summarize()
		}
		c.finds(root, ImageQuery{Text: " cve-1 "}, "a/app:v1=CVE-1 alpine:t=CVE-1 b/app:t=CVE-1 c/box:t=CVE-1 c/hidden:t=CVE-1")
		c.finds(ann, ImageQuery{Text: "XZ"}, "a/app:v1=CVE-1 c/box:t=CVE-1")
		c.finds(ann, ImageQuery{Text: "xz", SearchQuery: SearchQuery{Scope: Scope{Project: "b"}}}, "")
		c.finds(root, ImageQuery{Text: "rhsa-2:3", SearchQuery: SearchQuery{Scope: Scope{Project: "library"}}}, "alpine:t=RHSA-2:3: a title")
		c.finds(root, ImageQuery{Text: "xz", SearchQuery: SearchQuery{Scope: Scope{"c", "c/h*"}}}, "c/hidden:t=CVE-1")
		c.finds(ann, ImageQuery{Text: "log4j-core"}, "a/app:=CVE-12")
		c.finds(ann, ImageQuery{Text: "api log4j"}, "")
		for _, text := range []string{"pkg:maven/org.apache.logging/log4j-core", "log4*", "log4j-core@*"} {
			c.finds(ann, ImageQuery{Text: text}, "a/app:=CVE-12")
		}
		c.finds(ann, ImageQuery{Text: "glibc", Severity: metav1.Severity_SEVERITY_MEDIUM}, "")
		c.finds(ann, ImageQuery{Severity: metav1.Severity_SEVERITY_HIGH}, "a/app:=CVE-12 a/app:v1=CVE-1 c/box:t=CVE-1")
		c.finds(ann, ImageQuery{Unscanned: true}, "c/box:new=")
		c.tidyAll()
	}

	v := c.view()
	outOfTime := SearchQuery{Size: 1, Spent: func() bool { return true }}
	if page, err := v.Browse(v.rules.For(policy.Identity{Subject: root}, nil)).Images(ImageQuery{SearchQuery: outOfTime, Text: "log4j"}, c.wall); len(page.Items) != 1 || page.Next != "" {
		t.Errorf("images that the index rules out used up the time: got %v, %v", page, err)
	}

	c.must(c.exempt(`id: "CVE-1" repositories: "a/**"`))
	statement := inPackage("CVE-1", "xz-utils", "critical")
	statement.VexHonoured = true
	c.report(&metav1.PutReport{Repository: "c/box", Digest: xz.Bytes(), Scanner: "s", Attachments: &metav1.AttachmentReport{
		Documents: []*metav1.Document{{Kind: "vex"}}, Statements: []*metav1.Finding{statement},
	}})
	c.finds(ann, ImageQuery{Severity: metav1.Severity_SEVERITY_CRITICAL}, "a/app:v1=CVE-1 e")
	c.finds(ann, ImageQuery{Text: "CVE-1"}, "a/app:v1=CVE-1 e c/box:t=CVE-1")

	c.scan(java, inPackage("CVE-13", "spring", "low"))
	c.finds(ann, ImageQuery{Text: "log4j"}, "")
	c.finds(ann, ImageQuery{Text: "spring"}, "a/app:=CVE-13")
	c.must(c.text(`set_scanners {scanners {name: "s" repositories: "a/**"}}`))
	c.finds(ann, ImageQuery{Text: "xz"}, "a/app:v1=CVE-1 e")
	c.finds(ann, ImageQuery{Unscanned: true}, "c/box:new= c/box:t=")
	c.remove(java)
	c.wall += 8 * units.Day
	if c.tidyAll(); c.rowsIn(rangeSearchTerms) != 1 {
		t.Errorf("%d reports have search terms, expected 1", c.rowsIn(rangeSearchTerms))
	}
}

func newAdmissionFixtureOfVersion(t *testing.T, version uint32) *admissionFixture {
	c := &admissionFixture{T: t, wall: 20_000 * units.Day, pushed: map[Digest]*metav1.PutManifest{}}
	var err error
	c.store, err = kv.OpenMemory()
	c.must(err)
	state, err := Open(c.store)
	c.must(err)
	c.Solo = &Solo{state: state, now: func() int64 { return c.wall }, began: c.wall}
	t.Cleanup(func() { closed(t, errors.Join(c.Close(), c.store.Close())) })
	c.must(c.text(`init_cluster {cluster_id: "old" epoch: "old" incarnation: 1 version: %d}`, version))
	settings := DefaultSettings()
	settings.SparseImages = true
	c.must(c.openTerm(c.Context(), 1, settings))
	c.must(c.text(`set_scanners {scanners {name: "s"}}`))
	return c
}

//test:norace
func TestSearchFindsReportsFromBeforeTheUpgrade(t *testing.T) {
	c := newAdmissionFixtureOfVersion(t, version9)
	var want []string
	for i := range 5 {
		d := c.scan(c.image(fmt.Sprint(i)), append(vulnerabilities(cleanupStep*findingsPerWork/8), inPackage("CVE-old", "curl", "low"))...)
		c.must(c.put(app, d, fmt.Sprint("v", i)))
		want = append(want, fmt.Sprintf("a/app:v%d=CVE-old", i))
	}
	for i := range cleanupStep {
		c.scan(c.image(fmt.Sprint("clean", i)))
	}
	check := func(indexed bool) {
		t.Helper()
		if c.finds("", ImageQuery{Text: "curl"}, strings.Join(want, " ")); c.view().searchIndexed() != indexed {
			t.Errorf("indexed is not %v", indexed)
		}
	}
	c.tidyAll()
	if check(false); c.rowsIn(rangeSearchTerms, rangeSearchBackfill) > 0 {
		t.Error("version 9 wrote search terms")
	}
	c.expect(c.text(`request_scan {request {repositories: "a/**"}}`), "unsupported", "finalize the upgrade")
	c.must(c.text(`raise_version {version: %d}`, version10))
	check(false)
	c.must(c.text(`tidy {}`))
	check(false)
	c.tidyAll()
	check(true)
}

func TestScanRequestsAreLimitedForEachProject(t *testing.T) {
	c := newAdmissionFixture(t, "")
	for i := range maxScanRequests {
		c.must(c.text(`request_scan {request {repositories: "a/app%d"}}`, i))
	}
	c.must(c.text(`request_scan {request {repositories: "a/app0"}}`))
	c.expect(c.text(`request_scan {request {repositories: "a/**"}}`), "quota", "a has the maximum of 20")
	c.must(c.text(`request_scan {request {repositories: "b/**"}}`))
	c.must(c.text(`finish_scan {request {repositories: "a/app0" asked {index: 1}}}`))
	c.expect(c.text(`request_scan {request {repositories: "a/**"}}`), "quota")
	all, err := c.view().ScanRequests(func(*metav1.ScanRequest) bool { return true })
	c.must(err)
	c.must(c.do(&metav1.Command{Kind: &metav1.Command_FinishScan{FinishScan: &metav1.FinishScan{Request: all[0]}}}))
	c.must(c.text(`request_scan {request {repositories: "a/**"}}`))
	c.expect(c.text(`request_scan {request {repositories: "b/**" project: "a"}}`), "invalid")
}
