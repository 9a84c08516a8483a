package lifecycle

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	olderThanFlag = "older-than"
	daysPerMonth  = 30
)

// ManyTags gives the verb that removes one tag its form for a pattern or an age: a run of retention by one rule. consent
// answers that verb's flags.
func (p Program) ManyTags(cmd *cobra.Command, consent func() verb.Consent) {
	one := cmd.RunE
	age := cmd.Flags().String(olderThanFlag, "", "delete only tags that were pushed at least this long ago, such as 30d")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !strings.Contains(args[0], "*") && !cmd.Flags().Changed(olderThanFlag) {
			return one(cmd, args)
		}
		rule, err := p.bulkDeleteRule(cmd, args[0], *age)
		if err != nil {
			return err
		}
		res, err := p.requestPlan(cmd.Context(), &adminv1.PlanRetentionRequest{Repositories: rule.GetRepositories()[0], Once: rule})
		switch {
		case err != nil:
			return err
		case res.GetSummary().GetOnce() == nil: // it has judged by the rules that are set
			return p.Usage(cmd, "the node's release cannot delete tags by pattern: upgrade the node")
		case res.GetSummary().GetRemoved() == 0:
			return p.Show(res, p.planText(res))
		}
		return p.confirmAndRunPlan(cmd, consent(), res)
	}
}

func (p Program) bulkDeleteRule(cmd *cobra.Command, pattern, age string) (_ *metav1.RetentionRule, err error) {
	repositories, tags, _ := strings.Cut(pattern, ":")
	if repositories == "" || tags == "" {
		return nil, p.Usage(cmd, "got %q, expected REPOSITORIES:TAGS, as in 'team/**:dev-*' or 'team/app:*'", pattern)
	}
	if cmd.Flags().Changed("permanent") || cmd.Flags().Changed("if-digest") {
		return nil, p.Usage(cmd, "--permanent and --if-digest apply to a single tag, and cannot be used with a pattern or an age")
	}
	var after time.Duration
	if cmd.Flags().Changed(olderThanFlag) {
		if after, err = config.ParseDuration(age); err != nil || after <= 0 {
			return nil, p.Usage(cmd, "--%s: got %q, expected an age such as 30d or 12h", olderThanFlag, age)
		}
		if units.MinutesWarning(age) != "" { // with --yes a warning would come too late
			return nil, p.Usage(cmd, "--%s: %s could be months or minutes: write %.0fd for months, or %.0fs for minutes",
				olderThanFlag, age, after.Minutes()*daysPerMonth, after.Seconds())
		}
	}
	return &metav1.RetentionRule{Name: "tag-remove", Repositories: []string{repositories}, Tags: []string{tags}, DeleteAfter: new(int64(after))}, nil
}
