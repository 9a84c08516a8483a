package cli

import (
	"bytes"
	"strings"
	"testing"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestAPackageSearchWarnsAboutAnOldNode(t *testing.T) {
	var out bytes.Buffer
	writePackageCoverage(&out, &adminv1.SearchPackagesResponse{Coverage: &adminv1.PackageCoverage{Images: 1}}, false)
	if !strings.Contains(out.String(), "warning: the node's release") {
		t.Errorf("got %q", out.String())
	}
}

func TestASourcePackageAddsNoColumn(t *testing.T) {
	var out bytes.Buffer
	packages := []*adminv1.Package{{Name: "libssl3", Source: "openssl", Version: "3.0"}}
	newTestApp(&out).writePackageImages(&out, []*adminv1.PackageImage{{Packages: packages}}, false)
	if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), "libssl3 3.0") {
		t.Errorf("got %q", out.String())
	}
}
