package scan

import (
	"slices"
	"strings"
)

// unassessed returns why Trivy did not check the packages of the image's operating system. It returns "" if Trivy checked them or
// detected no operating system. Trivy exits with 0 in all these cases (pkg/scan/local/service.go in aquasecurity/trivy).
func (r trivyReport) unassessed() string {
	system := r.Metadata.OS
	name := strings.TrimSpace(system.Family + " " + system.Name)
	i := slices.IndexFunc(r.Results, func(part trivyResult) bool { return part.Class == "os-pkgs" })
	switch {
	case system.Family == "", system.Family == "activestate": // ActiveState images have only language packages
		return ""
	case system.Family == "none":
		return "OS packages were not checked: Trivy does not recognize the operating system"
	case i >= 0 && len(r.Results[i].Vulnerabilities) > 0:
		return ""
	case i < 0, system.Family == "coreos", strings.HasSuffix(system.Name, "/sid"): // CoreOS and Debian unstable get an empty result
		return "OS packages were not checked: Trivy does not support " + name
	case len(r.Results[i].Packages) == 0 && !r.omitsPackages:
		return "OS packages were not checked: Trivy found no package database of " + name
	}
	return ""
}
