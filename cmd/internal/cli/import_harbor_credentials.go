package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harbordump"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type credentialClient = adminv1connect.CredentialServiceClient

var credentialService = newService(adminv1connect.NewCredentialServiceClient)

// credentialImport holds the flags of `import harbor credentials`.
type credentialImport struct {
	*app
	keyFile, robotPrefix, oidcSuffix, source string
	lifetime, maxIdle                        time.Duration
	dryRun, allowOlder                       bool
}

func newImportHarborCredentials(a *app) *cobra.Command {
	c := &credentialImport{app: a}
	cmd := &cobra.Command{
		Use: "credentials DUMP", Short: "Import passwords and robot secrets from a dump of Harbor's database",
		Long: `Import the passwords of local users and the secrets of robots, so that clients keep their credentials. With --key-file,
also import the CLI secrets of OIDC users, and create the remotes that have a password. DUMP is the plain output of pg_dump,
and - reads standard input. Run the command on a node, after applying the access files of "pontoon import harbor".

A repeated import carries over Harbor's changes and revocations, and never undoes a revocation made in Pontoon. An incomplete
dump changes nothing. If some credentials cannot be imported, the command imports the others and exits with code 1.`,
		Example: "  pontoon import harbor credentials harbor.sql --key-file secretkey --dry-run\n" +
			"  gzip -dc harbor.sql.gz | pontoon import harbor credentials -",
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case args[0] == "-" && c.keyFile == "-":
				return usageErrorf(cmd, "only one of DUMP and --key-file can be standard input")
			case c.lifetime <= 0:
				return usageErrorf(cmd, "--cli-secret-lifetime: expected a positive duration")
			case c.maxIdle <= 0:
				return usageErrorf(cmd, "--cli-secret-max-idle: expected a positive duration")
			case a.registry.Registry != "":
				return usageErrorf(cmd, "needs the admin socket: run it on a node, without --registry")
			}
			return c.run(cmd.Context(), args[0])
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&c.keyFile, "key-file", "", "`FILE` with Harbor's encryption key, usually /data/secret/keys/secretkey")
	flags.StringVar(&c.robotPrefix, "robot-prefix", "", "the `PREFIX` of robots' login names (default: the dump's setting, or robot$)")
	flags.StringVar(&c.oidcSuffix, "oidc-suffix", "", "name OIDC users NAME@`ISSUER`, as in the access files (default: by email address)")
	flags.Var(newDurationFlag(&c.lifetime, 90*24*time.Hour), "cli-secret-lifetime", "how long CLI secrets stay valid after this import")
	flags.Var(newDurationFlag(&c.maxIdle, 30*24*time.Hour), "cli-secret-max-idle",
		"skip the CLI secret of a user who has not used Harbor for this long; an imported one expires, unless it is in use here")
	flags.StringVar(&c.source, "source", "harbor", "a `NAME` for this Harbor, if you import several")
	flags.BoolVar(&c.allowOlder, "allow-older", false, "accept a dump that is older than an imported one")
	flags.BoolVar(&c.dryRun, "dry-run", false, "show what would be imported without changing anything")
	return cmd
}

func (c *credentialImport) run(ctx context.Context, path string) error {
	if _, err := c.connect(ctx); err != nil { // fail before reading a large dump
		return err
	}
	line := c.startProgress()
	defer line.end()
	found, err := c.read(ctx, path, line)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	line.show("importing " + verb.Count(len(found.Accounts), "credential"))
	req := &adminv1.ImportCredentialsRequest{
		Source: c.source, Credentials: found.Accounts, RobotPrefix: new(cmp.Or(c.robotPrefix, found.RobotPrefix)),
		CliSecretLifetime: durationpb.New(c.lifetime), DryRun: c.dryRun, AllowOlder: c.allowOlder,
	}
	res, err := call(ctx, c.app, credentialService.withTimeout(bulkTimeout), credentialClient.ImportCredentials, req)
	if err != nil {
		return err
	}
	for _, skipped := range found.Skipped { // the dump has the more precise reason
		res.Outcomes = slices.DeleteFunc(res.Outcomes, func(o *adminv1.CredentialOutcome) bool {
			return o.GetOutcome() == "skipped" && o.GetKind() == skipped.GetKind() && o.GetName() == skipped.GetName()
		})
	}
	res.Outcomes = append(res.Outcomes, found.Skipped...)
	if len(found.WithoutGroups) > 0 {
		res.Warnings = append(res.Warnings, "the stored ID tokens of these users list no groups, so their CLI secrets lack "+
			"the roles of groups until they sign in to Pontoon: "+verb.Cell(found.WithoutGroups...))
	}
	remoteErr := c.importRemotes(ctx, found.Remotes, res)
	line.end()
	return cmp.Or(remoteErr, c.report(res, req.GetRobotPrefix()))
}

func (c *credentialImport) readKey() (*harbordump.Key, error) {
	if c.keyFile == "" {
		return nil, nil
	}
	file, err := yamlfile.Read(c.keyFile, c.in, 1<<20)
	if err != nil {
		return nil, err
	}
	return harbordump.ParseKey(file)
}

func (c *credentialImport) read(ctx context.Context, path string, line *progress) (*harbordump.Credentials, error) {
	key, err := c.readKey()
	if err != nil {
		return nil, fmt.Errorf("--key-file: %w", err)
	}
	in, name := c.in, "standard input"
	if path != "-" {
		file, err := harbordump.Open(path)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		in, name = file, path
	}
	var done int64
	dump, err := harbordump.Read(io.TeeReader(in, writeObserver(func(n int) error {
		done += int64(n)
		line.count("reading the dump", done, 0, units.Bytes)
		return ctx.Err()
	})))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	found, err := dump.Credentials(key, c.oidcSuffix, time.Now().Add(-c.maxIdle))
	if err != nil {
		return nil, fmt.Errorf("--key-file: %w", err)
	}
	return found, nil
}

// writeObserver is a writer that is called with the size of each write.
type writeObserver func(n int) error

func (o writeObserver) Write(p []byte) (int, error) { return len(p), o(len(p)) }

// importRemotes adds the outcome of each remote to res.
func (c *credentialImport) importRemotes(ctx context.Context, remotes []harbordump.Remote, res *adminv1.ImportCredentialsResponse) error {
	if c.keyFile == "" && len(remotes) > 0 {
		res.Warnings = append(res.Warnings, "without --key-file, no password was imported for "+verb.Count(len(remotes), "remote"))
		return nil
	}
	for _, r := range remotes {
		outcome, detail, err := c.importRemote(ctx, r)
		switch {
		case connect.IsWireError(err) && exitCode(err) != exitUnavailable:
			outcome, detail = "skipped", errorMessage(err)
		case err != nil:
			return err
		case outcome == "":
			res.Unchanged++
			continue
		}
		res.Outcomes = append(res.Outcomes, &adminv1.CredentialOutcome{Kind: "remote", Name: r.Name, Outcome: outcome, Detail: detail})
	}
	return nil
}

// importRemote applies a remote with the source of the generated settings, which then keep its password. The outcome is empty if
// nothing changes.
func (c *credentialImport) importRemote(ctx context.Context, r harbordump.Remote) (outcome, detail string, err error) {
	query := &adminv1.ListObjectsRequest{Kinds: []metav1.ObjectKind{metav1.ObjectKind_OBJECT_KIND_REMOTE}, Name: r.Name}
	stored, err := callPages(ctx, c.app, objectService, objectClient.ListObjects, query)
	if err != nil {
		return "", "", err
	}
	source, spec := c.source+"-settings", &adminv1.RemoteSpec{}
	outcome = "imported"
	for _, o := range stored.GetObjects() {
		if o.GetSource() != source {
			return "kept", "a remote with this name exists, and is not managed by the source " + source, nil
		}
		outcome, spec = "updated", o.GetRemote()
	}
	spec.Url, spec.User, spec.Password = r.URL, r.User, &adminv1.ObjectSecret{Value: &r.Password}
	res, err := call(ctx, c.app, objectService, objectClient.ApplyObjects, &adminv1.ApplyObjectsRequest{
		Objects: []*adminv1.Object{{Name: r.Name, Spec: &adminv1.Object_Remote{Remote: spec}}}, Source: source, DryRun: c.dryRun,
	})
	if len(res.GetChanges()) == 0 {
		return "", "", err
	}
	return outcome, "", nil
}

func (c *credentialImport) report(res *adminv1.ImportCredentialsResponse, robotPrefix string) error {
	var rows [][]string
	counts := map[string]int{}
	for _, o := range res.GetOutcomes() {
		counts[o.GetOutcome()]++
		name := o.GetName()
		if o.GetKind() == "robot" {
			name = robotPrefix + name
		}
		rows = append(rows, []string{o.GetOutcome(), o.GetKind(), name, orDash(o.GetSubject()), orDash(o.GetDetail())})
	}
	slices.SortFunc(rows, slices.Compare)
	err := c.show(res, func(w io.Writer) {
		verb.Warn(c.err, res.GetWarnings())
		if len(rows) > 0 {
			c.writeTable(w, "RESULT\tKIND\tNAME\tACCOUNT\tDETAIL", rows)
		}
		verb.Say(w, "%d imported, %d updated, %d revoked, %d kept, %d skipped, %d unchanged",
			counts["imported"], counts["updated"], counts["revoked"], counts["kept"], counts["skipped"], res.GetUnchanged())
		if c.dryRun {
			verb.Say(w, "dry run: nothing was changed")
		}
	})
	if err == nil && counts["skipped"] > 0 {
		return errors.New(verb.Count(counts["skipped"], "credential") + " cannot be imported: see the skipped entries")
	}
	return err
}
