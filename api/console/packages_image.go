package console

import (
	"bufio"
	"cmp"
	"net/http"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/pkgquery"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const imagePackagesPath, sbomPath = "/ui/packages", "/ui/sbom"

// PackagesURL returns the URL of the packages and SBOMs of a tag or digest.
func (r repositoryName) PackagesURL(reference string) string {
	return link(imagePackagesPath, "repository", string(r), "reference", reference)
}

type packagesPage struct {
	Head   imageHead
	Search searchBox
	// Packages is nil if the image has no document with a package.
	Indexing, Documents, Packages element
	ExportURL                     string
}

func (c *Console) imagePackages(v *visit) error {
	image, err := c.describe(v)
	if image == nil {
		return err
	}
	head := c.imageHead(v, "packages", image)
	res, err := invoke(v, c.api.Package.ListPackages, &adminv1.ListPackagesRequest{
		Repository: head.Repository.Name(), Reference: head.Digest, Search: v.query("q"), PageSize: listRows, PageToken: v.query("page"),
	})
	if err != nil {
		return err
	}
	list := &table{Key: "packages.title", Empty: "packages.none.matching", Pager: pagerOf(v, "", res.GetNextPageToken()), Columns: []column{
		{Key: "look.package"}, {Key: "packages.version"}, {Key: "packages.license", Text: true}, {Key: "packages.purl", Wide: true},
	}}
	for _, p := range res.GetPackages() {
		name := anchor(link(packageSearchPath, "name", p.GetName(), "exact", "on"), plain(p.GetName()))
		list.add(p.GetName(), []element{group{name, sourcePackage(p)}, code(p.GetVersion()), plain(p.GetLicense()), code(p.GetPurl())})
	}
	var result element = list
	if v.query("q") != "" && len(res.GetPackages()) == 0 {
		if _, err := pkgquery.Parse(pkgquery.Search{Name: v.query("q")}); err != nil {
			result = note(warn, english(err.Error()))
		}
	}
	hasPackages := slices.ContainsFunc(res.GetDocuments(), func(d *adminv1.PackageDocument) bool { return d.GetPackages() > 0 })
	return v.render("packages_image", packagesPage{
		Head: head, Search: v.search("packages.filter", "repository", "reference"),
		Indexing: indexingNote(res.GetIndexing(), res.GetProblem()), Documents: documentTable(head, res.GetDocuments()),
		Packages:  when(hasPackages, result),
		ExportURL: link(imagePackagesPath+"/export", "repository", head.Repository.Name(), "reference", head.Digest),
	})
}

func documentTable(head imageHead, documents []*adminv1.PackageDocument) *table {
	list := &table{Key: "packages.documents", Empty: "packages.none.list", Columns: []column{
		{Key: "packages.source"}, {Key: "look.platform", Wide: true}, {Key: "look.size", Number: true, Wide: true},
		{Key: "packages.title", Text: true},
	}}
	platforms := map[string][]string{} // the document of an index is listed for each platform
	var distinct []*adminv1.PackageDocument
	key := func(d *adminv1.PackageDocument) string { return cmp.Or(d.GetDigest(), d.GetImage()) + d.GetProblem() }
	for _, d := range documents {
		if platforms[key(d)] == nil {
			distinct = append(distinct, d)
		}
		platforms[key(d)] = append(platforms[key(d)], d.GetPlatform())
	}
	for _, d := range distinct {
		names := slices.Compact(slices.Sorted(slices.Values(platforms[key(d)])))
		content := number(d.GetPackages())
		switch {
		case d.GetSource() == "":
			content = badge(warn, tr("packages.none.platform", plain(cmp.Or(d.GetPlatform(), shortDigest(d.GetImage())))))
		case d.GetProblem() != "":
			content = group{badge(bad, tr("packages.unreadable")), hint(english(d.GetProblem()))}
		case d.GetOmission() != "":
			content = group{content, hint(english(d.GetOmission()))}
		case d.GetPending():
			content = badge(info, tr("packages.pending"))
		}
		format := map[string]string{"spdx": "SPDX", "cyclonedx": "CycloneDX"}[d.GetFormat()]
		source := group{tr("packages.source." + cmp.Or(d.GetSource(), "none")), hint(group{plain(format), shortened(d.GetDigest())})}
		download := link(sbomPath, "repository", head.Repository.Name(), "reference", head.Digest, "document", d.GetDigest())
		list.add(d.GetFileName(), []element{source, stacked(each(names, plain)), byteSize(d.GetSize()), content},
			action{Key: "packages.download", Href: download, Hidden: d.GetFileName() == ""})
	}
	return list
}

func (c *Console) exportImagePackages(v *visit) error {
	req := &adminv1.ListPackagesRequest{Repository: v.query("repository"), Reference: v.query("reference"), PageSize: exportRows}
	return v.sendCSV("image-packages", slices.Concat(packageHeader, []string{"note"}), func(row csvRow) error {
		unread := false
		err := eachPage(func(token string) (string, error) {
			req.PageToken = token
			res, err := invoke(v, c.api.Package.ListPackages, req)
			for _, p := range res.GetPackages() {
				row(packageRecord(p, "")...)
			}
			unread = unread || len(res.GetDocuments()) == 0
			for _, d := range res.GetDocuments() {
				unread = unread || d.GetPending() || d.GetProblem() != "" || d.GetOmission() != ""
			}
			req.Reference = res.GetDigest() // a tag may move
			return res.GetNextPageToken(), err
		})
		if unread {
			row(packageRecord(nil, v.text("packages.unread"))...)
		}
		return err
	})
}

// downloadSBOM responds with a document. Its media type comes from the pusher, so the browser gets a neutral one.
func (c *Console) downloadSBOM(v *visit) error {
	req := &adminv1.DownloadSbomRequest{Repository: v.query("repository"), Reference: v.query("reference"), Document: v.query("document")}
	res, err := invoke(v, c.api.Package.ListPackages,
		&adminv1.ListPackagesRequest{Repository: req.GetRepository(), Reference: req.GetReference(), PageSize: 1})
	i := slices.IndexFunc(res.GetDocuments(), func(d *adminv1.PackageDocument) bool { return d.GetDigest() == req.GetDocument() })
	if i < 0 || req.GetDocument() == "" { // a scan report has no digest
		return cmp.Or(err, newConsoleError(http.StatusNotFound, "packages.none.document"))
	}
	return v.sendFile(res.GetDocuments()[i].GetFileName(), "application/octet-stream", func(out *bufio.Writer) error {
		return invokeStream(v, c.api.Sbom.DownloadSbom, req, func(part *adminv1.DownloadSbomResponse) bool {
			_, err := out.Write(part.GetData())
			return err == nil
		})
	})
}
