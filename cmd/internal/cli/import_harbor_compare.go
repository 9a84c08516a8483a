package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sync/semaphore"

	"github.com/pontoon-registry/pontoon/cmd/internal/harborcompare"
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
		Long: `Compare every tag and manifest, which accounts can log in, and what each user, group and robot may pull and push.
"missing" means only in Harbor, and "extra" means only in Pontoon. Access that only Harbor grants is listed first: before
going back to Harbor, revoke it there.

The command changes nothing. It needs "docker login" as a system admin of Harbor, and Pontoon's registry-wide auditor role.
Exit codes: 0 no differences; 1 differences; any other code means that the registries could not be compared.`,
		Example: "  pontoon import harbor compare https://harbor.example.com --exclude-account user:root\n" +
			"  pontoon import harbor compare https://harbor.example.com --only access -o json",
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			config.SkipAccess, config.SkipImages = only == "images", only == "access"
			if only != "" && !config.SkipAccess && !config.SkipImages {
				return usageErrorf(cmd, "--only: got %q, expected images or access", only)
			}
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
	flags.StringVar(&only, "only", "", "compare only one `PART`: images or access")
	flags.StringArrayVar(&config.ExcludeAccounts, "exclude-account", nil, "skip an `ACCOUNT`, such as user:root (repeatable)")
	flags.StringArrayVar(&config.ExcludeProjects, "exclude-project", nil, "skip a `PROJECT` and its robots (repeatable)")
	return cmd
}

// compareWithHarbor prints the report and returns the number of differences.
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
	config.Pontoon = comparedRegistry{a, semaphore.NewWeighted(maxComparisonCalls)}
	config.Progress = func(label string, done, total int64) { line.count(label, done, total, formatDecimal) }
	report, err := harborcompare.Run(cmd.Context(), config)
	line.end()
	if err != nil {
		return 0, err
	}
	if a.wantsJSON() {
		return report.Total, a.showJSON(report)
	}
	return report.Total, a.showText(func(w io.Writer) { a.writeHarborComparison(w, report, config) })
}

func (a *app) writeHarborComparison(w io.Writer, r *harborcompare.Report, config harborcompare.Config) {
	cell := func(text string) string {
		if strings.HasPrefix(text, "sha256:") {
			return fmt.Sprintf("%.19s", text)
		}
		return orDash(text)
	}
	var rows [][]string
	for _, d := range r.Differences {
		name := d.Name
		if _, plain, _ := strings.Cut(name, ":"); d.HarborName != "" && d.HarborName != plain {
			name += " (" + d.HarborName + ")"
		}
		rows = append(rows, []string{d.Kind, name, cell(d.Harbor), cell(d.Pontoon)})
	}
	if len(rows) > 0 {
		a.writeTable(w, "DIFFERENCE\tNAME\tHARBOR\tPONTOON", rows)
	}
	if r.Total > len(rows) {
		verb.Say(w, "and %d more", r.Total-len(rows))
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
	if !config.SkipImages {
		compared = append(compared, verb.Count(r.Tags, "tag"), verb.Count(r.Manifests, "manifest"))
	}
	verb.Say(w, "compared %s: %s", verb.Cell(compared...), verb.Count(r.Total, "difference"))
}

// comparedRegistry implements harborcompare.Pontoon with the admin API.
type comparedRegistry struct {
	a     *app
	calls *semaphore.Weighted
}

// maxComparisonCalls leaves most connections of the admin socket to other commands.
const maxComparisonCalls = 4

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
		&adminv1.ListVerdictsRequest{Repositories: repository, PageSize: pageSize})
	return listed.GetTags(), err
}
