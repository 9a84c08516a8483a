package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"debug/buildinfo"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

var licenseFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)`)

// sbom returns a CycloneDX bill of materials for the modules linked into the program, a subset of those in go.mod.
func (r *release) sbom(p *program) ([]byte, error) {
	whole := component(p.info.Main.Path, "v"+r.version)
	whole.Type = cdx.ComponentTypeApplication
	whole.Licenses = &cdx.Licenses{{License: &cdx.License{ID: license}}}
	whole.Hashes = &[]cdx.Hash{{Algorithm: cdx.HashAlgoSHA256, Value: fmt.Sprintf("%x", sha256.Sum256(p.content))}}
	parts := []cdx.Component{component("stdlib", strings.TrimPrefix(p.info.GoVersion, "go"))}
	for _, m := range p.info.Deps {
		if m.Replace != nil {
			return nil, fmt.Errorf("go.mod replaces %s, so `go install` would reject this release", m.Path)
		}
		part := component(m.Path, m.Version)
		part.Properties = &[]cdx.Property{{Name: "go.sum", Value: m.Sum}}
		parts = append(parts, part)
	}
	return r.encodeSBOM(whole, parts)
}

// encodeSBOM returns a CycloneDX bill of materials in which whole depends on each of the parts.
func (r *release) encodeSBOM(whole cdx.Component, parts []cdx.Component) ([]byte, error) {
	var refs []string
	for _, part := range parts {
		refs = append(refs, part.BOMRef)
	}
	bom := cdx.NewBOM()
	bom.Metadata = &cdx.Metadata{Timestamp: r.date.Format(time.RFC3339), Component: &whole}
	bom.Components, bom.Dependencies = &parts, &[]cdx.Dependency{{Ref: whole.BOMRef, Dependencies: &refs}}
	var text bytes.Buffer
	err := cdx.NewBOMEncoder(&text, cdx.BOMFileFormatJSON).SetPretty(true).EncodeVersion(bom, cdx.SpecVersion1_6)
	return text.Bytes(), err
}

func component(module, version string) cdx.Component {
	url := "pkg:golang/" + module + "@" + strings.ReplaceAll(version, "+", "%2B")
	return cdx.Component{Type: cdx.ComponentTypeLibrary, BOMRef: url, PackageURL: url, Name: module, Version: version}
}

// licenses returns the license texts of Pontoon and all linked modules. Most licenses require their distribution with the
// program.
func licenses(ctx context.Context, moduleDir string, info *buildinfo.BuildInfo) ([]byte, error) {
	args := []string{"-C", moduleDir, "list", "-m", "-f", "{{.Path}} {{.Dir}}", info.Main.Path}
	for _, m := range info.Deps {
		args = append(args, m.Path)
	}
	list, err := output(ctx, []string{"GOWORK=off"}, "go", args...)
	if err != nil {
		return nil, err
	}
	text := []byte("Pontoon and the modules in it. The source of each is at its name, in the version that sbom.cdx.json has.\n" +
		"Go's standard library has the same license as golang.org/x/sys.\n")
	for line := range strings.SplitSeq(list, "\n") {
		module, dir, _ := strings.Cut(line, " ")
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, fmt.Errorf("read the license of %s: %w", module, err)
		}
		before := len(text)
		for _, e := range entries {
			if e.IsDir() || !licenseFile.MatchString(e.Name()) {
				continue
			}
			content, err := os.ReadFile(filepath.Join(dir, e.Name()))
			if err != nil {
				return nil, err
			}
			text = fmt.Appendf(text, "\n==== %s: %s\n\n%s", module, e.Name(), content)
		}
		if len(text) == before {
			return nil, fmt.Errorf("%s has no license in %s", module, dir)
		}
	}
	return text, nil
}
