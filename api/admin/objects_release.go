package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// planRelease adds a change for each object of the request's source, after which no source manages it.
func planRelease(_ context.Context, p *objectPlan) error {
	if err := p.view.Access().Judge(p.view.id, policy.Access{Repository: policy.Everything, Verb: policy.Administer}); err != nil {
		return err
	}
	for _, kind := range slices.Sorted(maps.Keys(p.kinds)) {
		sources, err := p.before.ObjectSources(kind, "")
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(sources)) {
			if sources[name] != p.req.GetSource() {
				continue
			}
			ref := objectRef{kind, name}
			if stored := p.reader.get(ref); stored != nil {
				p.changes = append(p.changes, &objectChange{objectRef: ref, index: noIndex, stored: stored, want: stored})
			}
		}
	}
	return nil
}
