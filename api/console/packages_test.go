package console

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// unfinishedIndex is a package index that is still indexing, as package.proto describes it. The real index is in a higher layer,
// and chaos/browser tests the pages with it. Every image has one package, and its blobs are its documents.
type unfinishedIndex struct{}

var onlyPackage = []*adminv1.Package{{Name: "@scope/pad", Version: "1.0", License: "MIT"}}

// Search has an empty first page.
func (unfinishedIndex) Search(
	_ context.Context, _ *meta.View, _ func(string) bool, req *adminv1.SearchPackagesRequest, _ int,
) (*adminv1.SearchPackagesResponse, error) {
	res := &adminv1.SearchPackagesResponse{Coverage: &adminv1.PackageCoverage{Images: 7, Unlisted: 2, Indexing: true}}
	switch {
	case req.GetName() != "pad":
	case req.GetPageToken() == "":
		res.NextPageToken = "next"
	default:
		res.Images = []*adminv1.PackageImage{{Repository: "shop/app", Packages: onlyPackage}}
	}
	return res, nil
}

func (unfinishedIndex) List(
	_ context.Context, v *meta.View, d meta.Digest, req *adminv1.ListPackagesRequest, _ int,
) (*adminv1.ListPackagesResponse, error) {
	res := &adminv1.ListPackagesResponse{Digest: d.String(), Packages: onlyPackage, Indexing: true}
	if strings.Contains(req.GetSearch(), ",") { // a list of names matches no package
		res.Packages = nil
	}
	res.Documents = []*adminv1.PackageDocument{{Platform: "linux/s390x", Problem: "the platform linux/s390x has no package list"}}
	row, err := v.Manifest(req.GetRepository(), d)
	for _, blob := range row.GetBlobs() {
		res.Documents = append(res.Documents,
			&adminv1.PackageDocument{Digest: meta.Digest(blob).String(), Source: "referrer", Packages: 1, FileName: "sbom.json"})
	}
	return res, err
}

func TestPackageSearchSaysWhatItHasNotCovered(t *testing.T) {
	s := newImageFixture(t)
	p := s.get(packageSearchPath + "?name=absent")
	p.has("This node is still indexing", "Images without a package list: 2.")
	p.lacks("No package list has a match")
	s.click(s.get(packageSearchPath+"?name=pad"), "Export CSV").exports("package note",
		"'@scope/pad|, |Images searched: 5 of 7., |Images without a package list: 2., |This node is still indexing packages. Results may be incomplete.")
	s.get(packageSearchPath + "?name=pad&project=a/b").wantStatus(http.StatusBadRequest).has("Name or package URL")
}

func TestThePackagesOfAnImageNameAPlatformWithoutAList(t *testing.T) {
	s := newImageFixture(t)
	s.plain("shop/app", "a", "v1")
	p := s.get(shopApp.PackagesURL("v1"))
	p.has("No list for linux/s390x")
	s.click(p, "Export CSV").exports("package note",
		"'@scope/pad|, |An SBOM of this image is missing, was not read or omits packages. The list may be incomplete.")
}

func TestOnlyTheDocumentsOfAReadableImageAreDownloaded(t *testing.T) {
	d, content := imageFixtureOn(t, newLoginHarness), strings.Repeat("<html>", 100_000)
	d.grant("user:ann", "viewer", "shop/**")
	d.logIn("ann")
	download := func(repository, content string) testPage {
		return d.get(link(sbomPath, "repository", repository, "reference", "v1", "document", digest.FromString(content).String()))
	}
	for _, repository := range []string{"shop/app", "bank/app"} {
		fields := map[string]any{"config": d.blob(repository, "text/html", []byte(content)), "layers": []string{}}
		d.manifest(repository, meta.MediaTypeImage, fields, "v1")
	}
	if p := download("shop/app", content); p.body != content || p.header.Get("Content-Disposition") != "attachment; filename=sbom.json" {
		t.Errorf("got %d bytes with %v", len(p.body), p.header)
	}
	d.blob("shop/app", "text/plain", []byte("other"))
	download("shop/app", "other").wantStatus(http.StatusNotFound)
	download("bank/app", content).wantStatus(http.StatusForbidden)
}
