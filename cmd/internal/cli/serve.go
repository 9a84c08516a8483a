package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
)

func newServe(a *app) *cobra.Command {
	rejoin := false
	cmd := &cobra.Command{
		Use: "serve [FILE]", Short: "Run a registry node",
		Long: "Run a registry node. On SIGTERM or SIGINT, the node reports that it is not ready, waits for running requests\n" +
			"(http.draintimeout), transfers leadership and stops. A second signal stops it immediately. SIGHUP reloads\n" +
			"certificates and secrets.\n\n" +
			"Without a configuration, the node listens on 127.0.0.1:5000. It stores its data in /var/lib/pontoon when run as\n" +
			"root, and otherwise under $XDG_DATA_HOME.",
		Example: "  pontoon serve\n  pontoon serve --config /etc/pontoon/config.yml\n" +
			"  REGISTRY_HTTP_ADDR=127.0.0.1:5050 pontoon serve",
		Args: a.configFileArg,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withQueuedOutput(func() error { return a.serve(cmd.Context(), rejoin) })
		},
	}
	cmd.Flags().BoolVar(&rejoin, "rejoin", false,
		"if this node has left the cluster or was removed, discard its data and join as a new node")
	return cmd
}

// discardRemovedNode implements --rejoin, and returns the ID of the discarded node. Without cluster.join it keeps the
// data, because the new node would start an empty registry.
func (a *app) discardRemovedNode() (id string, err error) {
	c, err := config.Load(a.configPath, a.process.Host)
	if err != nil || c.Cluster.Alone() {
		return "", err
	}
	return cluster.DiscardDeparted(c.Cluster.DataDir)
}

// serve reads the configuration, builds a node and runs it.
func (a *app) serve(ctx context.Context, rejoin bool) (err error) {
	discarded := ""
	if rejoin {
		if discarded, err = a.discardRemovedNode(); err != nil {
			return err
		}
	}
	c, err := a.loadAndValidate(ctx, config.Starting)
	if err != nil {
		return err
	}
	return server.Serve(ctx, server.Options{
		Config: c, ConfigPath: a.configPath, Process: a.process, Log: a.err, DiscardedNode: discarded,
		OnReady: func(url string) { a.announceReady(c, url) },
	})
}

// announceReady prints the address of the registry and what to try next. Scripts use /readyz or `pontoon status --wait`
// instead.
func (a *app) announceReady(c *config.Loaded, url string) {
	host := url[len(c.HTTP.TLS.Scheme())+len("://"):]
	text := fmt.Sprintf("registry ready at %s\n", url)
	if c.Log.Formatter == "text" && c.Console.Enabled {
		text += fmt.Sprintf("web console: %s/ui/\n", url)
	}
	acceptsPushes := c.ReadOnly() == nil && !c.Standby.Enabled && c.ForProxy().GetRepositories() != "**"
	if c.Log.Formatter == "text" && c.HTTP.TLS.Mode == "none" && !c.Auth.Login() && acceptsPushes {
		text += fmt.Sprintf("try: docker tag alpine %s/hello && docker push %s/hello\n", host, host)
	}
	if c.Log.Formatter == "text" && c.HTTP.TLS.Mode == "issued" {
		text += fmt.Sprintf("clients must trust the cluster's CA: pontoon cluster ca > /etc/docker/certs.d/%s/ca.crt\n", host)
	}
	_, _ = fmt.Fprint(a.out, text) // a write error cannot be reported
}
