package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// overwriteModes are the values of --overwrite, indexed by metav1.Overwrite.
var overwriteModes = []string{"older", "always", "never"}

// mirrorFlags holds the flags of `mirror create` that are not stored directly in the rule.
type mirrorFlags struct {
	overwrite, bandwidth string
	noEvents             bool
}

func (f mirrorFlags) applyTo(warnings io.Writer, rule *metav1.MirrorRule, source, target string) error {
	if strings.Contains(source+" "+target, "://") {
		return errors.New("got a URL, expected the name of a remote before the colon: create one with `pontoon remote create`")
	}
	if rule.Pull = strings.Contains(source, ":"); rule.GetPull() == strings.Contains(target, ":") {
		return errors.New("exactly one of SOURCE and TARGET must start with REMOTE:; to select tags, use --tag")
	}
	if rule.GetPull() {
		source, target = target, source
	}
	rule.Repositories, rule.Events = source, !rule.GetPull() && !f.noEvents
	rule.Remote, rule.RemoteRepositories, _ = strings.Cut(target, ":")
	if rule.GetRepositories() == "" || rule.GetRemote() == "" {
		return errors.New("the local repository pattern or the remote name is empty")
	}
	if rule.Overwrite = metav1.Overwrite(slices.Index(overwriteModes, f.overwrite)); rule.GetOverwrite() < 0 {
		return fmt.Errorf("--overwrite: got %q, expected older, always or never", f.overwrite)
	}
	if f.bandwidth == "" {
		return nil
	}
	n, err := parseBandwidth(warnings, f.bandwidth)
	if err == nil && n == 0 {
		return errors.New("--bandwidth: got 0, expected a rate such as 20MiB/s; omit the flag for no limit")
	}
	rule.BytesPerSecond = n
	return err
}

func newMirrorCreate(a *app) *cobra.Command {
	req, flags := &adminv1.CreateMirrorRequest{Rule: &metav1.MirrorRule{}}, mirrorFlags{}
	cmd := &cobra.Command{
		Use: "create [PROJECT/]NAME SOURCE TARGET", Short: "Create a mirror (replication rule) that copies images to or from a remote registry",
		Long: "Create a mirror (replication rule) that copies images, signatures and referrers to or from a remote registry.\n\n" +
			"Either SOURCE or TARGET is a local repository or pattern. The other is REMOTE:PATTERN, or REMOTE: to keep the same names.\n" +
			"A push mirror replicates after every push. A pull mirror runs on its --schedule, or when you run `pontoon mirror run`.\n" +
			"NAME starts with the project of the local repositories. Only a mirror of ** has no project.\n" +
			"The mirror stops if you are no longer an admin of its repositories.",
		Example: "  pontoon mirror create team/dr 'team/**' team/standby:\n" +
			"  pontoon mirror create team/releases 'team/**' 'team/quay:acme/**' --tag 'v*' --overwrite never\n" +
			"  pontoon mirror create team/alpine hub:library/alpine team/alpine --tag '3.*' --schedule @daily",
		Args: exactArgs(3), PreRunE: nonEmptyFlags("tag", "except-tag", "schedule", "overwrite", "bandwidth"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name = args[0]
			if err := flags.applyTo(cmd.ErrOrStderr(), req.GetRule(), args[1], args[2]); err != nil {
				return usageErrorf(cmd, "%v", err)
			}
			res, err := call(cmd.Context(), a, mirrorService, mirrorClient.CreateMirror, req)
			if err != nil {
				return err
			}
			verb.WarnOfProject(cmd.ErrOrStderr(), req.GetRule().GetRepositories())
			next := "it starts by copying all existing tags: see `pontoon mirror show %[1]s`"
			switch {
			case req.GetPaused():
				next = "see the differences with `pontoon mirror verify %[1]s`, and start it with `pontoon mirror resume %[1]s`"
			case !req.GetRule().GetEvents() && req.GetRule().GetSchedule() == "":
				next = "it has no schedule: start it with `pontoon mirror run %[1]s`"
			}
			return a.showf(res, "created mirror %s, from %s; "+next, res.GetName(), res.GetRoute())
		},
	}
	f, rule := cmd.Flags(), req.GetRule()
	f.StringSliceVar(&rule.Tags, "tag", nil, "replicate only tags that match this `PATTERN`")
	f.StringSliceVar(&rule.ExceptTags, "except-tag", nil, "skip tags that match this `PATTERN`")
	f.StringVar(&rule.Schedule, "schedule", "", "when to compare all tags: a cron expression in UTC, or '@every 1h'")
	f.BoolVar(&flags.noEvents, "no-events", false, "do not replicate after every push")
	f.StringVar(&flags.overwrite, "overwrite", overwriteModes[0], "when to overwrite a different tag at the target: always, never, "+
		"or older (keep the tag if a Pontoon target received it later)")
	f.BoolVar(&rule.Deletes, "delete", false, "when a user deletes a tag here, also delete it at the target")
	f.StringVar(&flags.bandwidth, "bandwidth", "", "maximum transfer `RATE`, such as 20MiB/s or 100Mbit/s")
	f.Float64Var(&rule.RequestsPerSecond, "requests", 0, "maximum number of requests per second")
	f.BoolVar(&req.Paused, "paused", false, "create the mirror paused; start it with pontoon mirror resume")
	return cmd
}
