package cli

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

func newClusterCA(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "ca", Short: "Print the CA certificate that registry clients must trust",
		Long: "Print the certificate authority (CA), in PEM format, that signs the cluster's own registry certificates. The CA is\n" +
			"derived from the cluster secret and is the same on every node. No node needs to be running.",
		Example: "  pontoon cluster ca > /etc/docker/certs.d/registry.example.com:5000/ca.crt",
		Args:    exactArgs(0),
		RunE: func(*cobra.Command, []string) error {
			c, err := config.Load(a.configPath, a.process.Host)
			if err != nil {
				return err
			}
			secrets, _, err := cluster.ReadSecretFile(c.SecretPath())
			if errors.Is(err, fs.ErrNotExist) {
				return &exitError{exitNotFound, fmt.Errorf("%s does not exist, so the node has no secret yet: "+
					"start the node once, or select another configuration with --config", c.SecretPath())}
			}
			if err != nil {
				return err
			}
			trust, err := cluster.NewTrust(secrets, "cli", nil)
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.showJSON(map[string]string{"pem": string(trust.PublicCA())})
			}
			_, err = a.out.Write(trust.PublicCA())
			return err
		},
	}
}
