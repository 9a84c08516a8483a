package cli

import (
	"cmp"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type packageClient = adminv1connect.PackageServiceClient

var packageService = newService(adminv1connect.NewPackageServiceClient)

func newPackage(a *app) *cobra.Command {
	return withManualPage("package-search",
		group("package", "Find packages and licenses in images, from their SBOMs", newPackageSearch(a), newPackageList(a)))
}

func newPackageSearch(a *app) *cobra.Command {
	req := &adminv1.SearchPackagesRequest{PageSize: 1000}
	cmd := &cobra.Command{
		Use: "search [NAME|PURL]", Short: "Find every image with a package or a license",
		Long: "Find the images, tagged or not, that contain a package, whether or not it has a vulnerability. NAME is matched by\n" +
			"words, so log4j finds org.apache.logging.log4j:log4j-core. Case is ignored, and * matches any text.\n" +
			"The name of a source package finds the packages that are built from it: openssl finds libssl3.\n\n" +
			"Only images with a complete SBOM are fully searched. Use --unlisted to list the others.",
		Example: "  pontoon package search log4j --version '2.14.*'\n  pontoon package search pkg:npm/axios@1.6.0\n" +
			"  pontoon package search --license 'AGPL-*' --project team\n  pontoon package search --unlisted",
		Args: rangeArgs(0, 1), PreRunE: nonEmptyFlags("version", "license", "project", "repositories"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name = strings.TrimSpace(cmp.Or(args...))
			needsName := len(args) > 0 || (req.GetLicense() == "" && !req.GetUnlisted())
			if req.GetName() == "" && needsName {
				return usageErrorf(cmd, "expected the name of a package, a package URL, --license or --unlisted")
			}
			all, err := callPages(cmd.Context(), a, packageService, packageClient.SearchPackages, req)
			if err != nil {
				return err
			}
			err = a.show(all, func(w io.Writer) { a.writePackageImages(w, all.GetImages(), req.GetUnlisted()) })
			writePackageCoverage(cmd.ErrOrStderr(), all, req.GetUnlisted())
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&req.Version, "version", "", "find only this `VERSION`, or the versions that match a pattern such as '2.*'")
	f.StringVar(&req.License, "license", "", "find only packages with this `LICENSE`, also inside SPDX expressions")
	f.BoolVar(&req.Exact, "exact", false, "match the whole name, with or without its group, instead of words")
	f.StringVar(&req.Project, "project", "", "search only this `PROJECT`")
	f.StringVar(&req.Repositories, "repositories", "", "search only the repositories that match this name or `PATTERN`")
	f.BoolVar(&req.Unlisted, "unlisted", false, "list the images without a complete package list instead")
	return cmd
}

func (a *app) writePackageImages(w io.Writer, images []*adminv1.PackageImage, unlisted bool) {
	header := "REPOSITORY\tDIGEST\tPLATFORM\tTAGS\tLAST PULL"
	if !unlisted {
		header += "\tPACKAGE\tVERSION\tLICENSE"
	}
	var rows [][]string
	for _, image := range images {
		tags, pulled := cmp.Or(strings.Join(image.GetTags(), ","), "-"), a.formatTimeOrNever(image.GetLastPull())
		if image.GetTruncated() {
			tags += ",..."
		}
		row := func(cells ...string) {
			imageCells := []string{image.GetRepository(), shortDigest(image.GetDigest()), reportText(image.GetPlatform()), tags, pulled}
			rows = append(rows, append(imageCells, cells...))
		}
		if unlisted {
			row()
		}
		for _, p := range image.GetPackages() {
			row(reportText(p.GetName()), reportText(p.GetVersion()), reportText(p.GetLicense()))
		}
		if image.GetMore() {
			row("(and more)", "-", "-")
		}
	}
	a.writeTable(w, header, rows)
}

func newPackageList(a *app) *cobra.Command {
	req := &adminv1.ListPackagesRequest{PageSize: 500}
	cmd := &cobra.Command{
		Use: "list REPOSITORY:TAG|REPOSITORY@DIGEST", Short: "List the packages of an image",
		Long: "List the packages in the SBOMs of an image, and report the SBOMs that cannot be read. The platforms of a\n" +
			"multi-platform image are merged.",
		Example: "  pontoon package list team/app:v1\n  pontoon package list team/app:v1 --search gpl -o json",
		Args:    rangeArgs(1, 1), PreRunE: nonEmptyFlags("search"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Repository, req.Reference, err = parseImageOrPattern(cmd, args[0], true); err != nil {
				return err
			}
			all := &adminv1.ListPackagesResponse{}
			err = forEachPage(func(token string) (string, error) {
				req.PageToken = token
				page, err := call(cmd.Context(), a, packageService, packageClient.ListPackages, req)
				req.Reference = page.GetDigest() // the tag may move
				all.Digest, all.Documents, all.Packages = page.GetDigest(), page.GetDocuments(), append(all.Packages, page.GetPackages()...)
				all.Indexing, all.Problem = all.GetIndexing() || page.GetIndexing(), cmp.Or(all.GetProblem(), page.GetProblem())
				return page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			warnAboutDocuments(cmd.ErrOrStderr(), all)
			return a.show(all, func(w io.Writer) {
				var rows [][]string
				for _, p := range all.GetPackages() {
					rows = append(rows, []string{
						reportText(p.GetName()), reportText(p.GetVersion()), reportText(p.GetPurl()), reportText(p.GetLicense()),
					})
				}
				a.writeTable(w, "PACKAGE\tVERSION\tPURL\tLICENSE", rows)
			})
		},
	}
	cmd.Flags().StringVar(&req.Search, "search", "", "list only the packages whose name, package URL or license contains this `TEXT`")
	return cmd
}

func warnAboutDocuments(w io.Writer, res *adminv1.ListPackagesResponse) {
	if len(res.GetDocuments()) == 0 {
		verb.Say(w, "warning: the image has no package list: attach an SBOM, or scan it with Trivy")
	}
	for _, d := range res.GetDocuments() {
		if problem := cmp.Or(d.GetProblem(), d.GetOmission()); problem != "" {
			verb.Say(w, "warning: %s: %s", strings.TrimSpace("SBOM "+d.GetDigest()), reportText(problem))
		}
	}
	warnIfIndexing(w, res.GetIndexing(), res.GetProblem())
}
