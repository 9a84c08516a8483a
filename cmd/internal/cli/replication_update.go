package cli

import (
	"cmp"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var mirrorUpdateService = newService(adminv1connect.NewMirrorUpdateServiceClient)

func newReplicationUpdate(a *app) *cobra.Command {
	var source, target string
	flags := &mirrorFlags{}
	cmd := &cobra.Command{
		Use: "update NAME", Short: "Update a replication rule, keeping its queued events and failures",
		Long: "Update a replication rule. Settings that you omit do not change, and queued events and failures are kept.\n" +
			"--tag and --except-tag replace their lists. An empty --tag, --except-tag or --schedule clears the setting,\n" +
			"and 0 removes a limit. Use --delete=false and --no-events=false to turn those options off.\n" +
			"A new source, target, tag selection or --overwrite mode starts a run, unless the rule runs only on request.\n" +
			"You need the permissions to create the updated rule, and it uses your permissions from then on.",
		Example: "  pontoon replication update team/dr --bandwidth 50MiB/s --delete\n" +
			"  pontoon replication update team/releases --tag 'v*,stable'\n" +
			"  pontoon replication update team/dr --target 'team/standby2:backup/**'",
		Args: nameArg, PreRunE: nonEmptyFlags("source", "target", "overwrite", "bandwidth"),
		RunE: func(cmd *cobra.Command, args []string) error {
			list, err := call(cmd.Context(), a, mirrorService, mirrorClient.ListMirrors, &adminv1.ListMirrorsRequest{Name: args[0]})
			if err != nil {
				return err
			}
			m := list.GetMirrors()[0]
			rule := m.GetRule()
			if err := cmp.Or(changeMirrorRoute(rule, source, target), flags.applyTo(cmd, rule)); err != nil {
				return usageErrorf(cmd, "%v", err)
			}
			req := &adminv1.UpdateMirrorRequest{Name: args[0], Rule: rule, RuleRevision: m.GetRuleRevision()}
			res, err := call(cmd.Context(), a, mirrorUpdateService, adminv1connect.MirrorUpdateServiceClient.UpdateMirror, req)
			if err != nil {
				return err
			}
			verb.WarnOfProject(cmd.ErrOrStderr(), rule.GetRepositories())
			next := ""
			switch {
			case m.GetState() == "paused":
				next = "; it is still paused"
			case res.GetRunRequested():
				next = "; it now compares all tags: see `pontoon replication show %[1]s`"
			case !rule.GetEvents() && rule.GetSchedule() == "":
				next = "; it has no schedule: start it with `pontoon replication run %[1]s`"
			}
			return a.showf(res, "updated replication rule %s, from %s"+next, res.GetName(), res.GetRoute())
		},
	}
	cmd.Flags().StringVar(&source, "source", "", "the new `SOURCE`, as in pontoon replication create")
	cmd.Flags().StringVar(&target, "target", "", "the new `TARGET`, as in pontoon replication create")
	flags.addTo(cmd)
	return cmd
}

// changeMirrorRoute replaces the source and the target of a rule, unless they are empty. A push mirror that keeps the
// names of its repositories still does so with another source.
func changeMirrorRoute(rule *metav1.MirrorRule, source, target string) error {
	pull := rule.GetPull()
	oldSource, oldTarget := objectfile.MirrorRoute(rule)
	if !pull && rule.GetRemoteRepositories() == rule.GetRepositories() {
		oldTarget = strings.TrimSuffix(oldTarget, rule.GetRepositories())
	}
	err := objectfile.SetMirrorRoute(rule, cmp.Or(source, oldSource), cmp.Or(target, oldTarget))
	if err == nil && rule.GetPull() != pull {
		return errors.New("a replication rule cannot change between push and pull: create another rule")
	}
	return err
}
