package admin

import (
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// accessTo returns the value of PackageCoverage.access.
func (v callerView) accessTo(scope meta.Scope) string {
	switch {
	case v.Browse(v.rights).CoversAll(scope):
		return "all"
	case v.id.Subject == policy.Anonymous:
		return "anonymous"
	}
	return "restricted"
}

// coversFunc returns the filter for the repositories that a search covers.
func (v callerView) coversFunc(scope meta.Scope) func(repository string) bool {
	browser := v.Browse(v.rights)
	return func(repository string) bool { return browser.Covers(scope, repository) }
}

// overview is a security overview with its coverage.
type overview struct {
	*meta.Overview
	coverage *adminv1.ScanCoverage
}

// overview reads scan results that are not in memory until a deadline.
func (v callerView) overview(q meta.OverviewQuery, deadline time.Time) (overview, error) {
	read := 0
	q.Now = time.Now().UnixNano()
	q.Spent = func() bool {
		read++
		return read > minExamined && time.Now().After(deadline)
	}
	o, err := v.Browse(v.rights).Overview(q)
	if err != nil {
		return overview{}, err
	}
	return overview{o, &adminv1.ScanCoverage{
		Images: o.Totals.Images, Unscanned: o.Totals.Unscanned, Unsupported: o.Totals.Unsupported, Truncated: o.Totals.Truncated,
		Outdated: o.Outdated, Incomplete: o.Incomplete, Access: v.accessTo(q.Scope),
	}}, nil
}
