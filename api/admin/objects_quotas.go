package admin

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func quotaObjects() objectFeature {
	write := func(_ context.Context, p *objectPlan) error {
		for _, c := range p.changesOf(metav1.ObjectKind_OBJECT_KIND_QUOTA) {
			set := &metav1.SetQuota{Project: c.name, Quota: c.want.GetQuota()}
			p.runOne(c, &metav1.Command{Kind: &metav1.Command_SetQuota{SetQuota: set}})
			quota, err := describeNewQuota(p.view.View, set)
			if err != nil {
				return err
			}
			isEmptyProject := quota.GetUsed() == 0 && p.view.rules().Project(c.name) != nil // its name is not misspelled
			if quota.GetWarning() != "" && !isEmptyProject {
				p.warn(quota.GetWarning())
			}
		}
		return nil
	}
	return objectFeature{
		kinds:  map[metav1.ObjectKind]objectKind{metav1.ObjectKind_OBJECT_KIND_QUOTA: quotaKind{}},
		stages: []objectStage{{orderSettings, write}},
	}
}

type quotaKind struct{}

func (quotaKind) normalize(o *adminv1.Object) error { return checkProjectOrDefault(o.GetName()) }

func (quotaKind) list(v *meta.View, first string) (out []*adminv1.Object, _ error) {
	quotas, err := v.Quotas().Stored(first)
	for project, q := range quotas {
		out = append(out, &adminv1.Object{Name: project, Spec: &adminv1.Object_Quota{Quota: q}})
	}
	return out, err
}

// scope lets a project's admins read its quota. Only a registry-wide admin may change it.
func (quotaKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	if o.GetName() == meta.EachProject {
		return projectScope("")
	}
	return objectScope{project: o.GetName(), review: []string{projectPattern(o.GetName())}, change: []string{policy.Everything}}
}

func (quotaKind) uses(*meta.View, *adminv1.Object) []objectRef { return nil }
