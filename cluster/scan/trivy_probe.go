package scan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// maxProbed limits the packages of an image that a probe includes.
const maxProbed = 20

// probedPackages get advisories early in the life of a release. A minimal image may have no such package.
var probedPackages = []string{"openssl", "openssl-libs", "curl", "glibc", "expat", "libxml2", "containerd"}

// probeAdvisories is like lacksAdvisories, for a database that only Trivy can read. It scans an SBOM with packages of the image's
// release in version 0, which all their advisories match.
func (y *trivy) probeAdvisories(ctx context.Context, image trivyReport) (lacks bool, _ error) {
	packages := image.Results[image.systemResult()].Packages
	if len(packages) == 0 || packages[0].Identifier.PURL == "" {
		return false, errNoDatabase
	}
	file, err := os.CreateTemp(y.scratch, "*.cdx.json")
	if err != nil {
		return false, err
	}
	defer func() { _ = os.Remove(file.Name()) }() // a leftover is harmless
	probe := newProbe(image.Metadata.OS.Family, image.Metadata.OS.Name, packages)
	if err := errors.Join(cdx.NewBOMEncoder(file, cdx.BOMFileFormatJSON).Encode(probe), file.Close()); err != nil {
		return false, err
	}
	report, err := runTrivy(ctx, y.runner, []string{
		y.path, "sbom", "--quiet", "--skip-version-check", "--disable-telemetry", "--format", "json", "--scanners", "vuln",
		"--cache-backend", "memory", "--skip-db-update", "--offline-scan", "--exit-code", "0",
		"--severity", "UNKNOWN,LOW,MEDIUM,HIGH,CRITICAL", "--ignore-unfixed=false", "--", file.Name(),
	}, nil)
	switch {
	case errors.Is(err, errOutputLimit):
		return false, nil
	case err != nil && (y.env["TRIVY_SERVER"] != "" || ctx.Err() != nil):
		return false, fmt.Errorf("check that the database has the image's release: %w", err)
	case report.ArtifactType != "cyclonedx": // a wrapper may be unable to read the file
		return false, errNoDatabase
	}
	return !report.hasSystemVulnerabilities(), nil
}

func newProbe(family, release string, installed []trivyPackage) *cdx.BOM {
	names := slices.Clone(probedPackages)
	for _, p := range installed[:min(len(installed), maxProbed)] {
		names = append(names, cmp.Or(p.SrcName, p.Name))
	}
	slices.Sort(names)
	kind := parsePackageURL(installed[0].Identifier.PURL).kind
	components := []cdx.Component{{BOMRef: "os", Type: cdx.ComponentTypeOS, Name: family, Version: release}}
	for _, name := range slices.Compact(names) {
		id := fmt.Sprintf("pkg:%s/%s/%s@0?arch=x86_64", kind, family, url.QueryEscape(name)) // some RPM advisories need an architecture
		components = append(components, cdx.Component{BOMRef: id, Type: cdx.ComponentTypeLibrary, Name: name, Version: "0", PackageURL: id})
	}
	return &cdx.BOM{BOMFormat: cdx.BOMFormat, SpecVersion: cdx.SpecVersion1_5, Version: 1, Components: &components}
}
