package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agenthost"
)

const certsDirFlag = "containerd-certs-dir"

func newAgentCleanup(a *app) *cobra.Command {
	var certsDir string
	cmd := &cobra.Command{
		Use: "cleanup --registry HOST[:PORT]", Short: "Remove the agent from containerd's hosts.toml",
		Long: "Restore the registry's hosts.toml to its state without the agent. Later edits by others are kept. The command contacts\n" +
			"neither the registry nor the agent, and containerd needs no restart.",
		Example: "  pontoon agent cleanup --registry registry.example.com",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.registry.Registry == "" || certsDir == "" {
				return usageErrorf(cmd, "expected --registry HOST[:PORT] and a folder in --%s", certsDirFlag)
			}
			removed, err := agenthost.Host{Registry: a.registry.Registry, CertsDir: certsDir}.Remove()
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.showJSON(map[string]bool{"removed": removed})
			}
			return a.showText(func(w io.Writer) {
				if removed {
					fmt.Fprintf(w, "Removed the agent of %s from %s.\n", a.registry.Registry, certsDir)
				} else {
					fmt.Fprintf(w, "%s has no entry that an agent of %s added.\n", certsDir, a.registry.Registry)
				}
			})
		},
	}
	cmd.Flags().StringVar(&certsDir, certsDirFlag, "/etc/containerd/certs.d", "containerd's config_path `FOLDER`")
	return cmd
}
