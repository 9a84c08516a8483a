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
var ErrExists = errors.New("no files were written, because setup never overwrites files")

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
		Use: "setup", Short: "Generate the configuration files for a new cluster and its load balancer",
		Long: "Generate the configuration, cluster secret, certificates, first user and load balancer configuration, and print the installation\n" +
			"steps. Run it once, on one of the hosts. In a terminal, it prompts for missing values.\n\n" +
			"It starts no services and makes no network connections. If any of its files exists, it writes nothing and exits with code 4.",
		Example: "  pontoon setup\n" +
			"  pontoon setup --hosts 192.0.2.11,192.0.2.12,192.0.2.13 --name registry.example.com \\\n" +
			"    --balancer-from 192.0.2.10 --bucket my-layers --region us-east-1 --user ann",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return program.Usage(cmd, "unexpected argument %q: separate list items with commas, without spaces", args[0])
			}
			if cmd.Flags().Changed("config") {
				return program.Usage(cmd, "setup does not read --config; use --dir to choose the output directory")
			}
			return program.run(cmd, p)
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringSliceVar(&p.Hosts, "hosts", nil, "comma-separated `ADDRESSES` or names that the hosts use to reach each other")
	f.StringSliceVar(&p.names, "name", nil, "one or more `HOST[:PORT]` names that clients use; the load balancer listens on PORT (default 443)")
	f.StringVar(&p.kind, "balancer", haproxy, "`KIND` of load balancer: "+kinds)
	f.StringSliceVar(&p.From, "balancer-from", nil, "`ADDRESSES` or ranges that load balancers connect from (default: --name, if it is an IP address)")
	f.StringVar(&p.Bucket, "bucket", "", "`NAME` of the S3 bucket for the layers")
	f.StringVar(&p.Region, "region", "", "`REGION` of the bucket")
	f.StringVar(&p.Endpoint, "endpoint", "", "`URL` of an S3-compatible object store (default: Amazon S3)")
	f.StringVar(&p.EndpointCA, "endpoint-ca", "", "`FILE` with the private CA certificate of the object store")
	f.StringVar(&p.AccessKey, "access-key", "", "access key `ID` for the bucket (default: the nodes find credentials, such as an instance role)")
	f.StringVar(&p.secretKeyFile, "secret-key-file", "", "`FILE` with the secret access key")
	f.StringVar(&p.Mount, "mount", "", "store layers in this shared `DIR`, which every host mounts, instead of a bucket")
	f.StringVar(&p.certificate, "certificate", "", "`FILE` with your certificate for --name (default: the cluster issues one)")
	f.StringVar(&p.key, "key", "", "`FILE` with the private key of the certificate")
	f.StringVar(&p.user, "user", "", "`NAME` of the first user")
	f.StringVar(&p.passwordFile, "password-file", "", "`FILE` with the first user's password (default: generate and print a password)")
	f.BoolVar(&p.Console, "console", false, "serve the web console at /ui/")
	f.StringVar(&p.dir, "dir", filepath.Dir(config.SystemConfig), "`DIR` for the generated files, on this host and the other hosts")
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
