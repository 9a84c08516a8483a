package mirror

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

// overwrites are the words of --overwrite, by the numbers of metav1.Overwrite.
var overwrites = []string{"older", "always", "never"}

// wish is what create is given beside the fields of the rule.
type wish struct {
	overwrite, bandwidth string
	noEvents             bool
}

func (p Program) create() *cobra.Command {
	req, w := &adminv1.CreateMirrorRequest{Rule: &metav1.MirrorRule{}}, wish{}
	cmd := &cobra.Command{
		Use: "create [PROJECT/]NAME SOURCE TARGET", Short: "Make a rule that copies images to a remote, or from one",
		Long: "Make a rule that copies images to a remote, or from one, with their signatures and referrers.\n" +
			"One of SOURCE and TARGET is a repository or a pattern of this cluster. The other is REMOTE:PATTERN, or REMOTE: for the same names.\n" +
			"A mirror that pushes follows each push. One that pulls runs by its --schedule, or by `pontoon mirror run`.\n" +
			"NAME begins with the project of its repositories here; only a mirror of ** has none.\n" +
			"It stops when you are no longer an admin of its repositories.",
		Example: "  pontoon mirror create team/dr 'team/**' team/standby:\n" +
			"  pontoon mirror create team/releases 'team/**' 'team/quay:acme/**' --tag 'v*' --overwrite never\n" +
			"  pontoon mirror create team/alpine hub:library/alpine team/alpine --tag '3.*' --schedule @daily",
		Args: p.Exactly(3), PreRunE: p.Filled("tag", "except-tag", "schedule", "overwrite", "bandwidth"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name = args[0]
			if err := w.fill(cmd.ErrOrStderr(), req.GetRule(), args[1], args[2]); err != nil {
				return p.Usage(cmd, "%v", err)
			}
			res, err := call(cmd, p, client.CreateMirror, req)
			if err != nil {
				return err
			}
			verb.WarnOfProject(cmd.ErrOrStderr(), req.GetRule().GetRepositories())
			next := "it begins with all tags that are there: see `pontoon mirror status %[1]s`"
			switch {
			case req.GetPaused():
				next = "`pontoon mirror verify %[1]s` shows what differs, and `pontoon mirror resume %[1]s` begins"
			case !req.GetRule().GetEvents() && req.GetRule().GetSchedule() == "":
				next = "it has no schedule, and waits for `pontoon mirror run %[1]s`"
			}
			return p.say(res, "made mirror %s, from %s; "+next, res.GetName(), res.GetRoute())
		},
	}
	f, rule := cmd.Flags(), req.GetRule()
	f.StringSliceVar(&rule.Tags, "tag", nil, "only tags that match this `PATTERN`")
	f.StringSliceVar(&rule.ExceptTags, "except-tag", nil, "no tags that match this `PATTERN`")
	f.StringVar(&rule.Schedule, "schedule", "", "compare all tags then: as in cron, in UTC, or '@every 1h'")
	f.BoolVar(&w.noEvents, "no-events", false, "do not follow each push")
	f.StringVar(&w.overwrite, "overwrite", overwrites[0], "move a tag that differs at the target: always, never, or older, which leaves one that a Pontoon got later")
	f.BoolVar(&rule.Deletes, "delete", false, "delete at the target the tags that somebody deletes here")
	f.StringVar(&w.bandwidth, "bandwidth", "", "at most this `RATE`, such as 20MiB/s or 100Mbit/s")
	f.Float64Var(&rule.RequestsPerSecond, "requests", 0, "at most so many requests a second")
	f.BoolVar(&req.Paused, "paused", false, "copy nothing until pontoon mirror resume")
	return cmd
}

func (w wish) fill(warnings io.Writer, rule *metav1.MirrorRule, source, target string) error {
	if strings.Contains(source+" "+target, "://") {
		return errors.New("got a URL, expected the name of a remote before the colon: `pontoon remote add` makes one")
	}
	if rule.Pull = strings.Contains(source, ":"); rule.GetPull() == strings.Contains(target, ":") {
		return errors.New("expected REMOTE: before exactly one of SOURCE and TARGET, and tags by --tag")
	}
	if rule.GetPull() {
		source, target = target, source
	}
	rule.Repositories, rule.Events = source, !rule.GetPull() && !w.noEvents
	rule.Remote, rule.RemoteRepositories, _ = strings.Cut(target, ":")
	if rule.GetRepositories() == "" || rule.GetRemote() == "" {
		return errors.New("the repositories of this cluster or the name of the remote are empty")
	}
	if rule.Overwrite = metav1.Overwrite(slices.Index(overwrites, w.overwrite)); rule.GetOverwrite() < 0 {
		return fmt.Errorf("--overwrite: got %q, expected older, always or never", w.overwrite)
	}
	if w.bandwidth == "" {
		return nil
	}
	n, err := verb.ParseBandwidth(warnings, w.bandwidth)
	if err == nil && n == 0 {
		return errors.New("--bandwidth: got 0, expected a rate such as 20MiB/s; omit the flag for no limit")
	}
	rule.BytesPerSecond = n
	return err
}
