package admin

import (
	"cmp"
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// quotaService implements QuotaService.
type quotaService struct{ ledger meta.Ledger }

func (q quotaService) ListQuotas(ctx context.Context, req *adminv1.ListQuotasRequest) (*adminv1.ListQuotasResponse, error) {
	n, err := pageSize(req.GetPageSize())
	if err != nil {
		return nil, err
	}
	out := &adminv1.ListQuotasResponse{}
	return out, viewAsCaller(ctx, q.ledger, "", func(v callerView) error {
		item, err := v.Quotas().Of(req.GetProject())
		out.Counting = item.Counting
		if req.GetProject() != "" {
			out.Projects = append(out.Projects, projectQuotaOf(item))
			return cmp.Or(v.authorize(policy.List, projectPattern(req.GetProject())), err)
		}
		for after, more := req.GetPageToken(), true; more && err == nil; {
			var names []string
			names, more = v.Quotas().Names(after, maxPageSize)
			for _, after = range names {
				if !v.rights.Allows(policy.List, projectPattern(after)) {
					continue
				}
				if len(out.Projects) == n {
					out.NextPageToken = out.Projects[n-1].GetProject()
					return err
				}
				item, err = v.Quotas().Of(after)
				out.Projects = append(out.Projects, projectQuotaOf(item))
			}
		}
		return err
	})
}

func (q quotaService) SetQuota(ctx context.Context, req *adminv1.SetQuotaRequest) (*adminv1.SetQuotaResponse, error) {
	set := &metav1.SetQuota{Project: req.GetProject(), Quota: req.GetQuota()}
	if _, err := propose(ctx, q.ledger, &metav1.Command{Kind: &metav1.Command_SetQuota{SetQuota: set}}); err != nil {
		return nil, err
	}
	out := &adminv1.SetQuotaResponse{}
	return out, q.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		var err error
		out.Project, err = describeNewQuota(v, set)
		return err
	})
}

// describeNewQuota returns a project's quota and its warning, in a view in which the quota has been set.
func describeNewQuota(v *meta.View, set *metav1.SetQuota) (*adminv1.ProjectQuota, error) {
	s, err := v.Quotas().Of(set.GetProject())
	matches, matchErr := v.Matches(s.Project + "/**")
	out := projectQuotaOf(s)
	if !matches && s.Stored == 0 && s.Project != meta.EachProject && set.GetQuota() != nil {
		out.Warning = "project " + s.Project + " has no repository now, so the quota only limits new ones: is it spelled right?"
	}
	return out, cmp.Or(err, matchErr)
}

// projectPattern returns the narrowest pattern that matches all repositories of a project. The project "library" includes the
// names without a slash, which only ** matches.
func projectPattern(project string) string {
	if project == meta.ProjectOf("") {
		return policy.Everything
	}
	return project + "/**"
}

func projectQuotaOf(s meta.Standing) *adminv1.ProjectQuota {
	return &adminv1.ProjectQuota{
		Project:   s.Project,
		Quota:     s.Quota,
		Inherited: s.Inherited,
		Used:      s.Used,
		Held:      s.Held,
		Unnamed:   s.Unnamed,
		Tags:      s.Tags,
		Warning:   s.Warning(),
	}
}

// lifecycleNotices returns the status warnings about freezes, imported stores, a paused cluster, the trash, retention and
// quotas.
func lifecycleNotices(v *meta.View) ([]*adminv1.Notice, error) {
	system, err := v.System()
	if err != nil {
		return nil, err
	}
	texts, err := freezeAdvice(v)
	if err != nil {
		return nil, err
	}
	adopted, err := storeAdvice(v)
	if err != nil {
		return nil, err
	}
	texts = append(texts, adopted...)
	texts = append(texts, pauseAdvice(v)...)
	if system.GetSettings().GetTrash().GetIsDefault() && !system.GetFoundedWithTrash() {
		texts = append(texts, "deleted images cannot be restored, because an upgraded cluster has no trash by default: "+
			"set trash.keep to 14d, or to 0 to run without a trash")
	}
	if len(system.GetUnmetered()) > 0 {
		texts = append(texts, "project sizes are being measured: until that finishes, quotas only warn")
	}
	out := plainNotices(texts)
	now, err := v.Retention()
	if waiting := now.Waiting(func(string) bool { return true }); waiting != "" {
		out = append(out, newNotice(waiting, "", "retention-waiting"))
	}
	for after, more := "", true; more && err == nil; {
		var page []meta.Standing
		page, more, err = v.Quotas().List(after, maxPageSize)
		for _, s := range page {
			after = s.Project
			if s.Warning() != "" && len(out) < maxNamesInMessage {
				out = append(out, newNotice(s.Warning(), ""))
			}
		}
	}
	return out, err
}
