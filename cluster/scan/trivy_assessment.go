package scan

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// unknownFamily is Trivy's name for an operating system that it does not recognize.
	unknownFamily = "none"
	// systemFiles matches the files that indicate an operating system. Images built with Nix or BusyBox rarely have an os-release
	// file. Trivy skips hard links, and the regular file of BusyBox is often its first command, "[".
	systemFiles = `^(etc/os-release|usr/lib/os-release|nix/store/[^/]+/lib/libc\.so|(usr/)?bin/(busybox|sh|\[))$`
)

// detectUnknownSystem returns unknownFamily if an image has one of systemFiles, and otherwise "". Trivy's report of a system such as
// Arch Linux is the same as that of a static binary. This second run passes the files to Trivy's Debian analyzer, which accepts any
// text as a version. In the first run, that would overwrite the version of a real Debian.
func detectUnknownSystem(ctx context.Context, r runner, argv []string, t target) (family string, _ error) {
	report, err := runTrivy(ctx, r, append(argv, "--pkg-types", "os", "--file-patterns", "debian:"+systemFiles, "--", t.reference()), &t)
	if err != nil || report.Metadata.OS.Family == "" {
		return "", err
	}
	return unknownFamily, nil
}

// confirmClean checks that a report without vulnerable OS packages is based on the advisories of the image's release.
func (y *trivy) confirmClean(ctx context.Context, r runner, argv []string, t target, report *trivyReport) (err error) {
	system := report.Metadata.OS
	if system.Family == "alpine" { // Trivy prefers the newest release in etc/apk/repositories, and does not report which that is.
		distro := "alpine/" + withoutPatchLevel(system.Family, system.Name)
		own, err := runTrivy(ctx, r, append(argv, "--pkg-types", "os", "--distro", distro, "--", t.reference()), &t)
		if err != nil {
			return err
		}
		if own.hasSystemVulnerabilities() {
			report.Results[report.systemResult()].Vulnerabilities = own.Results[own.systemResult()].Vulnerabilities
			return nil
		}
	}
	report.lacksAdvisories, err = y.lacksAdvisories(system.Family, system.Name)
	if errors.Is(err, errNoDatabase) {
		report.lacksAdvisories, err = y.probeAdvisories(ctx, *report)
	}
	return err
}

func runTrivy(ctx context.Context, r runner, argv []string, t *target) (report trivyReport, _ error) {
	out, err := r.run(ctx, argv, t)
	if err == nil {
		err = decode(out, &report)
	}
	return report, err
}

// systemResult returns the index of the result for OS packages, or -1.
func (r trivyReport) systemResult() int {
	return slices.IndexFunc(r.Results, func(part trivyResult) bool { return part.Class == "os-pkgs" })
}

func (r trivyReport) hasSystemVulnerabilities() bool {
	return slices.ContainsFunc(r.Results, func(part trivyResult) bool { return part.Class == "os-pkgs" && len(part.Vulnerabilities) > 0 })
}

// unassessed returns why Trivy did not check the packages of the image's operating system. It returns "" if Trivy checked them or
// detected no operating system. Trivy exits with 0 in all these cases (pkg/scan/local/service.go in aquasecurity/trivy).
func (r trivyReport) unassessed() string {
	system := r.Metadata.OS
	name := strings.TrimSpace(system.Family + " " + system.Name)
	i := r.systemResult()
	// CoreOS, Debian unstable and its derivatives, such as "kali-rolling", get an empty result.
	isRolling := system.Family == "coreos" || (system.Family == "debian" && strings.Trim(system.Name, "0123456789.") != "")
	switch {
	case r.Metadata.ImageConfig.OS == "windows":
		return "OS packages were not checked: Trivy does not support Windows"
	case system.Family == "", system.Family == "activestate": // ActiveState images have only language packages
		return ""
	case system.Family == unknownFamily:
		return "OS packages were not checked: Trivy does not recognize the operating system"
	case r.hasSystemVulnerabilities():
	case i < 0, isRolling:
		return "OS packages were not checked: Trivy does not support " + name
	case len(r.Results[i].Packages) == 0 && !r.omitsPackages:
		return "OS packages were not checked: Trivy found no package database of " + name
	case r.lacksAdvisories && !system.EOSL:
		return "OS packages were not checked: Trivy's database has no advisories for " + name
	}
	if system.EOSL {
		return meta.ReasonEndOfSupport + system.Family + " " + withoutPatchLevel(system.Family, system.Name) // names one grace period
	}
	return ""
}

// caveats describes the gaps in the check of an operating system that are too common to make an image count as unscanned.
// Policies recognize them by the words "not checked:".
func (r trivyReport) caveats(system trivyResult) (text string) {
	if r.mayLackAdvisories {
		text = " (release not checked: the database may lack it)"
	}
	var skipped []string
	for _, p := range system.Packages {
		if p.Repository.value.Class == "third-party" {
			skipped = append(skipped, p.Name)
		}
	}
	if len(skipped) > 0 {
		text += " (third-party packages not checked: " + strings.Join(skipped, ", ") + ")"
	}
	return text
}
