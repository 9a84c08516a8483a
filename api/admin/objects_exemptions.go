package admin

import (
	"cmp"
	"context"
	"slices"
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
		p.runInBatches(filter(p.upserts(kind), func(c *objectChange) bool {
			return c.stored != nil || p.validExemption(c.name) == nil || p.checkManaged(c, c.source)
		}), exemptionCommand)
		return nil
	}
	end := func(_ context.Context, p *objectPlan) error {
		p.runInBatches(p.deletions(kind), exemptionCommand)
		return nil
	}
	return objectFeature{
		kinds:  map[metav1.ObjectKind]objectKind{kind: exemptionKind{}},
		stages: []objectStage{{orderSettings, write}, {orderRelease, end}},
	}
}

// hasExpired reports whether an object is an exemption that has ended by the node's clock, and the request accepts that.
func (c *objectCall) hasExpired(o *adminv1.Object) bool {
	until := o.GetExemption().GetUntil()
	return c.req.GetSkipConflicts() && until != nil && until.AsTime().Before(time.Now()) && c.checkRef(refOf(o)) == nil
}

// planExpiries ends the exemptions of the request's source whose entries have expired, unless another entry renews them.
func (p *objectPlan) planExpiries() {
	for _, ref := range filter(p.expired, func(ref objectRef) bool { return p.input[ref] == nil }) {
		project, _ := splitObjectName(ref.name)
		scope, warning := projectScope(project), ref.name+": the exemption has expired"
		if p.reader.get(ref).GetSource() == p.view.recordedSource(p.req.GetSource(), scope) {
			p.planDeletion(&objectChange{objectRef: ref, index: noIndex})
		} else if scope.visibleTo(p.view.rights) && p.validExemption(ref.name) != nil {
			warning += ", but one with that name, which this source does not manage, stays in effect"
		}
		p.warn(warning)
	}
}

// validExemption returns the unexpired exemption with a name, even if no source manages it, or nil.
func (p *objectPlan) validExemption(name string) *adminv1.Object {
	if e := p.before.NamedExemption(name); e.GetUntil() > time.Now().UnixNano() {
		return exemptionObject(e)
	}
	return nil
}

// hasOtherExemptions reports whether a project has exemptions that the request does not list.
func (p *objectPlan) hasOtherExemptions(project string) bool {
	all, err := p.before.Exemptions(time.Now().UnixNano())
	p.err = cmp.Or(p.err, err)
	return slices.ContainsFunc(all, func(e *metav1.Exemption) bool {
		return firstComponent(e.GetRepositories()) == project && p.input[refOf(exemptionObject(e))] == nil
	})
}

func exemptionObject(e *metav1.Exemption) *adminv1.Object {
	name := strings.TrimSuffix(e.GetRepositories(), policy.Everything) + e.GetName()
	spec := &adminv1.ExemptionSpec{Id: e.GetId(), Reason: e.GetReason(), Until: timestamppb.New(time.Unix(0, e.GetUntil()))}
	return &adminv1.Object{Name: name, Spec: &adminv1.Object_Exemption{Exemption: spec}}
}

// exemptionCommand sets an exemption, or ends it for a deletion.
func exemptionCommand(c *objectChange) *metav1.Command {
	spec := c.want.GetExemption()
	project, own := splitObjectName(c.name)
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
		o := exemptionObject(e)
		if project, _ := splitObjectName(o.GetName()); sources[o.GetName()] != "" && e.GetRepositories() == policyScope(project) {
			out = append(out, o)
		}
	}
	return out, cmp.Or(err, readErr)
}

func (exemptionKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	project, _ := splitObjectName(o.GetName())
	return projectScope(project)
}

func (exemptionKind) uses(*meta.View, *adminv1.Object) []objectRef { return nil }
