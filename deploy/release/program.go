package main

import (
	"bytes"
	"context"
	"debug/buildinfo"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

// commitVariable holds the commit that pontoon version prints.
const commitVariable = "github.com/pontoon-registry/pontoon/cmd/internal/cli.stampedCommit"

// program is a binary for one platform.
type program struct {
	os, arch string
	content  []byte
	info     *buildinfo.BuildInfo
	licenses []byte
	sbom     []byte
}

// build compiles a package of the module in dir for each system, such as linux/amd64, and returns the paths.
func (r *release) build(ctx context.Context, dir, pkg string, systems []string, work string) (binaries []string, _ error) {
	for _, system := range systems {
		fmt.Println("building", filepath.Join(dir, pkg), r.version, "for", system)
		goos, arch, _ := strings.Cut(system, "/")
		binary := filepath.Join(work, goos+"_"+arch)
		env := []string{ // override the builder's environment
			"GOOS=" + goos, "GOARCH=" + arch, "CGO_ENABLED=0", "GOFLAGS=-buildvcs=false", "GOWORK=off",
			"GOAMD64=v1", "GOARM64=v8.0", "GOFIPS140=off", "GOEXPERIMENT=",
		}
		ldflags := "-ldflags=-s -w -X main.release=v" + r.version + " -X " + commitVariable + "=" + r.commit
		if _, err := output(ctx, env, "go", "-C", dir, "build", "-trimpath", ldflags, "-o", binary, pkg); err != nil {
			return nil, err
		}
		binaries = append(binaries, binary)
	}
	return binaries, nil
}

// readProgram loads a binary of the module in dir, and reads its platform and modules from its build information.
func readProgram(ctx context.Context, dir, binary string) (_ *program, err error) {
	p := &program{}
	if p.content, err = os.ReadFile(binary); err != nil {
		return nil, err
	}
	if p.info, err = buildinfo.Read(bytes.NewReader(p.content)); err != nil {
		return nil, fmt.Errorf("read %s: %w", binary, err)
	}
	// A nested module uses Pontoon's module from the same tree, and has its license and version.
	if i := slices.IndexFunc(p.info.Deps, func(m *debug.Module) bool { return p.info.Main.Path == m.Path+"/"+dir }); i >= 0 {
		p.info.Main, p.info.Deps = *p.info.Deps[i], slices.Concat(p.info.Deps[:i], p.info.Deps[i+1:])
	}
	built := map[string]string{}
	for _, s := range p.info.Settings {
		built[s.Key] = s.Value
	}
	p.os, p.arch = built["GOOS"], built["GOARCH"]
	switch {
	case built["CGO_ENABLED"] != "0":
		return nil, fmt.Errorf("%s was built with cgo, and the image has no C library: set CGO_ENABLED=0", binary)
	case built["-tags"] != "":
		return nil, fmt.Errorf("%s was built with the tags %s, and a release has none", binary, built["-tags"])
	case p.arch != "amd64" && p.arch != "arm64": // Debian names others differently
		return nil, fmt.Errorf("%s is for %s, expected amd64 or arm64", binary, p.arch)
	}
	p.licenses, err = licenses(ctx, dir, p.info)
	return p, err
}

// legalFiles returns the licenses and the SBOM, which accompany the program in every artifact.
func (p *program) legalFiles(dir string) []file {
	return []file{
		{name: dir + "copyright", mode: 0o644, content: p.licenses},
		{name: dir + "sbom.cdx.json", mode: 0o644, content: p.sbom},
	}
}

// output runs a command with additional environment variables and returns its trimmed standard output.
func output(ctx context.Context, env []string, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("run %s: %w: %s", name, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSpace(string(out)), nil
}
