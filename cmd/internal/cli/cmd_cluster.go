package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/pod"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func newCluster(a *app) *cobra.Command {
	return group("cluster", "Manage cluster members, the cluster secret and upgrades",
		newClusterSecret(a), newClusterCA(a), newClusterTrust(a),
		newClusterMembers(a), newClusterLeave(a), newClusterRemove(a), newClusterTransfer(a), newClusterFinalize(a), newClusterRecover(a),
		a.remotes().Resume(),
		pod.Verb(pod.Program{Dial: a.dialMembers, Getenv: a.process.Getenv, Usage: usageErrorf}),
	)
}

func (a *app) dialMembers(ctx context.Context) (pod.Node, error) {
	c, err := a.dial(ctx)
	if err != nil {
		return nil, err
	}
	return struct {
		adminv1connect.StatusServiceClient
		adminv1connect.MemberServiceClient
	}{c.status, c.members}, nil
}

func newClusterSecret(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "secret [FILE]", Short: "Generate a cluster secret",
		Long: "Generate a cluster secret and write it to a new file (mode 0600) or to standard output. Nodes use the secret to\n" +
			"authenticate each other. Generate it once, copy it to every node, and set cluster.secretfile.\n\n" +
			"To rotate the secret while the nodes run, complete each step on all nodes before you start the next:\n" +
			"  1. Add the new secret as the second line of the file.\n" +
			"  2. Move it to the first line.\n" +
			"  3. Remove the old secret.\n" +
			"`pontoon cluster trust` shows when the next step is safe.",
		Example: "  pontoon cluster secret /etc/pontoon/secret",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.showSecret(cluster.GenerateSecret())
			}
			err := config.WriteSecret(args[0])
			if errors.Is(err, fs.ErrExist) {
				return &exitError{exitConflict, fmt.Errorf("%s already exists and was not changed: delete it first if no node uses it", args[0])}
			}
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.showJSON(map[string]string{"file": args[0]})
			}
			_, err = fmt.Fprintf(a.out, "wrote %s; copy it to every node and set cluster.secretfile: %s\n", args[0], args[0])
			return err
		},
	}
}

func (o *printer) showSecret(secret string) error {
	if o.wantsJSON() {
		return o.showJSON(map[string]string{"secret": secret})
	}
	_, err := fmt.Fprintln(o.out, secret)
	return err
}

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
