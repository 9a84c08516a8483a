package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harborcompare"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type permissionClient = adminv1connect.PermissionServiceClient

var permissionService = newService(adminv1connect.NewPermissionServiceClient)

func newImportHarborCompare(a *app) *cobra.Command {
	var source harborFlags
	var config harborcompare.Config
	var only string
	cmd := &cobra.Command{
		Use: "compare URL", Short: "Compare the images and permissions of Harbor and Pontoon",
		Long: `Compare every tag and manifest, which accounts can log in, and what each may pull, push, delete and administer.
A node also logs in to the remote of each registry endpoint.
"missing" means only in Harbor, and "extra" means only in Pontoon. Access that only Harbor grants is listed first: before
going back to Harbor, revoke it there.

The command changes nothing. It needs "docker login" as a system admin of Harbor, and Pontoon's registry-wide auditor role.
Only an admin can check the remotes.
Exit codes: 0 equal; 1 differences, or items that could not be verified; any other code means that the comparison failed.`,
		Example: "  pontoon import harbor compare https://harbor.example.com --exclude-account user:root\n" +
			"  pontoon import harbor compare https://harbor.example.com --only access -o json",
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.Contains([]string{"", "images", "access", "remotes"}, only) {
				return usageErrorf(cmd, "--only: got %q, expected images, access or remotes", only)
			}
			skips := func(part string) bool { return only != "" && only != part }
			config.SkipAccess, config.SkipRemotes, config.SkipImages = skips("access"), skips("remotes"), skips("images")
			differences, err := a.compareWithHarbor(cmd, &source, args[0], config)
			switch {
			case exitCode(err) == exitFailure:
				return &exitError{exitUnavailable, err}
			case err == nil && differences > 0:
				return &exitError{code: exitFailure}
			}
			return err
		},
	}
	source.addTo(cmd)
	flags := cmd.Flags()
	flags.StringVar(&only, "only", "", "compare only one `PART`: images, access or remotes")
	flags.StringArrayVar(&config.ExcludeAccounts, "exclude-account", nil, "skip an `ACCOUNT`, such as user:root (repeatable)")
	flags.StringArrayVar(&config.ExcludeProjects, "exclude-project", nil, "skip a `PROJECT` and its robots (repeatable)")
	flags.StringArrayVar(&config.ExcludeRemotes, "exclude-remote", nil, "skip the registry endpoint `NAME` (repeatable)")
	return cmd
}

// compareWithHarbor prints the report and returns the number of differences and unverified items.
func (a *app) compareWithHarbor(cmd *cobra.Command, source *harborFlags, address string, config harborcompare.Config) (int, error) {
	// This checks the caller's role, without which the list of repositories would be incomplete. It also sets up the connection
	// before parallel calls share it.
	_, err := call(cmd.Context(), a, permissionService, permissionClient.ListPermissions, &adminv1.ListPermissionsRequest{PageSize: 1})
	if err != nil {
		return 0, err
	}
	config.Harbor, err = source.open(a, cmd, address)
	if err != nil {
		return 0, err
	}
	defer config.Harbor.Close()
	line := a.startProgress()
	config.Pontoon = comparedRegistry{a.newResolver(cmd.Context())}
	config.Progress = func(label string, done, total int64) { line.count(label, done, total, formatDecimal) }
	report, err := harborcompare.Run(cmd.Context(), config)
	line.end()
	if err != nil {
		return 0, err
	}
	open := report.Total + len(report.Unverified)
	if a.wantsJSON() {
		return open, a.showJSON(report)
	}
	return open, a.showText(func(w io.Writer) { a.writeHarborComparison(w, report, config) })
}

func (a *app) writeHarborComparison(w io.Writer, r *harborcompare.Report, config harborcompare.Config) {
	cell := func(text string) string {
		if strings.HasPrefix(text, "sha256:") {
			return fmt.Sprintf("%.19s", text)
		}
		return orDash(text)
	}
	var rows [][]string
	for _, d := range slices.Concat(r.Differences, r.Unverified) {
		name := d.Name
		if _, plain, _ := strings.Cut(name, ":"); d.HarborName != "" && d.HarborName != plain {
			name += " (" + d.HarborName + ")"
		}
		rows = append(rows, []string{d.Kind, name, cell(d.Harbor), cell(d.Pontoon)})
	}
	if len(rows) > 0 {
		a.writeTable(w, "DIFFERENCE\tNAME\tHARBOR\tPONTOON", rows)
	}
	if r.Total > len(r.Differences) {
		verb.Say(w, "and %d more", r.Total-len(r.Differences))
	}
	if len(r.NewSecrets) > 0 {
		verb.Say(w, "note: these accounts have secrets or tokens that work only in Pontoon: %s", verb.Cell(r.NewSecrets...))
	}
	if len(r.Caches) > 0 {
		verb.Say(w, "note: the images of these pull-through caches were not compared: %s", verb.Cell(r.Caches...))
	}
	var compared []string
	if !config.SkipAccess {
		compared = append(compared, verb.Count(r.Accounts, "account"))
	}
	if !config.SkipRemotes {
		compared = append(compared, verb.Count(r.Remotes, "remote"))
	}
	if !config.SkipImages {
		compared = append(compared, verb.Count(r.Tags, "tag"), verb.Count(r.Manifests, "manifest"))
	}
	verb.Say(w, "compared %s: %s, %d not verified", strings.Join(compared, ", "), verb.Count(r.Total, "difference"), len(r.Unverified))
}

// comparedRegistry implements harborcompare.Pontoon with the admin API.
type comparedRegistry struct{ nodeResolver }

func (r comparedRegistry) Remotes(ctx context.Context) ([]*adminv1.Remote, error) {
	res, err := call(ctx, r.a, remoteService, remoteClient.ListRemotes, &adminv1.ListRemotesRequest{})
	if connect.CodeOf(err) == connect.CodePermissionDenied { // CheckRemote reports the denial for each remote
		return nil, nil
	}
	return res.GetRemotes(), err
}

func (r comparedRegistry) CheckRemote(ctx context.Context, name string) (string, error) {
	if err := r.calls.Acquire(ctx, 1); err != nil {
		return "", err
	}
	defer r.calls.Release(1)
	res, err := call(ctx, r.a, remoteService, remoteClient.CheckRemote, &adminv1.CheckRemoteRequest{Name: name})
	switch connect.CodeOf(err) {
	case connect.CodeNotFound:
		return "", harborcompare.ErrNoRemote
	case connect.CodePermissionDenied:
		return "", harborcompare.ErrDenied
	}
	return res.GetProblem(), err
}

func (r comparedRegistry) Accounts(ctx context.Context) (out harborcompare.Accounts, err error) {
	out.Permissions, err = callPages(ctx, r.a, permissionService, permissionClient.ListPermissions,
		&adminv1.ListPermissionsRequest{PageSize: pageSize})
	if err != nil {
		return out, err
	}
	imported, err := callPages(ctx, r.a, credentialService, credentialClient.ListImportedCredentials,
		&adminv1.ListImportedCredentialsRequest{PageSize: pageSize})
	if err != nil {
		return out, err
	}
	tokens, err := callPages(ctx, r.a, accessService, accessClient.ListTokens, &adminv1.ListTokensRequest{PageSize: pageSize})
	if err != nil {
		return out, err
	}
	users, err := callPages(ctx, r.a, accessService, accessClient.ListUsers, &adminv1.ListUsersRequest{PageSize: pageSize})
	if err != nil {
		return out, err
	}
	out.Imported, out.Users, out.Secrets = imported.GetCredentials(), users.GetUsers(), tokens.GetTokens()
	robots, err := callPages(ctx, r.a, accessService, accessClient.ListRobots, &adminv1.ListRobotsRequest{PageSize: pageSize})
	for _, robot := range robots.GetRobots() {
		out.Secrets = append(out.Secrets, robot.GetSecrets()...)
	}
	return out, err
}

func (r comparedRegistry) Repositories(ctx context.Context) (names, caches []string, err error) {
	listed, err := callPages(ctx, r.a, repositoryService, repositoryClient.ListRepositories,
		&adminv1.ListRepositoriesRequest{PageSize: pageSize})
	if err != nil {
		return nil, nil, err
	}
	for _, repository := range listed.GetRepositories() {
		names = append(names, repository.GetName())
	}
	proxies, err := call(ctx, r.a, proxyService, proxyClient.ListProxies, &adminv1.ListProxiesRequest{})
	for _, proxy := range proxies.GetProxies() {
		caches = append(caches, proxy.GetRepositories())
	}
	return names, caches, err
}

func (r comparedRegistry) Content(ctx context.Context, repository string) ([]*adminv1.Tag, []*adminv1.Manifest, error) {
	if err := r.calls.Acquire(ctx, 1); err != nil {
		return nil, nil, err
	}
	defer r.calls.Release(1)
	tags, err := callPages(ctx, r.a, repositoryService, repositoryClient.ListTags,
		&adminv1.ListTagsRequest{Repository: repository, PageSize: pageSize})
	if err != nil {
		return nil, nil, err
	}
	manifests, err := callPages(ctx, r.a, repositoryService, repositoryClient.ListManifests,
		&adminv1.ListManifestsRequest{Repository: repository, PageSize: pageSize})
	return tags.GetTags(), manifests.GetManifests(), err
}

func (r comparedRegistry) PolicyStatus(ctx context.Context, repository string) ([]*adminv1.TagVerdict, error) {
	if err := r.calls.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer r.calls.Release(1)
	listed, err := callPages(ctx, r.a, verdictService, verdictClient.ListVerdicts,
		&adminv1.ListVerdictsRequest{Repositories: repository, Untagged: true, PageSize: pageSize})
	return slices.Concat(listed.GetTags(), listed.GetUntagged()), err
}
