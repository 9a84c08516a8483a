package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func descriptionObjects() objectFeature {
	return objectFeature{
		kinds:  map[metav1.ObjectKind]objectKind{metav1.ObjectKind_OBJECT_KIND_DESCRIPTION: descriptionKind{}},
		stages: []objectStage{{orderSettings, writeDescriptions}},
	}
}

// writeDescriptions skips a repository that does not exist, because only a push can create it.
func writeDescriptions(_ context.Context, p *objectPlan) error {
	var missing []string
	skipped := map[*objectChange]bool{}
	for _, c := range p.changesOf(metav1.ObjectKind_OBJECT_KIND_DESCRIPTION) {
		_, err := p.before.Repository(c.name)
		if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
			missing = append(missing, c.name)
			skipped[c] = true
			continue
		}
		text, readme, err := p.before.RepositoryTexts(c.name)
		if err != nil {
			return err
		}
		if c.stored == nil && text+readme != "" && !p.checkManaged(c, c.source) {
			continue
		}
		spec := c.want.GetDescription()
		set := &metav1.SetDescription{Repository: c.name, Description: new(spec.GetDescription()), Readme: new(spec.GetReadme())}
		p.runOne(c, &metav1.Command{Kind: &metav1.Command_SetDescription{SetDescription: set}})
	}
	if len(missing) > 0 {
		p.changes = slices.DeleteFunc(p.changes, func(c *objectChange) bool { return skipped[c] })
		p.warn("descriptions that are skipped because their repositories do not exist: " + joinFirst(missing))
	}
	return nil
}

type descriptionKind struct{}

func (descriptionKind) normalize(o *adminv1.Object) error {
	s := o.GetDescription()
	s.Description = strings.TrimSpace(normalizeText(s.GetDescription()))
	s.Readme = normalizeText(s.GetReadme())
	if s.GetDescription() == "" && s.GetReadme() == "" {
		return field.Errorf("description", "expected a description, a README or both")
	}
	return asField("name", meta.ParseRepository(o.GetName()))
}

// list returns only managed descriptions, because a registry can have millions of repositories.
func (descriptionKind) list(v *meta.View, first string) (out []*adminv1.Object, _ error) {
	sources, err := v.ObjectSources(metav1.ObjectKind_OBJECT_KIND_DESCRIPTION, first)
	for name := range sources {
		text, readme, err := v.RepositoryTexts(name)
		if err != nil {
			return nil, err
		}
		spec := &adminv1.DescriptionSpec{Description: text, Readme: readme}
		out = append(out, &adminv1.Object{Name: name, Spec: &adminv1.Object_Description{Description: spec}})
	}
	return out, err
}

func (descriptionKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	project, _ := splitObjectName(o.GetName())
	return projectScope(project)
}

func (descriptionKind) uses(*meta.View, *adminv1.Object) []objectRef { return nil }
