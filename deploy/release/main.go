// Command release builds the release artifacts: archives, Debian packages, a container image, the Helm chart, the Terraform
// provider and the install script, with SBOMs and checksums. `make release` runs it in the repository root. It needs Go and git,
// but no container engine and no root privileges.
//
// # Guarantees
//
//   - The same commit and Go version produce identical bytes. No file depends on the build machine's time, paths, user or
//     umask, and the CA certificates in the image come from a module pinned in go.mod.
//
// # Non-guarantees
//
//   - Artifacts are neither signed nor published. The release workflow does that.
package main

import (
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	homepage = "https://github.com/pontoon-registry/pontoon"
	summary  = "container registry that runs on several nodes as one"
	license  = "Apache-2.0"
)

// release holds the state of one build.
type release struct {
	version string    // such as 1.2.3
	commit  string    // empty outside a clone
	date    time.Time // timestamp of every file
	out     string
	sums    map[string][sha256.Size]byte // checksums of the files written so far
}

func main() {
	out := flag.String("out", "dist", "the folder to write; it must be empty or missing")
	version := flag.String("version", "", "such as v1.2.3; empty: what git says of this commit")
	systems := flag.String("systems", "linux/amd64,linux/arm64,darwin/amd64,darwin/arm64", "what to build for")
	binary := flag.String("binary", "", "package this pontoon, and build none")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, *out, *version, *systems, *binary)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out, version, systems, binary string) (err error) {
	r := &release{out: out, sums: map[string][sha256.Size]byte{}}
	if r.date, err = sourceDate(ctx); err != nil {
		return err
	}
	if r.version, err = versionOf(ctx, version, r.date); err != nil {
		return err
	}
	if r.commit, err = sourceCommit(ctx); err != nil {
		return err
	}
	if existing, _ := os.ReadDir(out); len(existing) > 0 { // other errors surface at the first write
		return fmt.Errorf("%s is not empty: files of two releases would mix", out)
	}
	work, err := os.MkdirTemp("", "pontoon-release-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(work) }() // only temporary files
	binaries := []string{binary}
	if binary == "" {
		if binaries, err = r.build(ctx, ".", "./cmd/pontoon", strings.Split(systems, ","), work); err != nil {
			return err
		}
		if err := r.writeProvider(ctx, strings.Split(systems, ","), work); err != nil {
			return err
		}
	}
	return r.pack(ctx, binaries, work)
}

// pack writes all artifacts. It writes the checksums last, so a directory without them is incomplete.
func (r *release) pack(ctx context.Context, binaries []string, work string) error {
	var linux []*program
	for _, binary := range binaries {
		p, err := readProgram(ctx, ".", binary)
		if err != nil {
			return err
		}
		if p.sbom, err = r.sbom(p); err != nil {
			return err
		}
		if err := r.writeArchive(p); err != nil {
			return err
		}
		if p.os == "linux" {
			linux = append(linux, p)
			if err := r.writePackage(p); err != nil {
				return err
			}
		}
	}
	if len(linux) > 0 {
		if err := r.writeImage(linux, filepath.Join(work, "image")); err != nil {
			return err
		}
	}
	if err := r.writeChart(); err != nil {
		return err
	}
	if err := r.writeInstallScript(); err != nil {
		return err
	}
	var list []byte
	for _, name := range slices.Sorted(maps.Keys(r.sums)) {
		list = fmt.Appendf(list, "%x  %s\n", r.sums[name], name)
	}
	return r.write("SHA256SUMS", list)
}

// name returns an artifact's base name, such as pontoon_1.2.3_linux_amd64.
func (r *release) name(parts ...string) string {
	return "pontoon_" + r.version + "_" + strings.Join(parts, "_")
}

func (r *release) write(name string, content []byte) error {
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	r.sums[name] = sha256.Sum256(content)
	fmt.Println(filepath.Join(r.out, name))
	return os.WriteFile(filepath.Join(r.out, name), content, 0o644)
}
