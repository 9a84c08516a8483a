package admin

import (
	"cmp"
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func mirrorObjects(c Config) objectFeature {
	if c.Mirrors == nil {
		return objectFeature{}
	}
	k := mirrorObjectKind{c.Mirrors}
	return objectFeature{
		kinds: map[metav1.ObjectKind]objectKind{metav1.ObjectKind_OBJECT_KIND_MIRROR: k},
		stages: []objectStage{
			{orderSettings, k.write},
			deleteEach(orderRelease, metav1.ObjectKind_OBJECT_KIND_MIRROR, func(name string) *metav1.Command {
				return &metav1.Command{Kind: &metav1.Command_RemoveMirror{RemoveMirror: &metav1.RemoveMirror{Name: name}}}
			}),
		},
	}
}

type mirrorObjectKind struct{ mirrors Mirrors }

func (k mirrorObjectKind) normalize(o *adminv1.Object) error {
	s := o.GetMirror()
	s.Rule = cmp.Or(s.GetRule(), &metav1.MirrorRule{})
	r := s.GetRule()
	r.RemoteRepositories = cmp.Or(r.GetRemoteRepositories(), r.GetRepositories())
	if err := k.mirrors.Check(r); err != nil {
		return invalid(metav1.Noun_NOUN_MIRROR, "%w", asField("rule.schedule", err))
	}
	_, renameErr := policy.NewRename(r.GetRepositories(), r.GetRemoteRepositories())
	return cmp.Or(
		checkField("rule.repositories", policy.CheckPattern, r.GetRepositories()),
		checkFeedName(o.GetName(), r.GetRepositories()),
		checkField("rule.remote", checkRemoteName, r.GetRemote()),
		inField("rule.remote_repositories", renameErr),
		checkField("rule.tags", policy.CheckTagPattern, r.GetTags()...),
		checkField("rule.except_tags", policy.CheckTagPattern, r.GetExceptTags()...),
	)
}

func (mirrorObjectKind) list(v *meta.View, first string) (out []*adminv1.Object, _ error) {
	rows, err := v.Mirrors().In(first)
	if row, _ := v.Mirrors().Named(first); row != nil { // In has returned the error
		rows = append(rows, row)
	}
	for _, row := range rows {
		s := &adminv1.MirrorSpec{Rule: row.GetRule()}
		if row.GetPaused() {
			s.Paused = new(true)
		}
		out = append(out, &adminv1.Object{Name: row.GetName(), Spec: &adminv1.Object_Mirror{Mirror: s}})
	}
	return out, err
}

func (mirrorObjectKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	return feedScope(o.GetName(), o.GetMirror().GetRule().GetRepositories())
}

func (mirrorObjectKind) uses(_ *meta.View, o *adminv1.Object) []objectRef {
	return []objectRef{{metav1.ObjectKind_OBJECT_KIND_REMOTE, o.GetMirror().GetRule().GetRemote()}}
}

func (k mirrorObjectKind) write(ctx context.Context, p *objectPlan) error {
	mayRestart := func(c *objectChange, expired bool) (bool, error) { return k.mayRestart(ctx, p, c, expired) }
	if err := p.restartStopped(metav1.ObjectKind_OBJECT_KIND_MIRROR, mayRestart); err != nil {
		return err
	}
	for _, c := range p.upserts(metav1.ObjectKind_OBJECT_KIND_MIRROR) {
		if commands, err := mirrorCommands(p, c); err != nil {
			p.reject(c, err)
		} else {
			p.runOne(c, commands...)
		}
	}
	return nil
}

// mayRestart reports whether a mirror has stopped, would once it is resumed, or has an expired sign-on, and the caller may
// become its creator.
func (k mirrorObjectKind) mayRestart(ctx context.Context, p *objectPlan, c *objectChange, expired bool) (bool, error) {
	row, err := p.view.Mirrors().Named(c.name)
	if err != nil || row.GetMaker().GetSubject() == "" || (row.GetPaused() && !c.changes("paused")) {
		return false, err
	}
	row.Paused = false
	if status, err := k.mirrors.Describe(p.view.View, row); err != nil || (status.GetState() != "stopped" && !expired) {
		return false, err
	}
	_, err = p.view.try(ctx, updateMirrorCommand(c, row))
	return err == nil, nil
}

func updateMirrorCommand(c *objectChange, row *metav1.Mirror) *metav1.Command {
	update := &metav1.UpdateMirror{Name: c.name, Rule: c.want.GetMirror().GetRule(), RuleRevision: meta.MirrorRuleRevision(row)}
	return &metav1.Command{Kind: &metav1.Command_UpdateMirror{UpdateMirror: update}}
}

// mirrorCommands returns the commands that create a mirror, or change it in place. Pausing and resuming keep its creator.
func mirrorCommands(p *objectPlan, c *objectChange) (commands []*metav1.Command, _ error) {
	s := c.want.GetMirror()
	row, err := p.view.Mirrors().Named(c.name)
	if project, _ := splitObjectName(c.name); err == nil && c.changes("rule") {
		err = inField("rule.remote", p.checkRemoteExists(s.GetRule().GetRemote(), project))
		err = conflictIf(err != nil && p.usesRemoved(c), err)
	}
	switch {
	case err != nil:
		return nil, err
	case row == nil:
		return []*metav1.Command{
			{
				Kind: &metav1.Command_CreateMirror{
					CreateMirror: &metav1.CreateMirror{Name: c.name, Rule: s.GetRule(), Paused: s.GetPaused()},
				},
			},
		}, nil
	case row.GetRule().GetPull() != s.GetRule().GetPull():
		return nil, conflictIf(c.stored.GetSource() != c.source, invalidField(metav1.Noun_NOUN_MIRROR, "rule.pull",
			"a replication rule cannot change between push and pull: give it another name, and prune or delete this one"))
	case c.changes("rule", creatorField):
		commands = append(commands, updateMirrorCommand(c, row))
	}
	if c.changes("paused") {
		steer := &metav1.SteerMirror{Name: c.name, Steering: metav1.Steering_STEERING_RESUME}
		if s.GetPaused() {
			steer.Steering = metav1.Steering_STEERING_PAUSE
		}
		commands = append(commands, &metav1.Command{Kind: &metav1.Command_SteerMirror{SteerMirror: steer}})
	}
	return commands, nil
}
