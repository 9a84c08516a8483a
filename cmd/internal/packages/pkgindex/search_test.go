package pkgindex

import (
	"encoding/base64"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/internal/packages/sbom"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestNamesVersionsURLsAndLicensesAreMatched(t *testing.T) {
	simulate(t, func(r *registry) {
		r.attach("app", r.image("app", "node"), r.fixture("syft.spdx.json"))
		r.attach("app", r.image("app", "java"), r.fixture("java-trivy.cdx.json"))
		r.listed("app", "deb", "liblog4j2-java@1:2.19.0-2", "libssl3t64@3.0.11", "golang.org/x/net@v0.17.0")
		r.listed("secret/app", "v1", "log4j")
		r.image("secret/app", "bare")
		r.image("app", "bare")
		for request, want := range map[string]string{
			`name: "LOG4J"`:                               "app:deb app:java",
			`name: "log"`:                                 "",
			`name: "logg*"`:                               "app:java",
			`name: "libssl"`:                              "app:deb",
			`name: "log4j" exact: true`:                   "",
			`name: "log4j-core" exact: true`:              "app:java",
			`name: "org.apache.logging.log4j:log4j-core"`: "app:java",
			`name: "log4j" version: "2.14.*"`:             "app:java",
			`name: "log4j" version: "2.1"`:                "",
			`name: "log4j" version: "*.*9*-2"`:            "app:deb",
			`name: "log4j" version: "2.19.0"`:             "app:deb",
			`name: "log4j" version: "3.0.11"`:             "",
			`name: "x/net" version: "0.17.0"`:             "app:deb",
			`name: "pkg:npm/left-pad"`:                    "app:node",
			`purl: "pkg:npm/@acme/ui"`:                    "app:node",
			`purl: "pkg:npm/%40acme/ui@2.0.0?a=b"`:        "app:node",
			`purl: "pkg:npm/left-pad@1.3.1"`:              "",
			`purl: "pkg:pypi/left-pad"`:                   "",
			`license: "apache-2.0"`:                       "app:node",
			`license: "GPL-2.0"`:                          "app:node",
			`license: "GPL-*"`:                            "app:node",
			`license: "BSD"`:                              "",
			`license: "MIT" name: "left-pad"`:             "",
			`unlisted: true`:                              "app:bare app:java",
		} {
			r.finds(request, "["+want+"] 4/1/1") // the Java document describes a source folder, not an image
		}
		for request, want := range map[string]string{
			``: "name", `version: "1"`: "name", `name: "--"`: "name", `name: "a\0"`: "name", `purl: "axios"`: "purl", `license: "()"`: "license",
			`name: "a" unlisted: true`: "unlisted", `name: "a" page_token: "x"`: "page_token",
			fmt.Sprintf("name: %q", strings.Repeat("a", sbom.MaxText+1)): "name",
			fmt.Sprintf("name: %q", strings.Repeat("a ", 33)):            "name",
		} {
			_, err := r.search(request, 1)
			if err == nil {
				r.Fatalf("%s is accepted", request)
			}
			if name, _ := field.Split(err); name != want {
				r.Errorf("%s: got %v, want an error about %s", request, err, want)
			}
		}
	})
}

func TestSearchesAsAdvisoriesWriteThemAreMatchedOrRejected(t *testing.T) {
	simulate(t, func(r *registry) {
		r.attach("app", r.image("app", "v1"), `{"bomFormat":"CycloneDX","components":[
			{"name":"spring-beans","version":"5.2.19.RELEASE","purl":"pkg:maven/org.springframework/spring-beans@5.2.19.RELEASE"},
			{"name":"openssl","version":"1.1.1k-1","purl":"pkg:deb/debian/openssl@1.1.1k-1","licenses":[{"license":{"name":"GPLv2+"}}]},
			{"name":"@ctrl/tinycolor","version":"4.1.1","purl":"pkg:npm/%40ctrl/tinycolor@4.1.1","licenses":[{"expression":"AGPL-3.0-only"}]},
			{"name":"libusb-1.0-0","version":"2"}, {"name":"Runtime 4.8","version":"2"}]}`)
		for _, request := range []string{
			`name: "@ctrl/tinycolor@4.1.1"`, `name: "tinycolor@4" exact: true`, `name: "tinycolor == 4.1.1"`, `name: "tinycolor v4.1.1"`,
			`name: "org.springframework:spring-beans:5.2.19"`, `name: "spring-beans-5.2.19.RELEASE.jar"`,
			`name: "libusb-1.0-0"`, `name: "Runtime 4.8" exact: true`,
			`name: "spring" version: "5.2.19"`, `name: "spring" version: "5.2"`, `name: "spring" version: "5.x"`,
			`name: "openssl" version: "1.1.1"`, `purl: "pkg:deb/openssl@1.1.1"`, `purl: "pkg:maven/spring-beans"`,
			`license: "AGPL"`, `license: "GPL"`,
		} {
			r.finds(request, "[app:v1] 1/0/0")
		}
		for _, request := range []string{
			`name: "tinycolor@4.1.2"`, `name: "spring" version: "5.2.1"`, `purl: "pkg:npm/tinycolor"`, `license: "AG"`,
			`name: "tinycolor" license: "GPL"`,
		} {
			r.finds(request, "[] 1/0/0")
		}
		for _, request := range []string{
			`name: "spring" version: "<5.2.20"`, `name: "spring" version: "5.2.18,5.2.19"`, `name: "spring" version: "5.0 - 5.3"`,
			`name: "spring" version: "~5.2"`, `name: "spring >= 5"`, `name: "tinycolor@^4.1"`, `purl: "pkg:deb/debian/openssl@<3"`,
			`name: "openssl, spring"`, `license: "AGPL-3.0 OR SSPL-1.0"`,
			`name: "CVE-2024-3094"`, `name: "openssl;xz"`, `license: "MIT, GPL"`, `purl: "pkg:npm/a pkg:npm/b"`, `name: "spring" version: "5+"`,
		} {
			if res, err := r.search(request, 1); err == nil {
				r.Errorf("%s: got %v, want an error", request, res)
			}
		}
	})
}

func TestAMergedListNamesThePlatformsThatItLacks(t *testing.T) {
	simulate(t, func(r *registry) {
		amd, arm := r.image("app", "amd"), r.image("app", "arm")
		arm.more = `,"platform":{"os":"linux","architecture":"arm64"}`
		index := r.push("app", "v1", meta.MediaTypeIndex, fmt.Sprintf(`"manifests":[%s,%s]`, amd, arm))
		if res := r.list(index, &adminv1.ListPackagesRequest{Repository: "app"}, 1); len(res.GetDocuments()) > 0 {
			r.Errorf("got %v, want no documents", res)
		}
		r.attach("app", amd, bom("zlib"))
		r.shows(index, "the platform linux/arm64 has no package list")
	})
}

// The manifests follow https://github.com/sigstore/cosign/tree/main/specs.
func TestCosignAttachmentsAreFoundUntilTheyAreDeleted(t *testing.T) {
	simulate(t, func(r *registry) {
		const spdx, search = "https://spdx.dev/Document", `name: "left-pad"`
		attached, attested, bundled := r.image("app", "attached"), r.image("app", "attested"), r.image("app", "bundled")
		r.finds(search, "[] 3/3/0")
		envelope := `{"payload":"` + base64.StdEncoding.EncodeToString([]byte(`{"predicate":`+r.fixture("trivy.spdx.json")+"}")) + `"}`
		r.manifest("app", attached.tag(".sbom"), r.blob("app", "text/spdx", r.fixture("syft.spdx")), "")
		r.manifest("app", attested.tag(".att"), r.blob("app", "application/vnd.dsse.envelope.v1+json", envelope).annotated("predicateType", spdx), "")
		bundle := r.manifest("app", "", r.blob("app", "application/vnd.dev.sigstore.bundle.v0.3+json", `{"dsseEnvelope":`+envelope+"}"),
			fmt.Sprintf(`,"subject":%s,"annotations":{"dev.sigstore.bundle.predicateType":%q}`, bundled, spdx))
		r.finds(search, "[app:attached app:attested app:bundled] 3/0/0")
		r.do(`delete_tag {repository: "app" tag: %q}`, attached.tag(".sbom"))
		r.delete("app", bundle)
		r.finds(search, "[app:attested] 3/2/0")
		r.do(`delete_repository {repository: "app" limit: 100}`)
		r.finds(search, "[] 0/0/0")
	})
}

// The index follows https://github.com/moby/buildkit/blob/master/docs/attestations/attestation-storage.md.
// Its parts arrive late, as in a pull-through cache.
func TestPlatformsHaveTheAttestationsTagsAndPullsOfTheirIndex(t *testing.T) {
	simulate(t, func(r *registry) {
		statement := `{"predicate":` + bom("zlib") + "}"
		layer := r.blob("secret/app", "application/vnd.in-toto+json", statement).annotated("in-toto.io/predicate-type", "https://cyclonedx.org/bom")
		r.refer("secret/app", r.image("secret/app", "v1"), layer)
		amd, arm := r.image("app", "amd"), r.image("app", "")
		arm.more = `,"platform":{"os":"linux","architecture":"arm64"}`
		attestation := r.manifest("secret/app", "", layer, "").annotated("vnd.docker.reference.digest", arm.digest.String())
		index := r.push("app", "v1", meta.MediaTypeIndex, fmt.Sprintf(`"manifests":[%s,%s,%s]`, amd, arm, attestation))
		r.finds(`name: "zlib"`, "[] 2/2/0")
		r.manifest("app", "", layer, "")
		r.finds(`name: "zlib"`, "[] 2/2/0") // naming the blob of another repository reveals nothing
		r.shows(index, "not stored in this repository")
		r.blob("app", layer.mediaType, statement)
		r.finds(`name: "zlib"`, "[app:v1] 2/1/0")

		r.do(`add_pulls {pulls {repository: "app" digest: %q count: 1}}`, index.digest.Bytes())
		res, _ := r.search(`name: "zlib"`, 1)
		if image := res.GetImages()[0]; image.GetPlatform() != "linux/arm64" || image.GetLastPull() == nil {
			r.Errorf("got %v", image)
		}
		r.attach("app", index, bom("curl"))
		r.finds(`name: "curl"`, "[app:amd,v1 app:v1] 2/0/0")
		r.delete("app", index)
		r.finds(`name: "curl"`, "[] 2/2/0")
	})
}

func TestAScannersListAppliesToTheRepositoriesThatItCovers(t *testing.T) {
	simulate(t, func(r *registry) {
		image := r.image("app", "v1").digest.Bytes()
		r.image("other", "v1")
		r.do(`set_scanners {scanners {name: "trivy" repositories: "app"}}`)
		r.do(`put_report {repository: "app" digest: %q scanner: "trivy" report {outcome: SCAN_OUTCOME_DONE}}`, image)
		r.finds(`name: "zlib"`, "[] 2/2/0")
		r.do(`put_package_list {image: %q scanner: "trivy" digest: %q}`, image, r.blob("lists", cycloneDX, bom("zlib")).digest.Bytes())
		r.finds(`name: "zlib"`, "[app:v1] 2/1/0")
		r.do(`set_scanners {scanners {name: "trivy"}}`)
		r.finds(`name: "zlib"`, "[app:v1 other:v1] 2/0/0")
	})
}

func TestUnusableDocumentsAreReported(t *testing.T) {
	simulate(t, func(r *registry) {
		malformed, oversized, many := r.listed("app", "malformed", "zlib"), r.image("app", "oversized"), r.listed("app", "many", "zlib")
		r.listed("app", "empty")
		r.attach("app", malformed, "{]")
		large := describeText(cycloneDX, "never read")
		large.size = sbom.MaxSize + 1
		r.refer("app", oversized, r.upload("app", large, nil))
		for i := range meta.MaxPackageSources {
			r.attach("app", many, bom(fmt.Sprint("curl@", i)))
		}
		r.finds(`name: "zlib"`, "[app:malformed] 4/2/2")
		r.shows(malformed, "the document is malformed")
		r.shows(oversized, "the limit is 64 MiB")
		r.shows(many, "only the newest 16 SBOMs")
		r.reports("")
	})
}

// The images exceed both stepSize and directLookups.
func TestPagesContinueOnAnotherIndex(t *testing.T) {
	simulate(t, func(r *registry) {
		var want, got []string
		for i := range 2 * directLookups {
			repository := fmt.Sprint("app", i%3)
			image := r.listed(repository, fmt.Sprint(i), fmt.Sprint("own@", i), fmt.Sprint("shared@", i%50))
			if i%50 == 7 {
				want = append(want, repository+image.digest.String())
			}
		}
		slices.Sort(want)
		token := ""
		for _, size := range []int{10, 2} {
			res, err := r.search(fmt.Sprintf(`name: "shared" version: "7" page_token: %q`, token), size)
			if err != nil || res.GetCoverage().GetImages() != 2*directLookups {
				r.Fatal(res, err)
			}
			for _, image := range res.GetImages() {
				got = append(got, image.GetRepository()+image.GetDigest())
			}
			token = res.GetNextPageToken()
			r.stop()
			r.must(os.RemoveAll(r.dir))
			r.start()
		}
		if !slices.Equal(got, want) || token != "" {
			r.Errorf("got %q and the token %q, want %q", got, token, want)
		}
	})
}

func TestThePackagesOfAnImageAreMergedFilteredAndPaged(t *testing.T) {
	simulate(t, func(r *registry) {
		image := r.listed("app", "v1", "libz", "libc", "other")
		r.attach("app", image, bom("libc", "liba", "libm"))
		req, got := &adminv1.ListPackagesRequest{Repository: "app", Search: "LIB"}, ""
		for range 2 {
			res := r.list(image, req, 2)
			for _, p := range res.GetPackages() {
				got += p.GetName() + " "
			}
			req.PageToken = res.GetNextPageToken()
		}
		if got+req.GetPageToken() != "liba libc libm libz " {
			r.Errorf("got %q and the token %q", got, req.GetPageToken())
		}
		r.shows(image, `.cdx.json"`)
	})
}

func TestThePackagesOfAnImageAreFilteredAsInTheSearch(t *testing.T) {
	simulate(t, func(r *registry) {
		image := r.image("app", "v1")
		r.attach("app", image, withURL("libssl3", "pkg:deb/debian/libssl3@3.0.11-1?upstream=openssl"))
		for text, want := range map[string]int{"libssl*": 1, "openssl@3.0.11": 1, "openssl@3.1": 0, "a,b": 0} {
			if got := r.list(image, &adminv1.ListPackagesRequest{Repository: "app", Search: text}, 9).GetPackages(); len(got) != want {
				r.Errorf("%s: got %v, want %d packages", text, got, want)
			}
		}
	})
}
