package console

import (
	"slices"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// coverage has the sentences that say what a search has covered, for its page and its export.
type coverage struct {
	v         *visit
	sentences []string
	// hasGap is true if the search may have missed an image.
	hasGap bool
}

func (c *coverage) addGap(exists bool, key string) {
	if exists {
		c.sentences = append(c.sentences, c.v.text(key))
		c.hasGap = true
	}
}

func (c *coverage) addImages(n int64, key string) {
	if n > 0 {
		c.sentences = append(c.sentences, c.v.text(key, formatNumber(n)))
		c.hasGap = true
	}
}

func accessCoverage(v *visit, access string) *coverage {
	c := &coverage{v: v}
	c.addGap(access == "anonymous", "security.anonymous")
	c.addGap(access == "restricted", "security.restricted")
	return c
}

func (c *coverage) addSearched(images, skipped int64) {
	c.sentences = append(c.sentences, c.v.text("security.searched", formatNumber(images-skipped), formatNumber(images)))
	c.hasGap = c.hasGap || images == 0
}

func scanCoverage(v *visit, scans *adminv1.ScanCoverage) *coverage {
	c := accessCoverage(v, scans.GetAccess())
	c.addSearched(scans.GetImages(), scans.GetUnscanned())
	c.addImages(scans.GetUnscanned()-scans.GetUnsupported(), "security.not_scanned")
	c.addImages(scans.GetUnsupported(), "security.unsupported")
	c.addImages(scans.GetOutdated(), "security.outdated")
	c.addImages(scans.GetTruncated(), "security.truncated_reports")
	c.addGap(scans.GetIncomplete(), "security.incomplete")
	c.addLists(scans.GetPackages(), "security.without_sources")
	return c
}

func packageCoverage(v *visit, lists *adminv1.PackageCoverage) *coverage {
	c := accessCoverage(v, lists.GetAccess())
	c.addSearched(lists.GetImages(), lists.GetUnlisted())
	c.addLists(lists, "packages.coverage")
	c.addImages(lists.GetWithoutPrograms(), "packages.without_programs")
	return c
}

// violationCoverage describes a page of violations. isWhole is true if there is no other page.
func violationCoverage(v *visit, res *adminv1.ListViolationsResponse, isWhole bool) *coverage {
	c, tags := accessCoverage(v, res.GetAccess()), res.GetCovered()
	if isWhole {
		c.sentences = append(c.sentences, v.text("security.checked", formatNumber(tags-res.GetUnchecked()), formatNumber(tags)))
	}
	c.addImages(res.GetUnchecked(), "security.unchecked")
	c.addGap(v.query("severity") != "", "security.filtered")
	return c
}

func (c *coverage) addLists(lists *adminv1.PackageCoverage, unlistedKey string) {
	c.addImages(lists.GetUnlisted(), unlistedKey)
	c.addImages(lists.GetPartial(), "packages.partial")
	c.addImages(lists.GetUnknownVersion(), "packages.unknown_version")
	c.addImages(lists.GetOtherGroup(), "packages.other_group")
	c.addGap(lists.GetAmbiguous(), "packages.ambiguous")
	c.addGap(lists.GetIndexing(), "packages.indexing")
}

// note shows the sentences, followed by more.
func (c *coverage) note(more ...element) element {
	t := info
	if c.hasGap {
		t = warn
	}
	login := when(c.v.user.anonymous(), anchor(c.v.loginLink(), tr("frame.login")))
	return when(len(c.sentences) > 0, note(t, group(slices.Concat(each(c.sentences, plain), more, []element{login}))))
}

// sendCoveredCSV is like sendCSV. It adds the column "note", and a last row for each sentence of the coverage that rows returns.
func (v *visit) sendCoveredCSV(name string, header []string, rows func(csvRow) (*coverage, error)) error {
	return v.sendCSV(name, slices.Concat(header, []string{"note"}), func(row csvRow) error {
		c, err := rows(func(cells ...string) { row(append(cells, "")[:len(header)+1]...) })
		if err != nil {
			return err
		}
		for _, sentence := range c.sentences {
			row(append(make([]string, len(header)), sentence)...)
		}
		return nil
	})
}

// emptyScanList returns the key of the text for an empty list. Only a search of some images may state that nothing was found.
func emptyScanList(c *adminv1.ScanCoverage, nothingFound string) string {
	switch {
	case c.GetPackages().GetIndexing():
		return "security.unfinished"
	case c.GetImages() > c.GetUnscanned():
		return nothingFound
	case c.GetIncomplete():
		return "security.unfinished"
	}
	return "security.none.searched"
}

// emptyViolationList is like emptyScanList, for policy violations.
func (l securityList) emptyViolationList(res *adminv1.ListViolationsResponse) string {
	switch {
	case l.filter.GetSeverity() != "":
		return "security.none.filtered"
	case res.GetUnfinished():
		return "security.none.so_far"
	case res.GetCovered() == res.GetUnchecked():
		return "security.none.checked"
	case res.GetUnchecked() > 0:
		return "security.none.of_checked"
	}
	return "security.none.violations"
}
