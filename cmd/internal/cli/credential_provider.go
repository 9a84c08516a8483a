package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/login"
)

func newCredentialProvider(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "credential-provider HOST[:PORT]", Short: "Run as a kubelet credential provider, so that pods need no pull secret",
		Long: "The kubelet runs this command with a CredentialProviderRequest on standard input. The response uses the pod's service\n" +
			"account token as the password, only for images from this registry. The command reads no files and opens no connections.",
		Example: "  pontoon credential-provider registry.example.com < request.json",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "" || strings.ContainsAny(args[0], "/*?@ ") {
				return usageErrorf(cmd, "expected HOST or HOST:PORT as used in image names, without a scheme, path or wildcard")
			}
			res, err := login.RespondToKubelet(cmd.InOrStdin(), args[0])
			if err != nil {
				return err
			}
			return a.showJSON(res)
		},
	}
}
