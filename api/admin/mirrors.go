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

// Mirrors is who copies for them: cluster/mirror. It judges no caller.
type Mirrors interface {
	Check(*metav1.MirrorRule) error
	Describe(*meta.View, *metav1.Mirror) (*adminv1.Mirror, error)
	Verify(ctx context.Context, v *meta.View, row *metav1.Mirror, tagsOnly bool, send func(*adminv1.VerifyMirrorResponse) error) error
	Advice(*meta.View) ([]string, error)
}

// mirrors serves MirrorService.
type mirrors struct {
	ledger meta.Ledger
	copier Mirrors
}

func newMirrors(c Config) adminv1connect.MirrorServiceHandler {
	if c.Mirrors == nil {
		return adminv1connect.UnimplementedMirrorServiceHandler{}
	}
	return mirrors{c.Ledger, c.Mirrors}
}

func (m mirrors) CreateMirror(ctx context.Context, req *adminv1.CreateMirrorRequest) (*adminv1.CreateMirrorResponse, error) {
	rule := cmp.Or(req.GetRule(), &metav1.MirrorRule{})
	if _, err := selectionOf(rule.GetRepositories()); err != nil {
		return nil, err
	}
	rule.RemoteRepositories = cmp.Or(rule.GetRemoteRepositories(), rule.GetRepositories())
	check := func(v sight) error { return cmp.Or(m.copier.Check(rule), v.CheckScheduleVersion(rule.GetSchedule())) }
	if err := look(ctx, m.ledger, rule.GetRepositories(), check); err != nil {
		return nil, err
	}
	c := &metav1.CreateMirror{Name: req.GetName(), Rule: rule, Paused: req.GetPaused()}
	if _, err := cause(ctx, m.ledger, &metav1.Command{Kind: &metav1.Command_CreateMirror{CreateMirror: c}}); err != nil {
		return nil, err
	}
	return &adminv1.CreateMirrorResponse{Name: req.GetName(), Route: meta.MirrorRoute(rule)}, nil
}

func (m mirrors) ListMirrors(ctx context.Context, req *adminv1.ListMirrorsRequest) (*adminv1.ListMirrorsResponse, error) {
	out := &adminv1.ListMirrorsResponse{}
	return out, look(ctx, m.ledger, "", func(v sight) error {
		if req.GetName() != "" {
			one, err := m.one(v, req.GetName())
			out.Mirrors = append(out.Mirrors, one)
			return err
		}
		rows, err := v.Mirrors().All()
		for _, row := range rows {
			if err == nil && v.rights.Allows(policy.Administer, row.GetRule().GetRepositories()) {
				var one *adminv1.Mirror
				one, err = m.copier.Describe(v.View, row)
				out.Mirrors = append(out.Mirrors, one)
			}
		}
		return err
	})
}

func (m mirrors) one(v sight, name string) (*adminv1.Mirror, error) {
	row, err := v.Mirrors().Own(v.rights, name)
	if err != nil {
		return nil, err
	}
	out, err := m.copier.Describe(v.View, row)
	if err != nil {
		return nil, err
	}
	all, err := v.Mirrors().Setbacks(name)
	for _, s := range all {
		out.Failures = append(out.Failures, &adminv1.MirrorFailure{
			Repository: s.GetTask().GetRepository(), Reference: s.GetTask().GetReference(), Deletion: s.GetTask().GetDeletion() != nil,
			Reason: s.GetReason(), Since: wallTime(s.GetSince()), NextTry: wallTime(s.GetNext()),
		})
	}
	return out, err
}

// change looks first, so that a node without quorum says so at once. Apply judges again whose mirror it is.
func (m mirrors) change(ctx context.Context, name string, c *metav1.Command) (*metav1.Result, error) {
	if err := look(ctx, m.ledger, "", func(v sight) error { _, err := v.Mirrors().Own(v.rights, name); return err }); err != nil {
		return nil, err
	}
	return cause(ctx, m.ledger, c)
}

func (m mirrors) RemoveMirror(ctx context.Context, req *adminv1.RemoveMirrorRequest) (*adminv1.RemoveMirrorResponse, error) {
	_, err := m.change(ctx, req.GetName(), &metav1.Command{Kind: &metav1.Command_RemoveMirror{RemoveMirror: &metav1.RemoveMirror{Name: req.GetName()}}})
	return &adminv1.RemoveMirrorResponse{}, err
}

func (m mirrors) SteerMirror(ctx context.Context, req *adminv1.SteerMirrorRequest) (*adminv1.SteerMirrorResponse, error) {
	c := &metav1.SteerMirror{Name: req.GetName(), Steering: req.GetSteering()}
	result, err := m.change(ctx, req.GetName(), &metav1.Command{Kind: &metav1.Command_SteerMirror{SteerMirror: c}})
	return &adminv1.SteerMirrorResponse{Index: result.GetIndex(), Forgotten: int32(result.GetCount().GetRows())}, err
}

func (m mirrors) VerifyMirror(ctx context.Context, req *adminv1.VerifyMirrorRequest, stream *connect.ServerStream[adminv1.VerifyMirrorResponse]) error {
	return look(ctx, m.ledger, "", func(v sight) error {
		row, err := v.Mirrors().Own(v.rights, req.GetName())
		if err != nil {
			return err
		}
		return m.copier.Verify(ctx, v.View, row, req.GetTagsOnly(), stream.Send)
	})
}
