package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var quotaKind = kind{
	"quota", metav1.ObjectKind_OBJECT_KIND_QUOTA, "team",
	"A project's [quota](../admin/quotas.md). An omitted limit is not inherited from the default quota.",
	func(o *adminv1.Object) []attribute {
		q := orNew(o.GetQuota())
		o.Spec = &adminv1.Object_Quota{Quota: q}
		return []attribute{
			text("project", &o.Name, "The project, or `*` for the default quota.").identity(),
			size("bytes", &q.Bytes, "The size of the content that manifests reference, such as `500GiB`. Defaults to no limit."),
			number("tags", &q.Tags, "The number of tags. Defaults to no limit."),
			size("trash", &q.Held, "The size of the trash. Defaults to no limit."),
			size("unreferenced", &q.Unnamed, "The size of uploads that no manifest references yet. Defaults to twice `bytes`."),
		}
	},
}

var retentionRuleKind = kind{
	"retention_rule", metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE, "team/dev",
	"A [retention rule](../admin/retention.md). " +
		"Keep rules override delete rules, so make a delete rule depend on its keep rules with `depends_on`.",
	func(o *adminv1.Object) []attribute {
		r := orNew(o.GetRetentionRule().GetRule())
		o.Spec = &adminv1.Object_RetentionRule{RetentionRule: &adminv1.RetentionRuleSpec{Rule: r}}
		keeps := r.GetKeepAlways() || r.GetKeepNewest() > 0 || r.GetKeepLastPulled() > 0 || r.GetKeepPushed() > 0 || r.GetKeepPulled() > 0
		return []attribute{
			ruleName(o, "`PROJECT/NAME` if all its repositories are in one project, and otherwise `NAME`."),
			texts("repositories", &r.Repositories, docRepositories).required(),
			texts("except_repositories", &r.ExceptRepositories, "Patterns of repositories to exclude."),
			texts("tags", &r.Tags, "Tag patterns; `*` matches all tags.").required(),
			texts("except_tags", &r.ExceptTags, docExceptTags),
			object("keep", keeps, func() error { return nil }, "The tags to keep.",
				boolean("always", &r.KeepAlways, "Keeps all of them."),
				number("newest", &r.KeepNewest, "Keeps this number of the newest tags in each repository."),
				number("last_pulled", &r.KeepLastPulled, "Keeps this number of the most recently pulled tags."),
				either("count", &r.CountImages, "tags", "images", "With `images`, `newest` and `last_pulled` count images."),
				age("pushed", &r.KeepPushed, "Keeps tags that were pushed within this time, such as `30d`."),
				age("pulled", &r.KeepPulled, "Keeps tags that were pulled within this time."),
			),
			deletion("delete", &r.DeleteAfter, "Deletes the tags that no rule keeps."),
			deletion("delete_replaced", &r.DeleteReplaced, "Deletes the previous images of the tags."),
		}
	},
}

// deletion returns an attribute that turns on deletions. Deleting immediately needs the word now, so that a computed 0 cannot
// cause it.
func deletion(name string, field **int64, doc string) attribute {
	n := orNew(*field)
	after := quantity("after", n, func(n int64) string {
		if n == 0 {
			return "now"
		}
		return formatDuration(n)
	}, func(s string) (int64, bool) {
		n, ok := units.ParseDuration(s)
		return n, s == "now" || (ok && n > 0)
	}, "now, or an age above zero such as 90d", "An age such as `90d`, or `now`.").required()
	after.warn = units.MinutesWarning
	return object(name, *field != nil, func() error { *field = n; return nil }, doc, after)
}

// defaultApproveAbove is the percentage that the server uses in place of 0.
const defaultApproveAbove = "10%"

var retentionScheduleKind = kind{
	"retention_schedule", metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE, "team",
	"When [retention rules](../admin/retention.md) run.",
	func(o *adminv1.Object) []attribute {
		s := orNew(o.GetRetentionSchedule())
		o.Spec = &adminv1.Object_RetentionSchedule{RetentionSchedule: s}
		return []attribute{
			text("project", &o.Name, "The project, or `*` for the registry-wide schedule.").identity(),
			text("schedule", &s.Schedule,
				"A cron expression in UTC, or a word such as `@daily`. Without it, retention runs only on request."),
			formatted("approve_above", func() string {
				if s.GetApproveAbove() == 0 {
					return defaultApproveAbove
				}
				return fmt.Sprintf("%d%%", s.GetApproveAbove())
			}, func(text string) error {
				digits, ok := strings.CutSuffix(text, "%")
				percent, err := strconv.ParseInt(strings.TrimSpace(digits), 10, 32)
				s.ApproveAbove = int32(percent)
				if !ok || err != nil || percent < 1 || percent > 100 {
					return unexpected(text, "1% to 100%")
				}
				return nil
			}, "A scheduled run skips a project if it would delete more than this share of its tags.").or(defaultApproveAbove),
		}
	},
}
