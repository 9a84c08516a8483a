package cli

import "github.com/spf13/cobra"

func newCacheUpdate(a *app) *cobra.Command {
	flags := &proxyFlags{}
	cmd := &cobra.Command{
		Use: "update PREFIX", Aliases: []string{"set"}, Short: "Update a pull-through cache",
		Long: "Update a pull-through cache. Settings that you omit do not change. --allow and --ns replace their lists.\n" +
			"Changes also apply to cached images.",
		Example: "  pontoon cache update hub --keep 30d --size 500GiB\n  pontoon cache update hub --allow 'library/*,grafana/*'",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			proxy, err := a.findProxy(cmd, args[0])
			if err != nil {
				return err
			}
			return a.saveProxy(cmd, flags, proxy)
		},
	}
	flags.addTo(cmd)
	cmd.Flags().BoolVar(&flags.takeOver, "take-over", false,
		"end a project's control, so that only policies with 'pulls: deny' deny pulls, even of cached images; needs an admin of **")
	return cmd
}
