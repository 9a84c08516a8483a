package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harborconvert"
)

func newImportHarborWebhookSecrets(a *app) *cobra.Command {
	var flags harborFlags
	cmd := &cobra.Command{
		Use: "webhook-secrets HARBOR", Short: "Print the URLs and headers of Harbor's webhooks as shell variables",
		Long: "Print the environment variables that the imported webhooks refer to, as commands for a POSIX shell.\n" +
			"The output contains secrets: pass it to eval instead of saving it.",
		Example: `  eval "$(pontoon import harbor webhook-secrets harbor.example.com)"` + "\n" +
			"  pontoon apply -f harbor/settings --source harbor-settings --prune",
		Args: rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := flags.open(a, cmd, args[0])
			if err != nil {
				return err
			}
			defer client.Close()
			secrets, err := harborconvert.Secrets(cmd.Context(), client)
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.showJSON(map[string][]harborconvert.Secret{"secrets": secrets})
			}
			for _, s := range secrets {
				if _, err := fmt.Fprintf(a.raw.out, "export %s=%s\n", s.Variable, suggest.ShellWord(s.Value)); err != nil {
					return err
				}
			}
			return nil
		},
	}
	flags.addTo(cmd)
	return cmd
}
