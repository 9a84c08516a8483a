// Package setup is `pontoon setup`: from flags or answers it writes all files that the hosts of a new cluster share, and the
// file of their balancer. The balancers' files in deploy/ come from the same templates: `go test ./cmd/setup -update`.
//
// It promises that it overwrites nothing, that a run which fails takes its files back, that the configuration is one that a
// node reads, and that what was typed stays a value in every file and printed command.
//
// It starts nothing and uses no network, so it does not know whether hosts, mount or bucket are there.
package setup

import (
	"errors"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// ErrExists says that a file which setup would write is there.
var ErrExists = errors.New("setup overwrites nothing, and wrote nothing")

// Program is what the verb shares with all others of the program. All fields are required.
type Program struct {
	// Usage makes the error of a verb used wrongly.
	Usage func(cmd *cobra.Command, format string, args ...any) error
	// JSON says whether answers are wanted as ShowJSON writes them.
	JSON     func() bool
	ShowJSON func(any) error
}

// Verb builds the verb.
func Verb(program Program) *cobra.Command {
	p := &plan{}
	cmd := &cobra.Command{
		Use: "setup", Short: "Write the files for the hosts of a new cluster, and for their balancer",
		Long: "Write configuration, cluster secret, certificates, the first login and the balancer's file, and say what to copy\n" +
			"where. Run it once, on one of the hosts. At a terminal it asks for what is missing.\n\n" +
			"It starts nothing and contacts nobody. If one of its files is there, it writes none and ends with 4.",
		Example: "  pontoon setup\n" +
			"  pontoon setup --hosts 192.0.2.11,192.0.2.12,192.0.2.13 --name registry.example.com \\\n" +
			"    --balancer-from 192.0.2.10 --bucket my-layers --region us-east-1 --user ann",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return program.Usage(cmd, "got the argument %q, expected none: lists have commas and no spaces", args[0])
			}
			if cmd.Flags().Changed("config") {
				return program.Usage(cmd, "--config names a file to read; --dir says where setup writes")
			}
			return program.run(cmd, p)
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringSliceVar(&p.Hosts, "hosts", nil, "`ADDRESSES` or names by which the hosts reach each other, with commas")
	f.StringSliceVar(&p.names, "name", nil, "`HOST[:PORT]` that clients use, or several; the balancer listens on PORT, or on 443")
	f.StringVar(&p.kind, "balancer", haproxy, "`KIND` of balancer: "+kinds)
	f.StringSliceVar(&p.From, "balancer-from", nil, "`ADDRESSES` or ranges from which balancers connect (default: --name, if that is an address)")
	f.StringVar(&p.Bucket, "bucket", "", "`NAME` of the S3 bucket for the layers")
	f.StringVar(&p.Region, "region", "", "`REGION` of the bucket")
	f.StringVar(&p.Endpoint, "endpoint", "", "`URL` of a store other than Amazon's")
	f.StringVar(&p.EndpointCA, "endpoint-ca", "", "`FILE` with the private authority of that store")
	f.StringVar(&p.AccessKey, "access-key", "", "`ID` of the bucket's key (default: the nodes find one, as by an instance role)")
	f.StringVar(&p.secretKeyFile, "secret-key-file", "", "`FILE` with the secret of that key")
	f.StringVar(&p.Mount, "mount", "", "`DIR` for the layers that every host mounts, in place of a bucket")
	f.StringVar(&p.certificate, "certificate", "", "`FILE` with your certificate for --name (default: the cluster issues one)")
	f.StringVar(&p.key, "key", "", "`FILE` with the key of that certificate")
	f.StringVar(&p.user, "user", "", "`NAME` of the first user")
	f.StringVar(&p.passwordFile, "password-file", "", "`FILE` with that user's password (default: one is generated and printed)")
	f.BoolVar(&p.Console, "console", false, "serve the web console at /ui/")
	f.StringVar(&p.dir, "dir", filepath.Dir(config.SystemConfig), "`DIR` that has the files, here and on the other hosts")
	return cmd
}

func (program Program) run(cmd *cobra.Command, p *plan) error {
	if err := absent(p.dir, configFile, secretFile, usersFile); err != nil { // before any question
		return err
	}
	if err := askAtTerminal(cmd, p); err != nil {
		return err
	}
	if err := p.settle(); err != nil {
		return program.Usage(cmd, "%s", err)
	}
	files, err := p.files()
	if err != nil {
		return program.Usage(cmd, "%s", err)
	}
	group := nodesGroup()
	if err := write(p.dir, files, group); err != nil {
		return err
	}
	r := p.report(files, group != noGroup)
	if program.JSON() {
		return program.ShowJSON(r)
	}
	return r.print(cmd.OutOrStdout())
}
