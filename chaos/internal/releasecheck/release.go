package releasecheck

import (
	"context"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/promtest"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

// InstallPage is the path of the installation guide.
var InstallPage = harness.RepoPath("deploy/docs/admin/install.md")

// CheckDist tests the archive, the install script, the Debian package and the image for this machine's architecture in a
// directory of release files.
func CheckDist(t *testing.T, dist string) {
	Bash(t, dist, nil, "sha256sum install.sh pontoon* | diff - SHA256SUMS")
	archive, deb := t.TempDir(), t.TempDir()
	Bash(t, dist, nil, `tar -xzf *_linux_$1.tar.gz --strip-components=1 -C "$2"; dpkg-deb --raw-extract *_$1.deb "$3"`, runtime.GOARCH, archive, deb)
	t.Run("archive", func(t *testing.T) {
		ExpectPushAndPull(t, filepath.Join(archive, "pontoon"))
		CheckSBOMAndLicenses(t, archive)
		Bash(t, dist, nil, `cmp *_linux_$1.cdx.json "$2/sbom.cdx.json"`, runtime.GOARCH, archive)
	})
	t.Run("documented script", func(t *testing.T) {
		server := httptest.NewServer(http.FileServer(http.Dir(dist)))
		defer server.Close()
		home := t.TempDir()
		commands := strings.ReplaceAll(docpage.BlockUnder(t, InstallPage, "Install script"), "https://files.example.com/pontoon", server.URL)
		Bash(t, home, []string{"no_proxy=*"}, "umask 077; "+commands+" --dir 'new folder'")
		Bash(t, home, nil, `cd 'new folder'; cmp pontoon "$1/pontoon"; test "$(stat -c %a . pontoon | uniq)" = 755`, archive)
	})
	t.Run("package", func(t *testing.T) {
		Bash(t, deb, nil, `md5sum --check DEBIAN/md5sums; for s in DEBIAN/{postinst,prerm,postrm}; do test -x $s; sh -n $s; done`)
		Bash(t, ".", nil, `cmp "$1" "$2/usr/lib/systemd/system/pontoon.service"`, testnet.ShippedUnit, deb)
		Bash(t, filepath.Dir(testnet.ShippedUnit), nil, `f=pontoon-agent.service; cmp $f "$1/usr/lib/systemd/system/$f"; cmp $f "$2/$f"`, deb, archive)
		ExpectPushAndPull(t, filepath.Join(deb, "usr/bin/pontoon"))
	})
	Bash(t, promtest.RulesDir, nil, `for f in alerts.yml dashboard.json; do cmp $f "$1/prometheus/$f"; cmp $f "$2/usr/share/pontoon/prometheus/$f"; done`, archive, deb)
	Bash(t, dist, nil, `tar -xzOf pontoon-*.tgz pontoon/Chart.yaml | grep -x "appVersion: \"$(basename pontoon-*.tgz .tgz | cut -d- -f2-)\""`)
	t.Run("image", func(t *testing.T) { checkImage(t, dist, startSingleNode(t, filepath.Join(archive, "pontoon"))) })
}

// CheckSBOMAndLicenses checks that the SBOM and the licenses in an unpacked archive match its binary.
func CheckSBOMAndLicenses(t *testing.T, dir string) {
	t.Helper()
	type part struct{ Name, Version string }
	var sbom struct {
		Metadata struct {
			Component struct{ Hashes []struct{ Content string } }
		}
		Components []part
	}
	if err := json.Unmarshal([]byte(Bash(t, dir, nil, "cat sbom.cdx.json")), &sbom); err != nil {
		t.Fatal(err)
	}
	if h, sum := sbom.Metadata.Component.Hashes, Bash(t, dir, nil, "sha256sum pontoon"); len(h) != 1 || h[0].Content+"  pontoon" != sum {
		t.Errorf("the SBOM describes %v, want %s", h, sum)
	}
	info, err := buildinfo.ReadFile(filepath.Join(dir, "pontoon"))
	if err != nil {
		t.Fatal(err)
	}
	licenses, want := Bash(t, dir, nil, "cat copyright"), []part{{"stdlib", strings.TrimPrefix(info.GoVersion, "go")}}
	for _, m := range info.Deps {
		want = append(want, part{m.Path, m.Version})
		if !strings.Contains(licenses, "==== "+m.Path+": ") {
			t.Errorf("the license of %s is missing", m.Path)
		}
	}
	if !slices.Equal(sbom.Components, want) {
		t.Errorf("the SBOM has %v, the program %v", sbom.Components, want)
	}
}

// startSingleNode starts an installed binary outside the source tree and returns its address.
func startSingleNode(t *testing.T, binary string) string {
	t.Helper()
	dir, addr := harness.LogDir(t), harness.FreeAddr(t)
	env := []string{
		"REGISTRY_CONFIGURATION_PATH=config.yml", // ignore this machine's configuration
		"REGISTRY_CLUSTER_DATADIR=" + dir + "/data", "REGISTRY_HTTP_ADDR=" + addr, "REGISTRY_HTTP_DEBUG_ADDR=none",
	}
	Bash(t, dir, nil, "echo 'version: 0.1' > config.yml")
	harness.StartProcess(t, dir, "pontoon", env, binary, "serve")
	Bash(t, dir, env, `"$1" status --wait 2m`, binary)
	return addr
}

// ExpectPushAndPull starts an installed binary, and pushes and pulls an image.
func ExpectPushAndPull(t *testing.T, binary string) {
	t.Helper()
	Bash(t, t.TempDir(), nil, pushAndPullScript, startSingleNode(t, binary), harness.RequireProgram(t, "crane"))
}

// pushAndPullScript pushes and pulls an image. Its arguments are the registry and then the command that runs crane.
const pushAndPullScript = `export DOCKER_CONFIG=$PWD
head -c 100000 /dev/urandom > hello; tar -cf hello.tar hello
"${@:2}" append -f hello.tar -t "$1/hello/world:v1"
"${@:2}" export "$1/hello/world:v1" back.tar
tar -xOf back.tar hello | cmp - hello`

// Bash runs a script that must succeed in a directory, and returns its standard output.
func Bash(t *testing.T, dir string, env []string, script string, args ...string) string {
	t.Helper()
	out, err := Output(t, dir, env, append([]string{"bash", "-euo", "pipefail", "-c", script, "bash"}, args...)...)
	if err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	return out
}

// Output runs a command and returns its standard output. The timeout allows for a build for every platform.
func Output(t *testing.T, dir string, env []string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Stderr, cmd.WaitDelay = dir, &stderr, time.Minute
	cmd.Env = slices.Concat(cmd.Environ(), []string{"LC_ALL=C"}, env)
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w\n%s%s", err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}
