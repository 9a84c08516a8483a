package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

const chartDir = "deploy/chart"

// chartVersions matches the lines of Chart.yaml that a release replaces.
var chartVersions = regexp.MustCompile(`(?m)^(version|appVersion): .*$`)

// writeChart writes the Helm chart in the format of `helm package`, with the release as its version and default image tag. Its
// SBOM has one component, the image.
func (r *release) writeChart() error {
	var files []file
	source := os.DirFS(chartDir)
	if err := fs.WalkDir(source, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(source, name)
		if name == "Chart.yaml" {
			content = chartVersions.ReplaceAll(content, fmt.Appendf(nil, "$1: %q", r.version))
		}
		files = append(files, file{name: "pontoon/" + name, mode: 0o644, content: content})
		return err
	}); err != nil {
		return fmt.Errorf("read the chart: %w", err)
	}
	archive, err := r.tarGz(files)
	if err != nil {
		return err
	}
	sbom, err := r.encodeSBOM(
		cdx.Component{Type: cdx.ComponentTypeApplication, BOMRef: "chart", Name: "pontoon", Version: r.version, Description: "Helm chart"},
		[]cdx.Component{{Type: cdx.ComponentTypeContainer, BOMRef: "image", Name: imageName, Version: r.version}})
	if err != nil {
		return err
	}
	return errors.Join(r.write("pontoon-"+r.version+".tgz", archive), r.write(r.name("chart")+".cdx.json", sbom))
}
