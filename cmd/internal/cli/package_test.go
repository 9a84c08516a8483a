package cli

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// pushPlatforms pushes PROJECT/app:v1 with one platform for each SBOM.
func (reg *tenantRegistry) pushPlatforms(user, project string, sboms map[string]string) {
	describe := func(mediaType, content string) string {
		return fmt.Sprintf(`"mediaType":%q,"digest":%q,"size":%d`, mediaType, digest.FromString(content), len(content))
	}
	blob := func(mediaType, content string) string {
		reg.v2(user, http.MethodPost, project+"/app/blobs/uploads/?digest="+digest.FromString(content).String(), content)
		return describe(mediaType, content)
	}
	manifest := func(config, layer, more string) string {
		body := fmt.Sprintf(`{"schemaVersion":2,"config":{%s},"layers":[{%s}]%s}`, config, layer, more)
		reg.v2(user, http.MethodPut, project+"/app/manifests/"+digest.FromString(body).String(), body)
		return describe(ocispec.MediaTypeImageManifest, body)
	}
	var platforms []string
	for architecture, sbom := range sboms {
		image := manifest(blob(ocispec.MediaTypeImageConfig, "{}"), blob(ocispec.MediaTypeImageLayer, architecture), "")
		manifest(blob("application/spdx+json", "{}"), blob("application/spdx+json", sbom), `,"subject":{`+image+"}")
		platforms = append(platforms, fmt.Sprintf(`{%s,"platform":{"os":"linux","architecture":%q}}`, image, architecture))
	}
	index := `{"schemaVersion":2,"manifests":[` + strings.Join(platforms, ",") + "]}"
	status, response := reg.send(http.DefaultClient, user, http.MethodPut, "/v2/"+project+"/app/manifests/v1", ocispec.MediaTypeImageIndex, index)
	if status != http.StatusCreated {
		reg.t.Fatal(response)
	}
}

// tenantLogin sends requests as a user of a tenantRegistry.
type tenantLogin string

func (user tenantLogin) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.SetBasicAuth(string(user), tenantPassword)
	return http.DefaultTransport.RoundTrip(req)
}

// wantPackage is like wantVulnerability, and waits until the node has finished indexing.
func (reg *tenantRegistry) wantPackage(user, line string, texts ...string) {
	reg.t.Helper()
	var out bytes.Buffer
	waitFor(reg.t, "the packages are indexed", func() bool {
		out.Reset()
		a := newTestApp(&out)
		a.printer = compactPrinter{a.printer, "|", time.DateOnly}
		useConnection(a, connection{http: &http.Client{Transport: tenantLogin(user)}, url: reg.url})
		if err := a.execute(reg.t.Context(), strings.Fields("package "+line)); err != nil {
			out.WriteString("error: " + err.Error())
		}
		return !strings.Contains(out.String(), "still indexing")
	})
	for _, text := range texts {
		if bare, absent := strings.CutPrefix(text, "!"); strings.Contains(out.String(), bare) == absent {
			reg.t.Errorf("%s: expected %q in:\n%s", line, text, &out)
		}
	}
}

func TestPackagesInSBOMsOfSyftAndTrivyAreFoundOnlyInReadableProjects(t *testing.T) {
	reg := newTenantRegistry(t)
	read := func(name string) string {
		content, err := os.ReadFile("../packages/sbom/testdata/" + name)
		reg.must(err)
		return string(content)
	}
	sboms := map[string]string{
		"amd64": read("syft.spdx.json"), "arm64": read("trivy.spdx.json"), "s390x": read("java-syft.spdx.json"), "386": "{]",
	}
	reg.pushPlatforms(shopAdmin, "shop", sboms)
	reg.pushPlatforms(bankAdmin, "bank", sboms)

	reg.wantPackage(shopAdmin, "search left-pad", "shop/app|", "|linux/amd64|v1|never|left-pad|1.3.0|WTFPL", "|linux/arm64|v1|", "!bank",
		"2 found, 4 in total, 1 without a package list")
	reg.wantPackage(shopAdmin, "search left-pad --project bank", "0 found, 0 in total, 0 without", "no image was searched")
	reg.wantPackage(clusterAdmin, "search pkg:npm/left-pad@1.3.0", "bank/app|", "4 found, 8 in total, 2 without")
	reg.wantPackage(clusterAdmin, "search --license MIT --repositories bank/*", "@acme/ui|2.0.0|", "!shop", "!left-pad")
	reg.wantPackage(shopAdmin, "search log4j --version 2.14.*", "linux/s390x|v1|never|org.apache.logging.log4j:log4j-core|2.14.1")
	reg.wantPackage(shopAdmin, "search log4j --exact", "0 found, 4 in total, 1 without")
	reg.wantPackage(shopAdmin, "search --unlisted", "linux/386", "linux/s390x", "linux/arm64", "3 found")
	reg.wantPackage(shopAdmin, "search --version 1", "error: ", "expected the name of a package")
	reg.wantPackage(shopAdmin, "list shop/app:v1", "left-pad|1.3.0|pkg:npm/left-pad@1.3.0|WTFPL", "log4j-core", "the document is malformed")
	reg.wantPackage(shopAdmin, "list shop/app:v1 --search gpl", "xz-libs", "!left-pad")
	reg.wantPackage(shopAdmin, "list bank/app:v1", "error: ", "!left-pad")
}
