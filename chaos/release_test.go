package chaos

import (
	"context"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

const installPage = "../deploy/docs/admin/install.md"

// TestTheFilesOfARelease packages the binary under test, which takes seconds. TestInstallsOfAWholeRelease builds for every system.
func TestTheFilesOfARelease(t *testing.T) {
	t.Parallel()
	dist := packaged(t, pontoon(t), "v1.2.3-rc.1")
	tryRelease(t, dist)
	if got := bashIn(t, dist, nil, "dpkg-deb --field *.deb Version"); got != "1.2.3~rc.1" {
		t.Errorf("the package has version %s", got)
	}
	bashIn(t, dist, nil, `diff SHA256SUMS "$1/SHA256SUMS"`, packaged(t, pontoon(t), "v1.2.3-rc.1"))
}

// packaged is the folder of a release of one binary.
func packaged(t *testing.T, binary, version string) string {
	t.Helper()
	dist := t.TempDir()
	bashIn(t, "..", []string{"SOURCE_DATE_EPOCH=1700000000"}, `go run ./deploy/release -binary "$1" -version "$2" -out "$3"`, binary, version, dist)
	return dist
}

// tryRelease uses the files that are for this machine.
func tryRelease(t *testing.T, dist string) {
	bashIn(t, dist, nil, "sha256sum pontoon* | diff - SHA256SUMS")
	archive, deb := t.TempDir(), t.TempDir()
	bashIn(t, dist, nil, `tar -xzf *_linux_$1.tar.gz --strip-components=1 -C "$2"; dpkg-deb --raw-extract *_$1.deb "$3"`, runtime.GOARCH, archive, deb)
	t.Run("archive", func(t *testing.T) {
		servesAlone(t, filepath.Join(archive, "pontoon"))
		checkPapers(t, archive)
		bashIn(t, dist, nil, `cmp *_linux_$1.cdx.json "$2/sbom.cdx.json"`, runtime.GOARCH, archive)
	})
	t.Run("package", func(t *testing.T) {
		bashIn(t, deb, nil, `md5sum --check DEBIAN/md5sums; for s in DEBIAN/{postinst,prerm,postrm}; do test -x $s; sh -n $s; done`)
		bashIn(t, ".", nil, `cmp "$1" "$2/usr/lib/systemd/system/pontoon.service"`, shippedUnit, deb)
		servesAlone(t, filepath.Join(deb, "usr/bin/pontoon"))
	})
	bashIn(t, monitoringDir, nil, `for f in alerts.yml dashboard.json; do cmp $f "$1/prometheus/$f"; cmp $f "$2/usr/share/pontoon/prometheus/$f"; done`, archive, deb)
	t.Run("image", func(t *testing.T) { tryImage(t, dist, serveAlone(t, filepath.Join(archive, "pontoon"))) })
}

// checkPapers demands that bill and licenses in an unpacked archive are those of the program beside them.
func checkPapers(t *testing.T, dir string) {
	t.Helper()
	type part struct{ Name, Version string }
	var bill struct {
		Metadata struct {
			Component struct{ Hashes []struct{ Content string } }
		}
		Components []part
	}
	if err := json.Unmarshal([]byte(bashIn(t, dir, nil, "cat sbom.cdx.json")), &bill); err != nil {
		t.Fatal(err)
	}
	if h, sum := bill.Metadata.Component.Hashes, bashIn(t, dir, nil, "sha256sum pontoon"); len(h) != 1 || h[0].Content+"  pontoon" != sum {
		t.Errorf("the bill is of %v, want %s", h, sum)
	}
	info, err := buildinfo.ReadFile(filepath.Join(dir, "pontoon"))
	if err != nil {
		t.Fatal(err)
	}
	licenses, want := bashIn(t, dir, nil, "cat copyright"), []part{{"stdlib", strings.TrimPrefix(info.GoVersion, "go")}}
	for _, m := range info.Deps {
		want = append(want, part{m.Path, m.Version})
		if !strings.Contains(licenses, "==== "+m.Path+": ") {
			t.Errorf("the license of %s is missing", m.Path)
		}
	}
	if !slices.Equal(bill.Components, want) {
		t.Errorf("the bill has %v, the program %v", bill.Components, want)
	}
}

// serveAlone starts an installed program away from the checkout, and returns its address.
func serveAlone(t *testing.T, binary string) string {
	t.Helper()
	dir, addr := scratch(t), freeAddr(t)
	env := []string{
		"REGISTRY_CONFIGURATION_PATH=config.yml", // not that of this machine
		"REGISTRY_CLUSTER_DATADIR=" + dir + "/data", "REGISTRY_HTTP_ADDR=" + addr, "REGISTRY_HTTP_DEBUG_ADDR=none",
	}
	bashIn(t, dir, nil, "echo 'version: 0.1' > config.yml")
	start(t, dir, "pontoon", env, binary, "serve")
	bashIn(t, dir, env, `"$1" status --wait 2m`, binary)
	return addr
}

// servesAlone demands the main job of an installed program.
func servesAlone(t *testing.T, binary string) {
	t.Helper()
	bashIn(t, t.TempDir(), nil, pushAndPull, serveAlone(t, binary), need(t, "crane"))
}

// pushAndPull is a script; its arguments are a registry, and then the command that runs crane.
const pushAndPull = `export DOCKER_CONFIG=$PWD
head -c 100000 /dev/urandom > hello; tar -cf hello.tar hello
"${@:2}" append -f hello.tar -t "$1/hello/world:v1"
"${@:2}" export "$1/hello/world:v1" back.tar
tar -xOf back.tar hello | cmp - hello`

// bashIn runs a script that must succeed, and returns its standard output.
func bashIn(t *testing.T, dir string, env []string, script string, args ...string) string {
	t.Helper()
	out, err := outputOf(t, dir, env, append([]string{"bash", "-euo", "pipefail", "-c", script, "bash"}, args...)...)
	if err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	return out
}

// outputOf runs a command for at most as long as a build for every system may take.
func outputOf(t *testing.T, dir string, env []string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	var complaints strings.Builder
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Stderr, cmd.WaitDelay = dir, &complaints, time.Minute
	cmd.Env = slices.Concat(cmd.Environ(), []string{"LC_ALL=C"}, env)
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w\n%s%s", err, out, &complaints)
	}
	return strings.TrimSpace(string(out)), err
}

// blockUnder is the first sh block under a heading of a page.
func blockUnder(t *testing.T, page, heading string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	_, block, _ := strings.Cut(section, "```sh\n")
	block, _, found := strings.Cut(block, "```")
	if !found {
		t.Fatalf("%s has no commands under %q", page, heading)
	}
	return strings.TrimSpace(strings.ReplaceAll(block, "\\\n", ""))
}
