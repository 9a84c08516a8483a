package release

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/releasecheck"
)

// installPrelude prepares a case of checkInstallScript. The folder www has links to the release files, bin has an installed
// program, and tools is the script's whole PATH.
const installPrelude = `mkdir www bin tools
ln -s "$1"/* www
echo old > bin/pontoon
archive=$(ls www/*.tar.gz)
provide() { ln -s $(type -P "$@") tools; }
replace() { rm -f tools/$1; printf '#!/bin/sh\n%s\n' "$2" > tools/$1; chmod +x tools/$1; }
machine() { replace uname "if [ \$1 = -s ]; then echo $1; else echo $2; fi"; }
provide awk chmod curl gzip mkdir mktemp mv rm sha256sum tar uname
`

// checkInstallScript runs the released script against a local web server with the release files, or with damaged copies.
func checkInstallScript(t *testing.T, dist string) {
	const changeArchive = `cp $archive changed; printf x | dd of=changed bs=1 seek=4 conv=notrunc; mv changed $archive`
	const onlyWgetAndShasum = "rm tools/{curl,sha256sum}; provide wget shasum"
	const noArchives = "sed -i /tar.gz/d www/SHA256SUMS"
	for _, c := range []struct{ name, prepare, wantError string }{
		{"wget and shasum", onlyWgetAndShasum, ""},
		{"curlrc that adds output", `printf 'include\nwrite-out = done\n' > .curlrc`, ""},
		{"entry with a longer name", `sed -i '/tar.gz/{p;s/$/.sig/}' www/SHA256SUMS`, ""},
		// Byte 4 is in the timestamp of the gzip header, so only the checksum detects the change.
		{"changed archive", changeArchive, "checksum mismatch"},
		{"changed archive with shasum", changeArchive + ";" + onlyWgetAndShasum, "checksum mismatch"},
		{"missing archive", "rm $archive", "cannot download"},
		{"missing checksums", "rm www/SHA256SUMS", "cannot download"},
		{"two entries", "sed -i p www/SHA256SUMS", "exactly one archive"},
		{"no checksum program", "rm tools/sha256sum", "install sha256sum or shasum"},
		{"Linux on Arm", noArchives + "; machine Linux aarch64", "archive for linux_arm64"},
		{"Intel Mac", "machine Darwin x86_64", "archive for darwin_amd64"},
		{"Rosetta", "machine Darwin x86_64; replace sysctl 'echo 1'", "archive for darwin_arm64"},
		{"32 bits", "machine Linux armv7l", "unsupported architecture armv7l"},
		{"FreeBSD", "machine FreeBSD amd64", "unsupported system FreeBSD"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			releasecheck.Bash(t, dir, nil, installPrelude+c.prepare, dist)
			server := httptest.NewServer(http.FileServer(http.Dir(filepath.Join(dir, "www"))))
			defer server.Close()
			err := runInstallScript(t, dir, "--url", server.URL)
			switch {
			case c.wantError == "" && err == nil:
				releasecheck.Bash(t, dir, nil, `cmp bin/pontoon "$1"`, harness.Binary(t))
			case c.wantError != "" && err != nil && strings.Contains(err.Error(), c.wantError):
				releasecheck.Bash(t, dir, nil, "echo old | cmp - bin/pontoon")
			default:
				t.Errorf("got the error %v, want %q", err, c.wantError)
			}
			if files := releasecheck.Bash(t, dir, nil, "ls -A bin"); files != "pontoon" {
				t.Errorf("the directory has the files %q", files)
			}
		})
	}
}

// checkInstallURLs verifies the addresses on GitHub, with a curl that connects to nothing.
func checkInstallURLs(t *testing.T, dist string) {
	dir := t.TempDir()
	releasecheck.Bash(t, dir, nil, installPrelude+"replace curl 'exit 1'", dist)
	for _, c := range []struct{ options, want string }{
		{"", "download/v1.2.3-rc.1"},
		{"--version 2.0.0", "download/v2.0.0"},
		{"--version=v2.0.0", "download/v2.0.0"},
		{"--version latest", "latest/download"},
	} {
		want := "https://github.com/pontoon-registry/pontoon/releases/" + c.want + "/SHA256SUMS"
		if err := runInstallScript(t, dir, strings.Fields(c.options)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got the error %v, want %s", c.options, err, want)
		}
	}
}

// runInstallScript runs the script in a directory that installPrelude has prepared.
func runInstallScript(t *testing.T, dir string, options ...string) error {
	command := []string{"env", "-i", "HOME=" + dir, "PATH=" + filepath.Join(dir, "tools"), "/bin/sh", "www/install.sh", "--dir", "bin"}
	_, err := releasecheck.Output(t, dir, nil, append(command, options...)...)
	return err
}
