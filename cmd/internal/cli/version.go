package cli

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster"
)

// release is the version that the linker stamped with -X main.release=v1.2.3. Main sets it.
var release = ""

// stampedCommit is the Git commit that make passes to the linker with -X.
var stampedCommit = ""

// pseudoVersion matches the end of the version that Go gives to an untagged commit, and captures the commit.
var pseudoVersion = regexp.MustCompile(`[-.][0-9]{14}-([0-9a-f]{12})$`)

// releaseName returns the version that the linker stamped, or else the module version from the build information.
func releaseName() string {
	if release != "" {
		return release
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}

// sourceCommit returns the first 12 digits of the commit that the binary was built from, or "" if it is unknown.
func sourceCommit() string {
	commit := stampedCommit
	if info, ok := debug.ReadBuildInfo(); ok && commit == "" {
		commit = recordedCommit(info)
	}
	return fmt.Sprintf("%.12s", commit)
}

// recordedCommit returns the commit in the build information. Go records none when it installs a tagged version.
func recordedCommit(info *debug.BuildInfo) string {
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" {
			return setting.Value
		}
	}
	if match := pseudoVersion.FindStringSubmatch(info.Main.Version); match != nil {
		return match[1]
	}
	return ""
}

func newVersion(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Show the versions of Pontoon, Go and the cluster commands",
		Example: "  pontoon version -o json",
		Args:    exactArgs(0),
		RunE:    func(*cobra.Command, []string) error { return a.showVersion() },
	}
}

func (a *app) showVersion() error {
	v := struct {
		Release string `json:"release"`
		Commit  string `json:"commit,omitempty"`
		Go      string `json:"go"`
		System  string `json:"system"`
		Command int    `json:"commandVersion"`
	}{releaseName(), sourceCommit(), runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH, cluster.CommandVersion}
	if a.wantsJSON() {
		return a.showJSON(v)
	}
	build := v.Go + ", " + v.System
	if v.Commit != "" {
		build = "commit " + v.Commit + ", " + build
	}
	_, err := fmt.Fprintf(a.out, "pontoon %s (%s), command version %d\n", v.Release, build, v.Command)
	return err
}
