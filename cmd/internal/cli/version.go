package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster"
)

// release is the version that the linker stamped with -X main.release=v1.2.3. Main sets it.
var release = ""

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
		Go      string `json:"go"`
		System  string `json:"system"`
		Command int    `json:"commandVersion"`
	}{releaseName(), runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH, cluster.CommandVersion}
	if a.wantsJSON() {
		return a.showJSON(v)
	}
	_, err := fmt.Fprintf(a.out, "pontoon %s (%s, %s), command version %d\n", v.Release, v.Go, v.System, v.Command)
	return err
}
