package admin

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func exemptionObjects() objectFeature {
	const kind = metav1.ObjectKind_OBJECT_KIND_EXEMPTION
	write := func(_ context.Context, p *objectPlan) error {
		for _, c := range p.upserts(kind) {
			was := p.before.NamedExemption(c.name)
			if c.stored == nil && was.GetUntil() > time.Now().UnixNano() && !p.checkManaged(c, c.source) {
				continue
			}
			p.runOne(c, exemptionCommand(c.name, c.want.GetExemption()))
		}
		return nil
	}
	end := func(name string) *metav1.Command { return exemptionCommand(name, nil) }
	return objectFeature{
		kinds:  map[metav1.ObjectKind]objectKind{kind: exemptionKind{}},
		stages: []objectStage{{orderSettings, write}, deleteEach(orderRelease, kind, end)},
	}
}

// exemptionCommand ends the exemption if spec is nil.
func exemptionCommand(name string, spec *adminv1.ExemptionSpec) *metav1.Command {
	project, own := splitObjectName(name)
	row := &metav1.Exemption{
		Name: own, Repositories: policyScope(project), Id: spec.GetId(), Reason: spec.GetReason(),
		Until: spec.GetUntil().AsTime().UnixNano(),
	}
	return &metav1.Command{Kind: &metav1.Command_SetExemption{SetExemption: &metav1.SetExemption{Exemption: row}}}
}

type exemptionKind struct{}

func (exemptionKind) normalize(o *adminv1.Object) error {
	if left := time.Until(o.GetExemption().GetUntil().AsTime()); left <= 0 || int64(left) > meta.MaxExemption {
		return field.Errorf("until", "expected a time within the next 400 days")
	}
	if strings.Contains(o.GetName(), "/") {
		return checkProjectPrefix(o.GetName(), "team/xz")
	}
	return nil
}

// list returns only managed exemptions, so that others neither appear in exports nor keep a project from being pruned.
func (exemptionKind) list(v *meta.View, first string) (out []*adminv1.Object, _ error) {
	sources, err := v.ObjectSources(metav1.ObjectKind_OBJECT_KIND_EXEMPTION, first)
	if len(sources) == 0 {
		return nil, err
	}
	all, readErr := v.Exemptions(time.Now().UnixNano())
	for _, e := range all {
		name := strings.TrimSuffix(e.GetRepositories(), policy.Everything) + e.GetName()
		if project, _ := splitObjectName(name); sources[name] != "" && e.GetRepositories() == policyScope(project) {
			spec := &adminv1.ExemptionSpec{Id: e.GetId(), Reason: e.GetReason(), Until: timestamppb.New(time.Unix(0, e.GetUntil()))}
			out = append(out, &adminv1.Object{Name: name, Spec: &adminv1.Object_Exemption{Exemption: spec}})
		}
	}
	return out, cmp.Or(err, readErr)
}

func (exemptionKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	project, _ := splitObjectName(o.GetName())
	return projectScope(project)
}

func (exemptionKind) uses(*meta.View, *adminv1.Object) []objectRef { return nil }
