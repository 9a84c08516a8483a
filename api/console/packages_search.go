package console

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	packageSearchPath = securityPath + "/packages"
	packageExportPath = packageSearchPath + "/export"
)

func (c *Console) routePackages() {
	c.page(packageSearchPath, c.packageSearchPage)
	c.get(packageExportPath, c.exportPackageSearch)
	c.get(imagePackagesPath, c.imagePackages)
	c.get(imagePackagesPath+"/export", c.exportImagePackages)
	c.get(sbomPath, c.downloadSBOM)
}

func packageQuery(v *visit) *adminv1.SearchPackagesRequest {
	return &adminv1.SearchPackagesRequest{
		Name: v.query("name"), Version: v.query("version"), License: v.query("license"), Exact: v.query("exact") != "",
		Project: strings.ToLower(v.query("project")), Unlisted: v.query("unlisted") != "",
		PageSize: rankingRows, PageToken: v.query("page"),
	}
}

func (c *Console) packageSearchPage(v *visit, _ place) (*page, error) {
	l, req := c.securityList(v), packageQuery(v)
	l.show = showPackages
	fields := formFields{
		{Name: "name", Key: "packages.name"}, {Name: "version", Key: "packages.version"}, {Name: "license", Key: "packages.license"},
		{Name: "project", Key: "look.project"}, {Name: "exact", Key: "packages.exact", Kind: checkField},
	}
	p := &page{Title: v.text("nav.security"), Help: tr("packages.help"), Body: []element{l.tabs(), l.filterForm(packageSearchPath, fields)}}
	if req.GetName()+req.GetVersion()+req.GetLicense() == "" && !req.GetUnlisted() {
		p.Body = append(p.Body, &table{Empty: "packages.start"})
		return p, nil
	}
	res, err := invoke(v, c.api.Package.SearchPackages, req)
	if err != nil {
		return nil, p.renderRejected(v, err)
	}
	coverage := res.GetCoverage()
	list := packageImageTable(res.GetImages(), req.GetUnlisted())
	list.Pager = pagerOf(v, "", res.GetNextPageToken())
	switch {
	case res.GetNextPageToken() != "" || coverage.GetIndexing():
		list.Empty = "security.unfinished"
	case req.GetPageToken() != "":
		list.Empty = "security.none.more"
	case coverage.GetImages() == coverage.GetUnlisted():
		list.Empty = "security.none.searched"
	}
	export := action{Key: "security.export", ID: "export", Href: linkWith(packageExportPath, v.r.URL.Query(), []string{"page", ""})}
	label := "packages.show_unlisted"
	if coverage.GetUnlisted() == 0 {
		label = "packages.show_partial"
	}
	unlisted := when(coverage.GetUnlisted()+coverage.GetPartial()+coverage.GetWithoutPrograms() > 0 && !req.GetUnlisted(),
		anchor(link(packageSearchPath, "unlisted", "1", "project", req.GetProject()), tr(label)))
	p.Body = append(p.Body, packageCoverage(v, coverage).note(english(coverage.GetProblem()), unlisted),
		section{Title: tr(list.Key), Actions: []action{export}, Body: []element{list}})
	return p, nil
}

func indexingNote(indexing bool, problem string) element {
	return when(indexing || problem != "", note(warn, group{tr("packages.indexing"), english(problem)}))
}

func sourcePackage(p *adminv1.Package) element {
	return when(p.GetSource() != "", muted(plain("("+p.GetSource()+")")))
}

func packageImageTable(images []*adminv1.PackageImage, unlisted bool) *table {
	list := &table{Key: "packages.found", Empty: "packages.none.found", Columns: []column{
		{Key: "security.image"}, {Key: "look.tags"}, {Key: "look.last_pull", Wide: true}, {Key: "packages.title", Text: true},
	}}
	if unlisted {
		list.Key, list.Empty, list.Columns = "packages.unlisted", "packages.none.unlisted", list.Columns[:3]
	}
	for _, image := range images {
		name, tags := imageCells(image, repositoryName.PackagesURL)
		lines := each(image.GetPackages(), func(p *adminv1.Package) element {
			return group{plain(p.GetName()), sourcePackage(p), code(p.GetVersion()), muted(plain(p.GetLicense()))}
		})
		found := group{collapsed(lines, findingsInRow), when(image.GetMore(), hint(tr("packages.more")))}
		list.add(image.GetRepository(), []element{name, tags, ago(image.GetLastPull()), found}[:len(list.Columns)])
	}
	return list
}

var packageHeader = []string{"package", "version", "license", "purl"}

func packageRecord(p *adminv1.Package, more ...string) []string {
	return append([]string{p.GetName(), p.GetVersion(), p.GetLicense(), p.GetPurl()}, more...)
}

// exportPackageSearch responds with all results as CSV.
func (c *Console) exportPackageSearch(v *visit) error {
	req := packageQuery(v)
	return v.sendCoveredCSV("packages", slices.Concat(imageHeader, packageHeader), func(row csvRow) (*coverage, error) {
		covered := &adminv1.PackageCoverage{}
		err := eachPage(func(token string) (string, error) {
			req.PageSize, req.PageToken = exportRows, token
			res, err := invoke(v, c.api.Package.SearchPackages, req)
			proto.Merge(covered, res.GetCoverage()) // keeps a gap of any page
			for _, image := range res.GetImages() {
				writePackageImage(v, row, image)
			}
			return res.GetNextPageToken(), err
		})
		return packageCoverage(v, covered), err
	})
}

func writePackageImage(v *visit, row csvRow, image *adminv1.PackageImage) {
	for _, p := range image.GetPackages() {
		row(imageRecord(image, packageRecord(p, "")...)...)
	}
	switch {
	case image.GetMore():
		row(imageRecord(image, packageRecord(nil, v.text("packages.more"))...)...)
	case len(image.GetPackages()) == 0:
		row(imageRecord(image, packageRecord(nil, v.text("packages.incomplete"))...)...)
	}
}
