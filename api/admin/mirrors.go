package admin

import (
	"cmp"
	"context"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Mirrors validates, describes and verifies mirrors. Package cluster/mirror implements it. It does not authorize callers.
type Mirrors interface {
	Check(*metav1.MirrorRule) error
	Describe(*meta.View, *metav1.Mirror) (*adminv1.Mirror, error)
	Verify(ctx context.Context, v *meta.View, row *metav1.Mirror, tagsOnly bool, send func(*adminv1.VerifyMirrorResponse) error) error
	Advice(*meta.View) ([]string, error)
}

// mirrorService implements MirrorService and MirrorUpdateService.
type mirrorService struct {
	ledger  meta.Ledger
	mirrors Mirrors
}

func newMirrorService(c Config) adminv1connect.MirrorServiceHandler {
	if c.Mirrors == nil {
		return adminv1connect.UnimplementedMirrorServiceHandler{}
	}
	return mirrorService{c.Ledger, c.Mirrors}
}

func newMirrorUpdateService(c Config) adminv1connect.MirrorUpdateServiceHandler {
	if c.Mirrors == nil {
		return adminv1connect.UnimplementedMirrorUpdateServiceHandler{}
	}
	return mirrorService{c.Ledger, c.Mirrors}
}

// completeRule authorizes the caller for a rule's repositories, fills in its defaults, and runs the checks that Apply cannot.
func (m mirrorService) completeRule(ctx context.Context, rule *metav1.MirrorRule) (*metav1.MirrorRule, error) {
	rule = cmp.Or(rule, &metav1.MirrorRule{})
	if _, err := parsePattern(rule.GetRepositories()); err != nil {
		return nil, err
	}
	rule.RemoteRepositories = cmp.Or(rule.GetRemoteRepositories(), rule.GetRepositories())
	return rule, viewAsCaller(ctx, m.ledger, rule.GetRepositories(), func(v callerView) error {
		rule.Remote = v.remoteOfMirror(rule)
		return cmp.Or(m.mirrors.Check(rule), v.CheckScheduleVersion(rule.GetSchedule()))
	})
}

// remoteOfMirror returns the full name of a rule's remote. A name without a project selects the registry-wide remote if the
// caller may see one, and otherwise the remote of the mirror's project.
func (v callerView) remoteOfMirror(rule *metav1.MirrorRule) string {
	name := rule.GetRemote()
	// Apply reports a missing remote.
	if row, _ := v.Remote(name); row.GetShared() || v.rights.Allows(policy.Administer, policy.Everything) {
		return name
	}
	full := fullName(name, rule.GetRepositories())
	if row, _ := v.Remote(full); row != nil && v.rights.Allows(policy.Administer, meta.RemoteOwners(full)) {
		return full
	}
	return name
}

// ownMirror returns the caller's mirror with a name, which may lack its project.
func (v callerView) ownMirror(name string) (*metav1.Mirror, error) {
	name, err := v.Mirrors().Resolve(v.rights, name)
	if err != nil {
		return nil, err
	}
	return v.Mirrors().Own(v.rights, name)
}

func (m mirrorService) UpdateMirror(ctx context.Context, req *adminv1.UpdateMirrorRequest) (*adminv1.UpdateMirrorResponse, error) {
	remote := req.GetRule().GetRemote()
	rule, err := m.completeRule(ctx, req.GetRule())
	if err != nil {
		return nil, err
	}
	update := &metav1.UpdateMirror{Name: req.GetName(), Rule: rule, RuleRevision: req.GetRuleRevision()}
	c := &metav1.Command{Kind: &metav1.Command_UpdateMirror{UpdateMirror: update}}
	if err := viewAsCaller(ctx, m.ledger, rule.GetRepositories(), func(v callerView) (err error) {
		if update.Name, err = v.Mirrors().Resolve(v.rights, req.GetName()); err != nil {
			return err
		}
		if old, _ := v.Mirrors().Own(v.rights, update.GetName()); old.GetRule().GetRemote() == remote { // try reports a missing mirror
			rule.Remote = remote // an unchanged name must not select the project's remote of that name
		}
		_, err = v.try(ctx, c)
		return err
	}); err != nil {
		return nil, err
	}
	result, err := propose(ctx, m.ledger, c)
	if err != nil {
		return nil, err
	}
	return &adminv1.UpdateMirrorResponse{
		Name:         update.GetName(),
		Route:        meta.MirrorRoute(rule),
		RunRequested: result.GetCount().GetRows() > 0,
	}, nil
}

func (m mirrorService) CreateMirror(ctx context.Context, req *adminv1.CreateMirrorRequest) (*adminv1.CreateMirrorResponse, error) {
	rule, err := m.completeRule(ctx, req.GetRule())
	if err != nil {
		return nil, err
	}
	req.Name = fullName(req.GetName(), rule.GetRepositories())
	c := &metav1.CreateMirror{Name: req.GetName(), Rule: rule, Paused: req.GetPaused()}
	if _, err := propose(ctx, m.ledger, &metav1.Command{Kind: &metav1.Command_CreateMirror{CreateMirror: c}}); err != nil {
		return nil, err
	}
	return &adminv1.CreateMirrorResponse{Name: req.GetName(), Route: meta.MirrorRoute(rule)}, nil
}

func (m mirrorService) ListMirrors(ctx context.Context, req *adminv1.ListMirrorsRequest) (*adminv1.ListMirrorsResponse, error) {
	out := &adminv1.ListMirrorsResponse{}
	return out, viewAsCaller(ctx, m.ledger, "", func(v callerView) error {
		if req.GetName() != "" {
			item, err := m.describeWithFailures(v, req.GetName())
			out.Mirrors = append(out.Mirrors, item)
			return err
		}
		rows, err := v.Mirrors().In(req.GetProject())
		for _, row := range rows {
			if err == nil && v.rights.Allows(policy.Administer, row.GetRule().GetRepositories()) {
				var item *adminv1.Mirror
				item, err = m.mirrors.Describe(v.View, row)
				out.Mirrors = append(out.Mirrors, item)
			}
		}
		return err
	})
}

func (m mirrorService) describeWithFailures(v callerView, name string) (*adminv1.Mirror, error) {
	row, err := v.ownMirror(name)
	if err != nil {
		return nil, err
	}
	out, err := m.mirrors.Describe(v.View, row)
	if err != nil {
		return nil, err
	}
	all, err := v.Mirrors().Setbacks(row.GetName())
	for _, s := range all {
		out.Failures = append(out.Failures, &adminv1.MirrorFailure{
			Repository: s.GetTask().GetRepository(), Reference: s.GetTask().GetReference(), Deletion: s.GetTask().GetDeletion() != nil,
			Reason: s.GetReason(), Since: timestampOf(s.GetSince()), NextTry: timestampOf(s.GetNext()),
		})
	}
	return out, err
}

// resolve returns the full name of the caller's mirror. Apply checks the mirror's owner again.
func (m mirrorService) resolve(ctx context.Context, name string) (full string, err error) {
	err = viewAsCaller(ctx, m.ledger, "", func(v callerView) error {
		row, err := v.ownMirror(name)
		full = row.GetName()
		return err
	})
	return full, err
}

func (m mirrorService) RemoveMirror(ctx context.Context, req *adminv1.RemoveMirrorRequest) (*adminv1.RemoveMirrorResponse, error) {
	name, err := m.resolve(ctx, req.GetName())
	if err == nil {
		_, err = propose(ctx, m.ledger, &metav1.Command{Kind: &metav1.Command_RemoveMirror{RemoveMirror: &metav1.RemoveMirror{Name: name}}})
	}
	return &adminv1.RemoveMirrorResponse{}, err
}

func (m mirrorService) SteerMirror(ctx context.Context, req *adminv1.SteerMirrorRequest) (*adminv1.SteerMirrorResponse, error) {
	name, err := m.resolve(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	c := &metav1.SteerMirror{Name: name, Steering: req.GetSteering()}
	result, err := propose(ctx, m.ledger, &metav1.Command{Kind: &metav1.Command_SteerMirror{SteerMirror: c}})
	return &adminv1.SteerMirrorResponse{Index: result.GetIndex(), Forgotten: int32(result.GetCount().GetRows())}, err
}

func (m mirrorService) VerifyMirror(
	ctx context.Context, req *adminv1.VerifyMirrorRequest, stream *connect.ServerStream[adminv1.VerifyMirrorResponse],
) error {
	return viewAsCaller(ctx, m.ledger, "", func(v callerView) error {
		row, err := v.ownMirror(req.GetName())
		if err != nil {
			return err
		}
		return m.mirrors.Verify(ctx, v.View, row, req.GetTagsOnly(), stream.Send)
	})
}
