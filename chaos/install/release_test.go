package install

import (
	"debug/buildinfo"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/releasecheck"
)

// cloned returns a clone of this repository whose main branch is the current commit.
func cloned(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	releasecheck.Bash(t, harness.RepoPath("."), nil, `git -c safe.directory='*' clone -q . "$1"; git -C "$1" checkout -q -B main`, dir)
	return dir
}

// releaseTwice verifies that make release is reproducible in two clones that differ in path, file modes, time zone, Go
// settings and env. It returns the first clone. If systems is empty, it builds for all systems.
func releaseTwice(t *testing.T, systems string, env ...string) string {
	t.Helper()
	one, other := cloned(t), cloned(t)
	releasecheck.Bash(t, one, nil, `make release SYSTEMS="$1"`, systems)
	env = append(env, "TZ=Asia/Tokyo", "GOAMD64=v2")
	releasecheck.Bash(t, other, env, `chmod -R go= .; umask 077; make release SYSTEMS="$1"; diff -r dist "$2/dist"`, systems, one)
	return one
}

// Each operating system has its own test, because building all of them twice takes too long for one shard.
func TestLinuxReleaseIsReproducibleWithAnEmptyCache(t *testing.T) {
	releaseTwice(t, "linux/amd64,linux/arm64", "GOCACHE="+t.TempDir())
}

func TestMacOSReleaseIsReproducibleWithAnEmptyCache(t *testing.T) {
	releaseTwice(t, "darwin/amd64,darwin/arm64", "GOCACHE="+t.TempDir())
}

// TestInstallsOfAWholeRelease verifies that a release for all systems is reproducible, and checks the artifacts.
func TestInstallsOfAWholeRelease(t *testing.T) {
	one := releaseTwice(t, "")
	dist := filepath.Join(one, "dist")
	t.Log("both clones produce\n" + releasecheck.Bash(t, dist, nil, "cat SHA256SUMS; ls -l"))

	for _, system := range []string{"linux_amd64", "linux_arm64", "darwin_amd64", "darwin_arm64"} {
		dir := t.TempDir()
		goos, arch, _ := strings.Cut(system, "_")
		releasecheck.Bash(t, dist, nil, `tar -xzf *_$1.tar.gz --strip-components=1 -C "$2"`, system, dir)
		releasecheck.CheckSBOMAndLicenses(t, dir)
		info, err := buildinfo.ReadFile(filepath.Join(dir, "pontoon"))
		if err != nil || !strings.Contains(info.String(), "GOOS="+goos) || !strings.Contains(info.String(), "GOARCH="+arch) {
			t.Errorf("the archive for %s has %v, %v", system, info, err)
		}
		releasecheck.Bash(t, dist, nil, `unzip -p *_terraform.zip "terraform.local/*/$1/terraform-provider-pontoon" > "$2/provider"
			go version -m "$2/provider" | grep "GOOS=${1%_*}"`, system, dir)
		if goos == "linux" { // the package and the image must contain the same binary
			releasecheck.Bash(t, dir, nil, `dpkg-deb --extract "$1"/*_$2.deb deb; cmp pontoon deb/usr/bin/pontoon
				skopeo --insecure-policy --override-arch $2 copy "oci-archive:$(ls "$1"/*_image.tar)" dir:image
				tar -xzOf image/$(skopeo inspect --format '{{index .Layers 0}}' dir:image | cut -d: -f2) usr/bin/pontoon | cmp - pontoon`, dist, arch)
		}
		if goos == runtime.GOOS && arch == runtime.GOARCH { // the binary's version must match the file names
			releasecheck.Bash(t, dir, nil, `v=$(./pontoon version | cut -d' ' -f2); ls "$1/pontoon_${v#v}_image.tar"`, dist)
			releasecheck.Bash(t, one, nil, `"$1/pontoon" version | grep "commit $(git rev-parse HEAD | cut -c-12)"`, dir)
		}
	}
	releasecheck.CheckDist(t, dist)
}

// TestInstallsWithGoFromAGitURL verifies the documented go install command, with Pontoon from a local clone and all other
// modules from the local cache.
func TestInstallsWithGoFromAGitURL(t *testing.T) {
	repository, home := cloned(t), t.TempDir()
	modules := releasecheck.Bash(t, repository, nil, "go mod download; go env GOMODCACHE")
	releasecheck.Bash(t, home, []string{
		"GOBIN=" + home, "GOMODCACHE=" + home + "/modules", "GOFLAGS=-modcacherw -trimpath", // -trimpath shares the build cache with releases
		"GOPROXY=file://" + modules + "/cache/download", "GOSUMDB=off", "GOPRIVATE=github.com/pontoon-registry",
		"GIT_CONFIG_GLOBAL=" + home + "/gitconfig", "GIT_ALLOW_PROTOCOL=file",
	}, `git config --global "url.file://$1.insteadOf" https://github.com/pontoon-registry/pontoon; `+docpage.BlockUnder(t, releasecheck.InstallPage, "With Go"), repository)
	version := releasecheck.Bash(t, home, nil, "./pontoon version")
	if want := releasecheck.Bash(t, repository, nil, "git describe --tags --exact-match --match 'v*' || git rev-parse --short=12 HEAD"); !strings.Contains(version, want) {
		t.Errorf("pontoon version printed %q, want %s", version, want)
	}
	releasecheck.ExpectPushAndPull(t, filepath.Join(home, "pontoon"))
	t.Log(releasecheck.Bash(t, home, nil, "./"+demoOnce))
}
