package admin

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Remotes is who speaks to other registries: cluster/remotes. It judges no caller.
type Remotes interface {
	// Prepare answers a row with the settings applied, and its password sealed.
	Prepare(ctx context.Context, was *metav1.Remote, s *adminv1.RemoteSettings) (*metav1.Remote, error)
	Check(ctx context.Context, row *metav1.Remote, image string) *adminv1.CheckRemoteResponse
	// Problem says why this node cannot use one; empty if it can.
	Problem(*metav1.Remote) string
	Advice(*meta.View) []string
}

// remotes serves RemoteService.
type remotes struct {
	ledger  meta.Ledger
	clients Remotes
}

func newRemotes(c Config) adminv1connect.RemoteServiceHandler {
	if c.Remotes == nil {
		return adminv1connect.UnimplementedRemoteServiceHandler{}
	}
	return remotes{c.Ledger, c.Remotes}
}

// own calls fn for a caller who owns the name, whether or not a remote has it.
func (h remotes) own(ctx context.Context, name string, fn func(sight) error) error {
	if err := meta.ParseRemoteName(name); err != nil {
		return err
	}
	return look(ctx, h.ledger, meta.RemoteOwners(name), fn)
}

func (h remotes) find(ctx context.Context, name string) (row *metav1.Remote, err error) {
	err = h.own(ctx, name, func(v sight) error { row, err = v.Remote(name); return err })
	return row, err
}

func (h remotes) put(ctx context.Context, was *metav1.Remote, s *adminv1.RemoteSettings) (*adminv1.Remote, error) {
	row, err := h.clients.Prepare(ctx, was, s)
	if err != nil {
		return nil, err
	}
	out := h.describe(row)
	c := &metav1.PutRemote{Remote: row, Revision: was.GetChanged().GetIndex()}
	_, err = cause(ctx, h.ledger, &metav1.Command{Kind: &metav1.Command_PutRemote{PutRemote: c}})
	return out, err
}

func (h remotes) describe(row *metav1.Remote) *adminv1.Remote {
	return &adminv1.Remote{
		Name: row.GetName(), Url: row.GetUrl(), Shared: row.GetShared(), User: row.GetUser(), HasCa: row.GetCa() != "",
		RequestsPerSecond: row.GetRequestsPerSecond(), BytesPerSecond: row.GetBytesPerSecond(), Problem: h.clients.Problem(row),
	}
}

func (h remotes) AddRemote(ctx context.Context, req *adminv1.AddRemoteRequest) (*adminv1.AddRemoteResponse, error) {
	if err := h.own(ctx, req.GetName(), func(sight) error { return nil }); err != nil { // before a name is resolved for the caller
		return nil, err
	}
	out, err := h.put(ctx, &metav1.Remote{Name: req.GetName()}, req.GetSettings())
	return &adminv1.AddRemoteResponse{Remote: out}, err
}

func (h remotes) ChangeRemote(ctx context.Context, req *adminv1.ChangeRemoteRequest) (*adminv1.ChangeRemoteResponse, error) {
	was, err := h.find(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	out, err := h.put(ctx, was, req.GetSettings())
	return &adminv1.ChangeRemoteResponse{Remote: out}, err
}

func (h remotes) ListRemotes(ctx context.Context, _ *adminv1.ListRemotesRequest) (*adminv1.ListRemotesResponse, error) {
	out := &adminv1.ListRemotesResponse{}
	return out, look(ctx, h.ledger, "", func(v sight) error {
		rows, err := v.Remotes()
		for _, row := range rows {
			switch {
			case v.rights.Allows(policy.Administer, meta.RemoteOwners(row.GetName())):
				one := h.describe(row)
				one.Changed = wallTime(row.GetChanged().GetWallTime())
				one.UsedBy, err = v.RemoteUsers(row.GetName())
				out.Remotes = append(out.Remotes, one)
			case row.GetShared():
				out.Remotes = append(out.Remotes, &adminv1.Remote{Name: row.GetName(), Url: row.GetUrl(), Shared: true})
			}
		}
		return err
	})
}

func (h remotes) CheckRemote(ctx context.Context, req *adminv1.CheckRemoteRequest) (*adminv1.CheckRemoteResponse, error) {
	row, err := h.find(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	return h.clients.Check(ctx, row, req.GetImage()), nil
}

func (h remotes) RemoveRemote(ctx context.Context, req *adminv1.RemoveRemoteRequest) (*adminv1.RemoveRemoteResponse, error) {
	_, err := h.find(ctx, req.GetName())
	if err == nil {
		_, err = cause(ctx, h.ledger, &metav1.Command{Kind: &metav1.Command_RemoveRemote{RemoveRemote: &metav1.RemoveRemote{Name: req.GetName()}}})
	}
	return &adminv1.RemoveRemoteResponse{}, err
}
