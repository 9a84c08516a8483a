package pkgindex

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/pontoon-registry/pontoon/meta"
)

func components(list string) string { return imageBOM + list + "]}" }

func withURL(name, purl string) string {
	return components(fmt.Sprintf(`{"name":%q,"purl":%q}`, name, purl))
}

// spdxImage is the package that describes the image itself.
const spdxImage = `{"name":"image","primaryPackagePurpose":"CONTAINER"},`

func spdx2(packages, more string) string {
	return `{"spdxVersion":"SPDX-2.3","packages":[` + packages + "]" + more + "}"
}

func spdxURL(name, purl string) string {
	return fmt.Sprintf(`{"name":%q,"externalRefs":[{"referenceType":"purl","referenceLocator":%q}]}`, name, purl)
}

// spdx3 follows https://spdx.github.io/spdx-spec/v3.0.1/. It has forward references, nested elements and a cycle.
const spdx3 = `{"@context":"https://spdx.org/rdf/3.0.1/spdx-context.jsonld","@graph":[
	{"type":"Relationship","relationshipType":"hasDeclaredLicense","from":"urn:a","to":["urn:set"]},
	{"type":"software_Package","spdxId":"urn:a","name":"a","software_packageVersion":"1.2","software_packageUrl":"pkg:npm/first"},
	{"type":"expandedlicensing_DisjunctiveLicenseSet","spdxId":"urn:set","expandedlicensing_member":["https://spdx.org/licenses/MIT",
		{"type":"simplelicensing_LicenseExpression","spdxId":"urn:l","simplelicensing_licenseExpression":"ISC"},"urn:set"]},
	{"type":"software_Package","spdxId":"urn:image","name":"image","software_primaryPurpose":"container"},
	{"type":"software_Sbom","element":[{"type":"ai_AIPackage","name":"b",
		"externalIdentifier":[{"type":"ExternalIdentifier","externalIdentifierType":"packageUrl","identifier":"pkg:npm/second"}]}]}]}`

func TestPackagesAreFoundAsAdvisoriesNameThem(t *testing.T) {
	const xz = `name: "xz@5.6"; name: "xz-utils" exact: true; purl: "pkg:deb/debian/xz-utils@5.6.0-2?arch=source"`
	for name, c := range map[string]struct{ document, requests string }{
		"source in URL":  {withURL("liblzma5", "pkg:deb/debian/liblzma5@9?arch=all&upstream=xz-utils%405.6.0-2"), xz},
		"source in SPDX": {spdx2(spdxImage+`{"name":"liblzma5","versionInfo":"9","sourceInfo":"built package from: xz-utils 5.6.0-2"}`, ""), xz},
		"source in tag-value": {
			"SPDXVersion: SPDX-2.3\nPackageName: image\nPrimaryPackagePurpose: CONTAINER\n" +
				"PackageName: liblzma5\nPackageSourceInfo: <text>built package from: xz-utils 5.6.0-2</text>", xz,
		},
		"source in property": {components(`{"name":"liblzma5","version":"5.6.0-2","purl":"pkg:deb/debian/liblzma5",
			"properties":[{"name":"aquasecurity:trivy:SrcName","value":"xz-utils"}]}`), xz},
		"source RPM":           {withURL("libblkid", "pkg:rpm/rhel/libblkid@2.37-1?upstream=util-linux-2.37-1.src.rpm"), `purl: "pkg:rpm/redhat/util-linux@0:2.37"`},
		"Python":               {withURL("jaraco.context", "pkg:pypi/jaraco.context"), `purl: "pkg:pypi/jaraco-context"; name: "Jaraco_Context" exact: true`},
		"name in URL":          {withURL("Python Imaging Library", "pkg:pypi/pillow"), `name: "pillow"`},
		"Go subpath":           {withURL("jwt", "pkg:golang/a.io/b/jwt@v5.2.1#v5"), `purl: "pkg:golang/a.io/b/jwt/v5@v5.2.1"`},
		"Go module":            {withURL("jwt", "pkg:golang/a.io/b/jwt/v5@v5.2.1"), `purl: "pkg:golang/a.io/b/jwt@v5.2.1#v5"`},
		"Go package":           {withURL("a.io/x/crypto", "pkg:golang/a.io/x/crypto"), `name: "a.io/x/crypto/ssh"; purl: "pkg:golang/a.io/x/crypto/ssh/agent"`},
		"Go library":           {withURL("stdlib", "pkg:golang/stdlib@1.22.1"), `name: "net/http"; purl: "pkg:golang/crypto/tls"`},
		"license with a comma": {components(`{"name":"a","licenses":[{"license":{"name":"GPL, version 2"}}]}`), `license: "GPL, version 2"`},
		"unknown group":        {withURL("ldap", "pkg:maven/ldap/ldap@3"), `name: "org.acme:ldap"; purl: "pkg:maven/org.acme/ldap@3"`},
		"no URL":               {bom("org.acme:ldap@3"), `purl: "pkg:maven/org.acme/ldap@3"; purl: "pkg:maven/ldap"`},
		"downgrade":            {bom("xz@5.6.1+really5.4.5-1"), `name: "xz@5.4"; name: "xz@5.*.5"; name: "xz@5.6.1"`},
		"unknown version":      {bom("log4j@UNKNOWN"), `name: "log4j" version: "2.14"`},
		"license reference": {spdx2(spdxImage+`{"name":"a","licenseDeclared":"LicenseRef-01"}`,
			`,"hasExtractedLicensingInfos":[{"licenseId":"LicenseRef-01","name":"GNU-AFFERO-GPL-3.0"}]`),
			`license: "*GPL*"; license: "AGPL-3.0"; license: "LicenseRef-01"`},
		"license evidence":   {components(`{"name":"a","evidence":{"licenses":[{"license":{"id":"ISC"}}]}}`), `license: "ISC"`},
		"license name":       {components(`{"name":"a","licenses":[{"license":{"name":"GNU GPLv2"}}]}`), `license: "GPL"; license: "GPL-2.0"`},
		"unused field":       {components(`{"name":"a","patentAssertions":[{"asserter":"vendor"}]}`), `name: "a"`},
		"large unused field": {spdx2(spdxImage+`{"hasFiles":[`+strings.Repeat(`"a\"]},",`, 1<<19)+`""],"name":"a"}`, ""), `name: "a"`},
		"SPDX 3":             {spdx3, `purl: "pkg:npm/first@1.2" license: "MIT AND ISC"; purl: "pkg:npm/second"`},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(r *registry) {
				r.attach("app", r.image("app", "v1"), c.document)
				r.attach("app", r.image("app", "other"), withURL("other", "pkg:npm/other"))
				for request := range strings.SplitSeq(c.requests, ";") {
					r.finds(request, "[app:v1] 2/0/0")
				}
			})
		})
	}
}

func TestADocumentWithoutTheImagesContentsIsNoCompleteList(t *testing.T) {
	const subject = `{"bomFormat":"CycloneDX","metadata":{"component":{"name":"a","purl":"pkg:npm/a"}}`
	images := spdxURL("a", "pkg:oci/a") + "," + spdxURL("base", "pkg:oci/base")
	for name, c := range map[string]struct{ document, counts string }{
		"index":            {spdx2(images+`,{"name":"git","primaryPackagePurpose":"SOURCE"}`, ""), "1/1/0"},
		"system":           {components(`{"name":"a","type":"operating-system"}`), "1/1/0"},
		"VEX":              {subject + `,"vulnerabilities":[]}`, "1/1/0"},
		"subject":          {spdx2(`{"name":"a"}`, `,"documentDescribes":["SPDXRef-a"]`), "1/1/0"},
		"ko":               {spdx2(images+","+spdxURL("b", "pkg:golang/b.io/b"), ""), "1/0/1"},
		"no sources":       {withURL("liba3", "pkg:deb/debian/liba3"), "1/0/1"},
		"SPDX application": {spdx2(`{"name":"a"},{"name":"b"}`, `,"documentDescribes":["SPDXRef-a"]`), "1/0/1"},
		"directory":        {`{"bomFormat":"CycloneDX","metadata":{"component":{"name":".","type":"file"}},"components":[{"name":"a"}]}`, "1/0/1"},
		"VEX of an image": {`{"bomFormat":"CycloneDX","metadata":{"component":{"name":"i","type":"container"}},
			"components":[{"name":"a","purl":"pkg:deb/debian/a?upstream=b"}],"vulnerabilities":[{"id":"CVE-1"}]}`, "1/0/1"},
		"no subject":  {`{"bomFormat":"CycloneDX","components":[{"name":"a","purl":"pkg:pypi/a"}]}`, "1/0/1"},
		"application": {subject + `,"components":[{"name":"b"}]}`, "1/0/1"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(r *registry) {
				image := r.image("app", "v1")
				r.attach("app", image, c.document)
				r.finds(`name: "a"`, "[app:v1] "+c.counts)
				r.finds(`unlisted: true`, "[app:v1] "+c.counts)
				r.shows(image, "attach an SBOM")
				r.attach("app", image, spdx2(images+","+spdxURL("c", "pkg:deb/debian/c"), ""))
				r.finds(`unlisted: true`, "[] 1/0/0")
			})
		})
	}
}

// report stores a completed scan. change adds or removes vulnerabilities.
func (r *registry) report(repository string, image descriptor, change string) {
	r.do(`set_scanners {scanners {name: "s"}}`)
	r.do(`put_report {repository: %q digest: %q scanner: "s" report {outcome: SCAN_OUTCOME_DONE} %s}`, repository, image.digest.Bytes(), change)
}

const inLiblzma = `{id: "CVE-1" package: "liblzma5" version: "5.6.0"}`

func TestThePackagesOfScanReportsAreFound(t *testing.T) {
	simulate(t, func(r *registry) {
		bare := r.image("app", "bare")
		r.report("app", bare, "add "+inLiblzma)
		r.report("app", r.listed("app", "listed", "other"), "add "+inLiblzma)
		r.finds(`purl: "pkg:deb/debian/liblzma5@5.6"`, "[app:bare app:listed] 2/1/0")
		r.finds(`unlisted: true`, "[app:bare] 2/1/0")
		r.shows(bare, "only the vulnerable packages")
		r.shows(bare, "has no package list")
		for _, pattern := range []string{"pkg:npm/*", "pkg:deb/ubuntu/*", "pkg:rpm/*/*"} {
			r.finds(fmt.Sprintf("purl: %q", pattern), "[] 2/1/0")
		}
		r.report("app", bare, "remove "+inLiblzma)
		r.finds(`name: "liblzma"`, "[app:listed] 2/1/0")
	})
}

func TestAReportAddsThePackagesThatItsListLacks(t *testing.T) {
	simulate(t, func(r *registry) {
		image := r.image("app", "v1")
		store := func(list string) {
			r.do(`put_package_list {image: %q scanner: "s" digest: %q}`, image.digest.Bytes(), r.blob("lists", cycloneDX, list).digest.Bytes())
		}
		r.report("app", image, "add "+inLiblzma)
		store("unreadable")
		r.finds(`name: "liblzma5"`, "[app:v1] 1/1/0")
		store(bom("outdated@1"))
		r.finds(`name: "liblzma5"`, "[app:v1] 1/0/0")
		store(components(`{"name":"liblzma5","version":"5.6.0","purl":"pkg:deb/debian/liblzma5?upstream=xz"}`))
		r.finds(`purl: "pkg:npm/liblzma5"`, "[] 1/0/0")
	})
}

func TestAScannersListIsPartialWithoutSourcesOrSupport(t *testing.T) {
	simulate(t, func(r *registry) {
		image := r.image("app", "v1")
		store := func(purl string) {
			r.do(`put_package_list {image: %q scanner: "s" digest: %q}`, image.digest.Bytes(), r.blob("lists", cycloneDX, withURL("libc6", purl)).digest.Bytes())
		}
		r.report("app", image, "")
		store("pkg:deb/debian/libc6")
		r.finds(`name: "glibc"`, "[] 1/0/1")
		store("pkg:deb/debian/libc6?upstream=glibc")
		r.finds(`name: "glibc"`, "[app:v1] 1/0/0")
		r.do(`put_report {repository: "app" digest: %q scanner: "s" report {outcome: SCAN_OUTCOME_UNSCANNABLE}}`, image.digest.Bytes())
		r.finds(`name: "glibc"`, "[app:v1] 1/0/1")
	})
}

func TestTrivysListsAreCountedUntilAnotherListHasThePrograms(t *testing.T) {
	simulate(t, func(r *registry) {
		want := func(n int64) {
			r.Helper()
			r.finds(`name: "node"`, "[] 2/0/0")
			if res, err := r.search(`name: "node"`, 1); err != nil || res.GetCoverage().GetWithoutPrograms() != n {
				r.Errorf("got %v, %v; want %d", res, err, n)
			}
		}
		scanned, attached := r.image("app", "scanned"), r.image("app", "attached")
		r.report("app", scanned, "")
		list := r.blob("lists", cycloneDX, `{"bomFormat":"CycloneDX","components":[{"name":"stdlib","purl":"pkg:golang/stdlib"}]}`)
		r.do(`put_package_list {image: %q scanner: "s" digest: %q}`, scanned.digest.Bytes(), list.digest.Bytes())
		r.attach("app", attached, r.fixture("trivy.cdx.json"))
		want(2)
		r.shows(scanned, "no package manager installed")
		r.attach("app", scanned, r.fixture("syft.cdx.json"))
		want(1)
		r.finds(`unlisted: true`, "[app:attached] 2/0/0")
	})
}

func TestAnIndexOfAnotherReleaseIsRebuiltWithoutAProblem(t *testing.T) {
	simulate(t, func(r *registry) {
		r.listed("app", "v1", "zlib")
		r.finds(zlib, "[app:v1] 1/0/0")
		r.stop()
		db, err := openDatabase(vfs.Default, r.dir)
		r.must(err)
		r.must(db.Set([]byte{rowState}, appendNumbers(nil, format-1), pebble.NoSync))
		r.must(db.flush())
		r.must(db.Close())
		r.start()
		r.finds(zlib, "[app:v1] 1/0/0")
		if stats := r.index.Stats(); stats.Documents != 1 || stats.Rebuilds != 0 {
			r.Errorf("got %+v, want one document read again, and no damage", stats)
		}
	})
}

func TestAnArtifactReportsWhyItsSBOMIsNotListed(t *testing.T) {
	simulate(t, func(r *registry) {
		layer := describeText("application/vnd.cncf.helm.chart.content.v1.tar+gzip", "chart")
		config := describeText("application/vnd.cncf.helm.config.v1+json", "{}")
		chart := r.push("app", "1.0.0", meta.MediaTypeImage, fmt.Sprintf(`"config":%s,"layers":[%s]`, config, layer))
		r.attach("app", chart, bom("redis"))
		r.shows(chart, "charts and other artifacts")
	})
}
