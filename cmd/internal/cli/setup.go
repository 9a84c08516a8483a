package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/setup"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newSetup(a *app) *cobra.Command {
	p := &setup.Plan{}
	cmd := &cobra.Command{
		Use: "setup", Short: "Generate the configuration files for a new cluster and its load balancer",
		Long: "Generate the configuration, cluster secret, certificates, " +
			"first user and load balancer configuration, and print the installation\n" +
			"steps. Run it once, on one of the hosts. In a terminal, it prompts for missing values.\n\n" +
			"With --start, it also tests the storage, starts the first node, creates the first admin in the cluster, and prints a\n" +
			"join token for each other host. Without --start, it uses no network, the first user is in an htpasswd file, and you\n" +
			"copy the files to the other hosts.\n\n" +
			"If any of its files exists, it writes nothing and exits with code 4.",
		Example: "  pontoon setup --start\n" +
			"  pontoon setup --hosts 192.0.2.11,192.0.2.12,192.0.2.13 --name registry.example.com \\\n" +
			"    --balancer-from 192.0.2.10 --bucket my-layers --region us-east-1 \\\n" +
			"    --admin ann --admin-allow 192.0.2.0/24 --console --url https://registry.example.com",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usageErrorf(cmd, "unexpected argument %q: separate list items with commas, without spaces", args[0])
			}
			if cmd.Flags().Changed("config") {
				return usageErrorf(cmd, "setup does not read --config; use --dir to choose the output directory")
			}
			return a.runSetup(cmd, p)
		},
	}
	cmd.SetErr(a.raw.err) // the prompts control the terminal
	f := cmd.Flags()
	f.SortFlags = false
	f.BoolVar(&p.Start, "start", false, "start the first node on this host, and print join tokens for the other hosts")
	f.StringSliceVar(&p.Hosts, "hosts", nil, "comma-separated `ADDRESSES` or names that the hosts use to reach each other")
	f.StringSliceVar(&p.Names, "name", nil,
		"one or more `HOST[:PORT]` names that clients use; the load balancer listens on PORT (default 443)")
	f.StringVar(&p.Balancer, "balancer", setup.HAProxy, "`KIND` of load balancer: "+setup.BalancerKinds)
	f.StringSliceVar(&p.From, "balancer-from", nil,
		"`ADDRESSES` or ranges that load balancers connect from (default: --name, if it is an IP address)")
	f.StringVar(&p.Driver, "driver", "", "`KIND` of object store: "+setup.Drivers+" (default s3)")
	f.StringVar(&p.Bucket, "bucket", "", "`NAME` of the bucket or Azure container for the layers")
	f.StringVar(&p.Account, "account", "", "`NAME` of the Azure storage account")
	f.StringVar(&p.Region, "region", "", "`REGION` of the bucket")
	f.StringVar(&p.Endpoint, "endpoint", "", "`URL` of an S3-compatible service, or of a private endpoint (default: the cloud's own)")
	f.StringVar(&p.EndpointCA, "endpoint-ca", "", "`FILE` with the private CA certificate of the object store")
	f.StringVar(&p.AccessKey, "access-key", "",
		"access key `ID` for the bucket (default: the nodes find credentials, such as an instance role)")
	f.StringVar(&p.SecretKeyFile, "secret-key-file", "",
		"`FILE` with the S3 secret access key, the Azure account key or Google's JSON key (default: the identity of the hosts)")
	f.StringVar(&p.Mount, "mount", "", "store layers in this shared `DIR`, which every host mounts, instead of a bucket")
	addOtherStoreFlags(cmd, &p.Replica, "replica", "the replica, which gets a copy of the layers and backups")
	addOtherStoreFlags(cmd, &p.Marker, "marker", "the ownership marker, if the S3 service has no conditional writes")
	f.BoolVar(&p.Standby, "standby", false, "set up a read-only standby site; --bucket or --mount names the replica of the primary site")
	f.StringVar(&p.ClusterSecretFile, "cluster-secret-file", "", "`FILE` with the cluster secret of the primary site, for --standby")
	f.StringVar(&p.HtpasswdFile, "htpasswd-file", "", "htpasswd `FILE` of the primary site, if it has one, for --standby")
	f.StringVar(&p.CertificateFile, "certificate", "", "`FILE` with your certificate for --name (default: the cluster issues one)")
	f.StringVar(&p.KeyFile, "key", "", "`FILE` with the private key of the certificate")
	f.StringVar(&p.User, "user", "", "`NAME` of the first user")
	f.StringVar(&p.PasswordFile, "password-file", "", "`FILE` with the first user's password (default: generate and print a password)")
	f.BoolVar(&p.Console, "console", false, "serve the web console at /ui/")
	f.StringSliceVar(&p.ConsoleAllow, "console-allow", nil, "serve the web console only to these `NETWORKS`")
	f.StringSliceVar(&p.Admins, "admin", nil,
		"first admins, as `NAME`, user:NAME or group:NAME; the first NAME is the default of --user. "+
			"Other users then need a project or an access rule")
	f.StringSliceVar(&p.ProjectCreators, "project-creators", nil,
		"`SUBJECTS` that may create projects besides the admins: everybody, user:NAME or group:NAME")
	f.StringSliceVar(&p.AdminAllow, "admin-allow", nil,
		"`NETWORKS` from which commands work with --registry (default: commands work only on a node)")
	f.StringVar(&p.URL, "url", "", "public `URL` of the registry, for webhooks and redirects")
	f.StringSliceVar(&p.LDAP.URLs, "ldap-url", nil, "`URLS` of the LDAP servers: ldaps://HOST, or ldap://HOST for StartTLS")
	f.StringVar(&p.LDAP.Profile, "ldap-profile", "", "`KIND` of directory: openldap (default) or activedirectory")
	f.StringVar(&p.LDAP.CAFile, "ldap-ca", "", "`FILE` with the private CA certificate of the LDAP servers")
	f.StringVar(&p.LDAP.BindDN, "ldap-bind-dn", "", "`DN` of the service account (default: anonymous searches)")
	f.StringVar(&p.LDAP.PasswordFile, "ldap-password-file", "", "`FILE` with the password of the service account")
	f.StringVar(&p.LDAP.UsersBase, "ldap-users-base", "", "base `DN` of the users")
	f.StringVar(&p.LDAP.GroupsBase, "ldap-groups-base", "", "base `DN` of the groups")
	f.StringVar(&p.OIDC.Issuer, "oidc-issuer", "", "issuer `URL` of the OIDC provider for single sign-on")
	f.StringVar(&p.OIDC.ClientID, "oidc-client-id", "", "`ID` of the registry's public client at the OIDC provider")
	f.StringSliceVar(&p.OIDC.Allow, "oidc-allow", nil, "`CLAIM=VALUE` pairs that a user must have to log in, such as groups=staff")
	f.StringSliceVar(&p.OIDC.Scopes, "oidc-scopes", nil, "`SCOPES` to request besides openid (default: email,profile)")
	f.StringVar(&p.OIDC.CAFile, "oidc-ca", "", "`FILE` with the private CA certificate of the OIDC provider")
	f.StringVar(&p.Dir, "dir", filepath.Dir(config.SystemConfig), "`DIR` for the generated files, on this host and the other hosts")
	return cmd
}

// addOtherStoreFlags adds the flags of the primary store again, with name as their prefix. content says what the store holds.
func addOtherStoreFlags(cmd *cobra.Command, s *setup.Store, name, content string) {
	f := cmd.Flags()
	f.StringVar(&s.Bucket, name+"-bucket", "", "`NAME` of the bucket or container for "+content)
	for _, flag := range []struct {
		into *string
		name string
	}{
		{&s.Driver, "driver"}, {&s.Account, "account"}, {&s.Region, "region"}, {&s.Endpoint, "endpoint"}, {&s.EndpointCA, "endpoint-ca"},
		{&s.AccessKey, "access-key"}, {&s.SecretKeyFile, "secret-key-file"}, {&s.Mount, "mount"},
	} {
		placeholder := strings.Split(f.Lookup(flag.name).Usage, "`")[1]
		f.StringVar(flag.into, name+"-"+flag.name, "", "`"+placeholder+"` as in --"+flag.name+", for the "+name)
	}
}

func (a *app) runSetup(cmd *cobra.Command, p *setup.Plan) error {
	report, err := p.Run(cmd.InOrStdin(), cmd.ErrOrStderr(), cmd.Flags().Changed("balancer"))
	switch {
	case errors.As(err, new(*setup.InvalidError)):
		return usageErrorf(cmd, "%s", err)
	case err != nil:
		return err
	}
	var startErr error
	if p.Start {
		if report.Node, err = p.FirstNode(cmd.Context(), report, a.process.Host); err != nil {
			return err
		}
		if err := a.startCluster(cmd.Context(), p, report); err != nil { // the report still has the password
			startErr = fmt.Errorf("%w\nWhen the node is ready, run `pontoon cluster token create` for each other host", err)
		}
	}
	if a.wantsJSON() {
		return errors.Join(a.showJSON(report), startErr)
	}
	return errors.Join(report.Print(cmd.OutOrStdout()), startErr)
}

// startCluster starts the first node, and creates a join token for each other host.
func (a *app) startCluster(ctx context.Context, p *setup.Plan, report *setup.Report) error {
	if _, err := a.startNode(ctx, report.Node, defaultStartWait); err != nil {
		return err
	}
	for range len(p.Hosts) - 1 {
		res, err := call(ctx, a, joinTokenService, joinTokenClient.CreateJoinToken, &adminv1.CreateJoinTokenRequest{})
		if err != nil {
			return err
		}
		report.Tokens = append(report.Tokens, res.GetToken())
	}
	return nil
}
