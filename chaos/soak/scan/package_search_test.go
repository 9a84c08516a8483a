package scan

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// listedPackage is a package in the native output of Syft or Trivy, which Pontoon does not read.
type listedPackage struct{ name, version, source, purl string }

// TestEveryPackageOfSyftAndTrivyIsFound builds an image from the host's Debian, Java, Python and npm packages and a Go program.
// Each SBOM format of each tool is attached in its own repository, and must have all packages that the tool lists.
func TestEveryPackageOfSyftAndTrivyIsFound(t *testing.T) {
	g := harness.NewAuthCluster(t, harness.NewBucket(t), harness.Options{InitialNodes: 1, Env: []string{"REGISTRY_ADMIN_ALLOW=127.0.0.0/8"}}, "ann")
	g.MustApplyRules(`rules: [{name: ann, who: ["user:ann"], role: admin, repositories: ["**"]}]`)
	client, layer, dir := harness.NewClient(g.URL()).WithAuth(harness.User("ann").BasicAuth()), hostLayer(t), t.TempDir()
	image := imageArchive(t, layer)
	listed := map[string][]listedPackage{"syft": runSyft(t, image, dir), "trivy": runTrivy(t, image, dir)}
	documents, err := os.ReadDir(dir)
	harness.Must(t, err)
	repositories := map[string][]string{}
	for _, file := range documents {
		tool, format, _ := strings.Cut(file.Name(), ".")
		repositories[tool] = append(repositories[tool], tool+"/"+format)
		pushWithSBOM(t, client, tool+"/"+format, layer, filepath.Join(dir, file.Name()))
	}
	harness.Eventually(t, 2*time.Minute, "all SBOMs to be indexed", func() error {
		if found := searchPackages(t, client, "*", false); len(found) < len(documents) {
			return fmt.Errorf("got only %q", found)
		}
		return nil
	})
	results := map[packageQuery][]string{}
	for tool, other := range map[string]string{"syft": "trivy", "trivy": "syft"} {
		types := map[string]int{}
		for _, p := range listed[tool] {
			kind, _, _ := strings.Cut(strings.TrimPrefix(p.purl, "pkg:"), "/")
			types[kind]++
			want := repositories[tool]
			if slices.ContainsFunc(listed[other], p.resembles) {
				want = slices.Concat(want, repositories[other])
			}
			p.expectIn(t, client, results, want)
		}
		t.Logf("%s lists %v", tool, types)
		for _, kind := range []string{"deb", "maven", "pypi", "npm", "golang"} {
			if types[kind] == 0 {
				t.Errorf("%s lists no package of the type %s: run `make install-soak`", tool, kind)
			}
		}
	}
}

var withoutPunctuation = strings.NewReplacer("-", "", "_", "", ".", "")

// resembles reports whether two tools have listed the same package.
func (p listedPackage) resembles(other listedPackage) bool {
	return p.version == other.version && strings.EqualFold(withoutPunctuation.Replace(p.name), withoutPunctuation.Replace(other.name))
}

type packageQuery struct {
	name  string
	exact bool
}

// expectIn searches for each name of the package. results has the responses to earlier searches.
func (p listedPackage) expectIn(t *testing.T, client *harness.Client, results map[packageQuery][]string, repositories []string) {
	for _, q := range []packageQuery{{p.name, false}, {p.name, true}, {p.source, false}, {p.source, true}, {p.purl, false}} {
		if q.name == "" {
			continue
		}
		if results[q] == nil {
			results[q] = searchPackages(t, client, q.name, q.exact)
		}
		found := results[q]
		if slices.ContainsFunc(repositories, func(r string) bool { return !slices.Contains(found, r) }) {
			t.Errorf("%+v is found in %q, want %q", q, found, repositories)
		}
	}
}

func searchPackages(t *testing.T, client *harness.Client, name string, exact bool) (repositories []string) {
	res, err := client.Expect(t.Context(), http.StatusOK, http.MethodPost, "/pontoon.admin.v1.PackageService/SearchPackages",
		http.Header{"Content-Type": {"application/json"}}, fmt.Appendf(nil, `{"name":%s,"exact":%t}`, harness.AsJSON(name), exact))
	harness.Must(t, err)
	var page struct{ Images []struct{ Repository string } }
	harness.Must(t, json.Unmarshal(res.Body, &page))
	for _, image := range page.Images {
		repositories = append(repositories, image.Repository)
	}
	return repositories
}

// pushWithSBOM pushes an image, and attaches a file as cosign does. The format is detected from the content.
func pushWithSBOM(t *testing.T, client *harness.Client, repository string, layer []byte, file string) {
	image, err := harness.PushLayers(t.Context(), client, repository, "v1", "", layer)
	harness.Must(t, err)
	content, err := os.ReadFile(file)
	harness.Must(t, err)
	harness.Must(t, client.PushBlob(t.Context(), repository, content))
	harness.Must(t, client.PushBlob(t.Context(), repository, []byte("{}")))
	m := harness.Manifest{
		MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaEmpty, []byte("{}"))),
		Layers: []harness.Descriptor{harness.Describe("text/spdx", content)},
	}
	harness.Must(t, client.PutManifest(t.Context(), repository, strings.Replace(image, ":", "-", 1)+".sbom", m.MediaType, m.Encode()))
}

// hostLayer returns the files from which the tools identify the host's packages, and Pontoon as a Go program.
func hostLayer(t *testing.T) []byte {
	files := map[string]string{}
	add := func(name, path string) {
		content, err := os.ReadFile(path)
		harness.Must(t, err)
		files[name[1:]] = string(content)
	}
	add("/pontoon", harness.Binary(t))
	for _, path := range []string{"/etc/os-release", "/etc/debian_version", "/var/lib/dpkg/status"} {
		add(path, path)
	}
	isMetadata := regexp.MustCompile(`(\.jar|/package\.json|/METADATA|/PKG-INFO)$`)
	for _, root := range []string{"/usr/share/java", "/usr/lib/python3", "/usr/lib/node_modules/npm", "/usr/share/nodejs"} {
		harness.Must(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() && isMetadata.MatchString(path) {
				add(path, path)
			}
			return nil // the test checks that no type of package is missing
		}))
	}
	return tarOfFiles(t, files)
}

// imageArchive writes an image with one layer in the format of `docker save`, and returns its path.
func imageArchive(t *testing.T, layer []byte) string {
	path := filepath.Join(t.TempDir(), "image.tar")
	harness.Must(t, os.WriteFile(path, tarOfFiles(t, map[string]string{
		"manifest.json": `[{"Config":"config.json","RepoTags":["app:v1"],"Layers":["layer.tar"]}]`,
		"config.json":   fmt.Sprintf(`{"architecture":"amd64","os":"linux","rootfs":{"type":"layers","diff_ids":[%q]}}`, harness.DigestOf(layer)),
		"layer.tar":     string(layer),
	}), 0o600))
	return path
}

func mustRun(t *testing.T, p clienttools.Program, args ...string) {
	t.Helper()
	_, err := p.Run(t.Context(), args...)
	harness.Must(t, err)
}

func readJSON[T any](t *testing.T, path string, into *T) {
	content, err := os.ReadFile(path)
	harness.Must(t, err)
	harness.Must(t, json.Unmarshal(content, into))
}

// runSyft writes the SBOMs of an image into dir.
func runSyft(t *testing.T, image, dir string) (all []listedPackage) {
	syft, native := clienttools.NewProgram(t, "syft"), filepath.Join(t.TempDir(), "native")
	syft.Env = append(syft.Env, "SYFT_CHECK_FOR_APP_UPDATE=false")
	args := []string{"scan", "docker-archive:" + image, "-o", "syft-json=" + native}
	for _, format := range []string{"spdx-json", "spdx-tag-value", "cyclonedx-json", "cyclonedx-xml"} {
		args = append(args, "-o", format+"="+filepath.Join(dir, "syft."+format))
	}
	mustRun(t, syft, args...)
	var report struct {
		Artifacts []struct {
			Name, Version, PURL string
			Metadata            struct{ Source string }
		}
	}
	readJSON(t, native, &report)
	for _, p := range report.Artifacts {
		all = append(all, listedPackage{p.Name, p.Version, p.Metadata.Source, p.PURL})
	}
	return all
}

// emptyJavaDatabase creates the tables of https://github.com/aquasecurity/trivy-java-db, without which Trivy reads no JAR.
const emptyJavaDatabase = `import sqlite3, sys
sqlite3.connect(sys.argv[1]).executescript(
    "create table artifacts(id, group_id, artifact_id); create table indices(artifact_id, version, sha1, archive_type)")`

// runTrivy writes the SBOMs of an image into dir.
func runTrivy(t *testing.T, image, dir string) (all []listedPackage) {
	trivy, cache := clienttools.NewProgram(t, "trivy"), t.TempDir()
	fakes.WriteFiles(t, cache, map[string]string{"java-db/metadata.json": `{"Version":1}`, "db/layer": string(trivyDatabase(t))})
	mustRun(t, clienttools.NewProgram(t, "tar"), "-xzf", filepath.Join(cache, "db/layer"), "-C", filepath.Join(cache, "db"))
	mustRun(t, clienttools.NewProgram(t, "python3"), "-c", emptyJavaDatabase, filepath.Join(cache, "java-db/trivy-java.db"))
	native := filepath.Join(cache, "native")
	mustRun(t, trivy, "image", "--cache-dir", cache, "--skip-version-check", "--disable-telemetry", "--offline-scan", "--skip-db-update",
		"--skip-java-db-update", "--input", image, "--scanners", "vuln", "--list-all-pkgs", "-f", "json", "-o", native)
	for _, format := range []string{"spdx-json", "spdx", "cyclonedx"} {
		mustRun(t, trivy, "convert", "-f", format, "-o", filepath.Join(dir, "trivy."+format), native)
	}
	var report struct {
		Results []struct {
			Packages []struct {
				Name, Version, Release, SrcName string
				Identifier                      struct{ PURL string }
			}
		}
	}
	readJSON(t, native, &report)
	for _, result := range report.Results {
		for _, p := range result.Packages {
			all = append(all, listedPackage{p.Name, strings.TrimSuffix(p.Version+"-"+p.Release, "-"), p.SrcName, p.Identifier.PURL})
		}
	}
	return all
}
