package cli

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// mirrorFlags holds the flags of `mirror create` and `mirror update`.
type mirrorFlags struct {
	tags, exceptTags               []string
	schedule, overwrite, bandwidth string
	noEvents, deletes              bool
	requests                       float64
}

// addTo adds the flags to cmd. The current value of overwrite becomes its default.
func (mf *mirrorFlags) addTo(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&mf.tags, "tag", nil, "replicate only tags that match this `PATTERN`")
	f.StringSliceVar(&mf.exceptTags, "except-tag", nil, "skip tags that match this `PATTERN`")
	f.StringVar(&mf.schedule, "schedule", "", "when to compare all tags: a cron expression in UTC, or '@every 1h'")
	f.BoolVar(&mf.noEvents, "no-events", false, "do not replicate tags when they are pushed")
	f.StringVar(&mf.overwrite, "overwrite", mf.overwrite, "when to overwrite a different tag at the target: always, never, "+
		"or older (keep the tag if a Pontoon target received it later)")
	f.BoolVar(&mf.deletes, "delete", false, "when a user deletes a tag here, also delete it at the target")
	f.StringVar(&mf.bandwidth, "bandwidth", "", "maximum transfer `RATE`, such as 20MiB/s or 100Mbit/s")
	f.Float64Var(&mf.requests, "requests", 0, "maximum number of requests per second")
}

// applyTo copies the flags that were given to rule.
func (mf *mirrorFlags) applyTo(cmd *cobra.Command, rule *metav1.MirrorRule) (err error) {
	f := cmd.Flags()
	if f.Changed("tag") {
		rule.Tags = mf.tags
	}
	if f.Changed("except-tag") {
		rule.ExceptTags = mf.exceptTags
	}
	if f.Changed("schedule") {
		rule.Schedule = mf.schedule
	}
	if f.Changed("no-events") {
		rule.Events = !rule.GetPull() && !mf.noEvents
	}
	if f.Changed("delete") {
		rule.Deletes = mf.deletes
	}
	if f.Changed("requests") {
		rule.RequestsPerSecond = mf.requests
	}
	if f.Changed("overwrite") {
		rule.Overwrite = metav1.Overwrite(slices.Index(objectfile.OverwriteModes, mf.overwrite))
		if rule.GetOverwrite() < 0 {
			return fmt.Errorf("--overwrite: got %q, expected older, always or never", mf.overwrite)
		}
	}
	if f.Changed("bandwidth") {
		rule.BytesPerSecond, err = parseBandwidth(cmd.ErrOrStderr(), mf.bandwidth)
	}
	return err
}

const untaggedWarning = "untagged images are not copied: tag the images that clients pull by digest, " +
	"or pin them in the source if the rule selects all tags"

func newReplicationCreate(a *app) *cobra.Command {
	req, flags := &adminv1.CreateMirrorRequest{Rule: &metav1.MirrorRule{}}, &mirrorFlags{overwrite: objectfile.OverwriteModes[0]}
	cmd := &cobra.Command{
		Use:   "create [PROJECT/]NAME SOURCE TARGET",
		Short: "Create a replication rule that copies images to or from a remote registry",
		Long: "Create a replication rule that copies images, signatures and referrers to or from a remote registry.\n\n" +
			"Either SOURCE or TARGET is a local repository or pattern. The other is REMOTE:PATTERN, or REMOTE: to keep the same names.\n" +
			"A push rule replicates each pushed tag. A pull rule runs on its --schedule, or when you run `pontoon replication run`.\n" +
			"The rule belongs to the project of the local repositories. Only a rule for ** has no project.\n" +
			"The rule stops if you are no longer an admin of its repositories.",
		Example: "  pontoon replication create team/dr 'team/**' team/standby:\n" +
			"  pontoon replication create team/releases 'team/**' 'team/quay:acme/**' --tag 'v*' --overwrite never\n" +
			"  pontoon replication create team/alpine hub:library/alpine team/alpine --tag '3.*' --schedule @daily",
		Args:    exactArgs(3),
		PreRunE: nonEmptyFlags("tag", "except-tag", "schedule", "overwrite", "bandwidth"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name = args[0]
			rule := req.GetRule()
			err := objectfile.SetMirrorRoute(rule, args[1], args[2])
			rule.Events = !rule.GetPull()
			if err := cmp.Or(err, flags.applyTo(cmd, rule)); err != nil {
				return usageErrorf(cmd, "%v", err)
			}
			if flags.bandwidth != "" && rule.GetBytesPerSecond() == 0 {
				return usageErrorf(cmd, "--bandwidth: got 0, expected a rate such as 20MiB/s; omit the flag for no limit")
			}
			res, err := call(cmd.Context(), a, mirrorService, mirrorClient.CreateMirror, req)
			if err != nil {
				return err
			}
			verb.Warn(cmd.ErrOrStderr(), res.GetWarnings())
			verb.WarnOfProject(cmd.ErrOrStderr(), req.GetRule().GetRepositories())
			verb.Warn(cmd.ErrOrStderr(), []string{untaggedWarning})
			next := "it starts by copying all existing tags: see `pontoon replication show %[1]s`"
			switch {
			case req.GetPaused():
				next = "see the differences with `pontoon replication verify %[1]s`, and start it with `pontoon replication resume %[1]s`"
			case !req.GetRule().GetEvents() && req.GetRule().GetSchedule() == "":
				next = "it has no schedule: start it with `pontoon replication run %[1]s`"
			}
			return a.showf(res, "created replication rule %s, from %s; "+next, res.GetName(), res.GetRoute())
		},
	}
	flags.addTo(cmd)
	cmd.Flags().BoolVar(&req.Paused, "paused", false, "create the rule paused; start it with pontoon replication resume")
	return cmd
}
