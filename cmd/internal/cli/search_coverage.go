package cli

import (
	"cmp"
	"fmt"
	"io"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// writePackageCoverage says what a package search has covered.
func writePackageCoverage(w io.Writer, res *adminv1.SearchPackagesResponse, unlisted bool) {
	c := res.GetCoverage()
	summary := fmt.Sprintf("images: %d found, %d in total, %d without a package list", len(res.GetImages()), c.GetImages(), c.GetUnlisted())
	if c.GetUnlisted()+c.GetPartial()+c.GetWithoutPrograms() > 0 && !unlisted {
		summary += "; see `pontoon package search --unlisted`"
	}
	verb.Say(w, "%s", summary)
	if len(res.GetImages()) == 0 && !c.GetIndexing() {
		warnIfNoneSearched(w, c.GetImages(), c.GetUnlisted(), "none has a package list")
	}
	warnAboutAccess(w, c.GetAccess())
	warnAboutLists(w, c, len(res.GetImages()))
	warnAboutImages(w, c.GetWithoutPrograms(),
		"with only Trivy's list, which omits most programs that no package manager installed (such as node in its official image)")
}

// writeScanCoverage says what a vulnerability search has covered.
func writeScanCoverage(w io.Writer, res *adminv1.SearchImagesResponse, req *adminv1.SearchImagesRequest) {
	c, found := res.GetCoverage(), len(res.GetImages())
	if c == nil {
		verb.Say(w, "warning: the node's release does not report which images it searched; see `pontoon vulnerability search --unscanned`")
		return
	}
	summary := fmt.Sprintf("images: %d found, %d in total, %d not scanned, %d unsupported",
		found, c.GetImages(), c.GetUnscanned()-c.GetUnsupported(), c.GetUnsupported())
	if c.GetUnscanned()+c.GetOutdated() > 0 && !req.GetUnscanned() {
		summary += "; see `pontoon vulnerability search --unscanned`"
	}
	verb.Say(w, "%s", summary)
	if c.GetIncomplete() {
		verb.Say(w, "warning: the node is still counting images, so the totals are too low: try again in a minute")
	} else if found == 0 {
		warnIfNoneSearched(w, c.GetImages(), c.GetUnscanned(), "the last scan of each image is missing or failed")
	}
	warnAboutAccess(w, c.GetAccess())
	warnAboutImages(w, c.GetOutdated(),
		"whose scan is outdated, and may lack recent vulnerabilities (see `pontoon status` and `pontoon vulnerability scan --help`)")
	warnAboutImages(w, c.GetTruncated(), "whose report omits the least severe vulnerabilities")
	warnAboutImages(w, c.GetPackages().GetUnlisted(), "without a package list, in which the name of a source package finds nothing")
	warnAboutLists(w, c.GetPackages(), found)
	if found == 0 && req.GetSearch() != "" && c.GetPackages() == nil {
		verb.Say(w, "note: aliases are not resolved: also search for the advisory's other IDs, such as its CVE or GHSA ID")
	}
	if found == 0 && req.GetSearch() != "" {
		verb.Say(w, "note: Trivy skips OS packages from third-party repositories: find them with `pontoon package search NAME`")
	}
}

func warnIfNoneSearched(w io.Writer, images, skipped int64, reason string) {
	if images == 0 {
		reason = "check the project or repository names, and that you may pull from them"
	}
	if images == skipped {
		verb.Say(w, "warning: no image was searched: %s", reason)
	}
}

func warnAboutAccess(w io.Writer, access string) {
	switch access {
	case "":
		verb.Say(w, "warning: the node's release ignores source packages and scan reports, and does not report all gaps: upgrade the node")
	case "anonymous":
		verb.Say(w, "warning: you are not logged in, so only public repositories were searched")
	case "restricted":
		verb.Say(w, "warning: only the repositories that you may pull from were searched")
	}
}

func warnAboutLists(w io.Writer, c *adminv1.PackageCoverage, found int) {
	warnAboutImages(w, c.GetPartial(), "with an incomplete package list")
	warnAboutImages(w, c.GetUnknownVersion(), "that have the package in an unknown version, and may be affected")
	warnAboutImages(w, c.GetOtherGroup(),
		"that have a similar name, or this name in another group or distribution (search for the base name, such as xz for xz-utils)")
	if c.GetAmbiguous() && int64(found) <= c.GetUnknownVersion() {
		verb.Say(w, "warning: the text was read as one package: search for each package and version separately, as NAME or NAME@VERSION")
	}
	warnIfIndexing(w, c.GetIndexing(), c.GetProblem())
}

func warnAboutImages(w io.Writer, n int64, description string) {
	if n > 0 {
		verb.Say(w, "warning: images %s: %d", description, n)
	}
}

func warnIfIndexing(w io.Writer, indexing bool, problem string) {
	if indexing {
		verb.Say(w, "warning: the node is still indexing, so the result may be incomplete: %s", cmp.Or(problem, "try again soon"))
	}
}
