package admin

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// guardLockedRules keeps a project's admin from changing, deleting or taking over a retention rule of the registry-wide file.
// SetRetention would keep a deleted rule without an error.
func guardLockedRules(_ context.Context, p *objectPlan) error {
	current, err := p.view.Retention()
	if err != nil {
		return err
	}
	locked := current.Locked(p.view.rights)
	var allowed []*objectChange
	for _, c := range p.changes {
		switch {
		case c.kind != metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE || !locked[c.name]:
			allowed = append(allowed, c)
		case c.action() == adminv1.ObjectAction_OBJECT_ACTION_TAKE_OVER: // a project's export contains the rule
			p.out.Unchanged++
		default:
			p.reject(c, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_RETENTION,
				"is in the registry-wide file, so only a registry-wide admin can change or delete it"))
		}
	}
	p.changes = allowed
	return nil
}
