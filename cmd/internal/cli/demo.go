package cli

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/demo"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func newDemo(a *app) *cobra.Command {
	var c demo.Config
	cmd := &cobra.Command{
		Use: "demo", Short: "Run a local three-node cluster and demonstrate failover",
		Long: "Run three nodes on this machine behind a TCP load balancer. The demo pushes an image through one node and pulls it\n" +
			"through the others. It then kills the leader, pushes again, and restarts the killed node. The cluster keeps running\n" +
			"until you press Ctrl-C.\n\n" +
			"The nodes are processes of this program. They listen on loopback addresses and store their data in a temporary\n" +
			"directory.",
		Example: "  pontoon demo\n" +
			"  pontoon demo --sample                      # with logins and sample projects\n" +
			"  pontoon demo --regions                     # destroy and rebuild one of three regions\n" +
			"  pontoon demo --once --addr 127.0.0.1:0     # exit after the demonstration",
		Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withQueuedOutput(func() error {
				c.Out, c.JSON, c.Env, c.Status = a.out, a.wantsJSON(), withoutSettings(os.Environ()), nodeStatus
				c.RegionClient = nodeRegionClient
				return demo.Run(cmd.Context(), c)
			})
		},
	}
	cmd.Flags().BoolVar(&c.Once, "once", false, "exit after the demonstration")
	cmd.Flags().BoolVar(&c.Keep, "keep", false, "keep the temporary directory with data and logs")
	cmd.Flags().BoolVar(&c.Sample, "sample", false,
		"require logins, print them, and add projects with images, a chart, signatures, a policy and a robot account")
	cmd.Flags().BoolVar(&c.Regions, "regions", false, "give each node its own region and store, and demonstrate the loss of a region")
	cmd.Flags().StringVar(&c.Addr, "addr", "127.0.0.1:5000", "listen address of the load balancer")
	return cmd
}

// withoutSettings removes the variables that configure a node from env.
func withoutSettings(env []string) []string {
	return slices.DeleteFunc(env, func(kv string) bool { return strings.HasPrefix(kv, config.EnvPrefix) })
}

// nodeStatus returns the status of the node with this data directory.
func nodeStatus(ctx context.Context, dataDir string) (*adminv1.GetStatusResponse, error) {
	return appForNode(dataDir).getStatus(ctx)
}

func nodeRegionClient(ctx context.Context, dataDir string) (regionClient, error) {
	conn, err := appForNode(dataDir).connectToNode(ctx)
	if err != nil {
		return nil, err
	}
	return adminv1connect.NewRegionServiceClient(conn.http, conn.url), nil
}

// appForNode returns an app for the node with this data directory. It ignores the environment, which may select a real registry.
func appForNode(dataDir string) *app {
	a := newApp(stdio{}, server.Process{})
	a.socket = filepath.Join(dataDir, config.SocketName)
	return a
}
