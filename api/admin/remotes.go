package admin

import (
	"context"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Remotes connects to other registries. Package cluster/remotes implements it. It does not authorize callers.
type Remotes interface {
	// Prepare returns a remote with the settings applied and its password and client key encrypted.
	Prepare(ctx context.Context, was *metav1.Remote, s *adminv1.RemoteSettings) (*metav1.Remote, error)
	Check(ctx context.Context, row *metav1.Remote, image string) *adminv1.CheckRemoteResponse
	// Problem returns the reason why this node cannot use a remote or will soon be unable to, or "".
	Problem(*metav1.Remote) string
	Advice(*meta.View) []string
}

// remoteService implements RemoteService.
type remoteService struct {
	ledger  meta.Ledger
	clients Remotes
}

func newRemoteService(c Config) adminv1connect.RemoteServiceHandler {
	if c.Remotes == nil {
		return adminv1connect.UnimplementedRemoteServiceHandler{}
	}
	return remoteService{c.Ledger, c.Remotes}
}

// viewAsOwner calls fn if the caller may manage a remote of that name, whether or not it exists.
func (r remoteService) viewAsOwner(ctx context.Context, name string, fn func(callerView) error) error {
	if err := meta.ParseRemoteName(name); err != nil {
		return err
	}
	err := viewAsCaller(ctx, r.ledger, meta.RemoteOwners(name), fn)
	return suggestProject(err, name, "a remote without a project belongs to the whole cluster")
}

// find returns the caller's remote with a name, which may lack its project.
func (r remoteService) find(ctx context.Context, name string) (row *metav1.Remote, err error) {
	if !strings.Contains(name, "/") {
		err = viewAsCaller(ctx, r.ledger, "", func(v callerView) error { name, err = v.ResolveRemote(v.rights, name); return err })
	}
	if err == nil {
		err = r.viewAsOwner(ctx, name, func(v callerView) error { row, err = v.Remote(name); return err })
	}
	return row, err
}

func (r remoteService) put(ctx context.Context, previous *metav1.Remote, s *adminv1.RemoteSettings) (*adminv1.Remote, error) {
	row, err := r.clients.Prepare(ctx, previous, s)
	if err != nil {
		return nil, err
	}
	out := r.describe(row)
	c := &metav1.PutRemote{Remote: row, Revision: previous.GetChanged().GetIndex()}
	_, err = propose(ctx, r.ledger, &metav1.Command{Kind: &metav1.Command_PutRemote{PutRemote: c}})
	return out, err
}

func (r remoteService) describe(row *metav1.Remote) *adminv1.Remote {
	out := &adminv1.Remote{
		Name: row.GetName(), Url: row.GetUrl(), Shared: row.GetShared(), User: row.GetUser(), HasCa: row.GetCa() != "",
		RequestsPerSecond: row.GetRequestsPerSecond(), BytesPerSecond: row.GetBytesPerSecond(), Problem: r.clients.Problem(row),
		ClientCertificate: describeClientCertificate(row.GetClientCertificate()),
	}
	if e := row.GetEcr(); e != nil {
		out.Ecr = &adminv1.RemoteECR{Region: e.GetRegion(), Role: e.GetRole(), HasExternalId: e.GetExternalId() != ""}
	}
	return out
}

func describeClientCertificate(c *metav1.RemoteCertificate) *adminv1.RemoteCertificate {
	if c == nil {
		return nil
	}
	return &adminv1.RemoteCertificate{Subject: c.GetSubject(), Expires: &timestamppb.Timestamp{Seconds: c.GetNotAfter()}}
}

func (r remoteService) AddRemote(ctx context.Context, req *adminv1.AddRemoteRequest) (*adminv1.AddRemoteResponse, error) {
	// Authorize before resolving a host name.
	if err := r.viewAsOwner(ctx, req.GetName(), func(callerView) error { return nil }); err != nil {
		return nil, err
	}
	out, err := r.put(ctx, &metav1.Remote{Name: req.GetName()}, req.GetSettings())
	return &adminv1.AddRemoteResponse{Remote: out}, err
}

func (r remoteService) ChangeRemote(ctx context.Context, req *adminv1.ChangeRemoteRequest) (*adminv1.ChangeRemoteResponse, error) {
	previous, err := r.find(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	out, err := r.put(ctx, previous, req.GetSettings())
	return &adminv1.ChangeRemoteResponse{Remote: out}, err
}

func (r remoteService) ListRemotes(ctx context.Context, req *adminv1.ListRemotesRequest) (*adminv1.ListRemotesResponse, error) {
	out := &adminv1.ListRemotesResponse{}
	return out, viewAsCaller(ctx, r.ledger, "", func(v callerView) error {
		rows, err := v.RemotesFor(req.GetProject())
		for _, row := range rows {
			switch {
			case v.rights.Allows(policy.Administer, meta.RemoteOwners(row.GetName())):
				item := r.describe(row)
				item.Changed = timestampOf(row.GetChanged().GetWallTime())
				item.UsedBy, err = v.RemoteUsers(row.GetName())
				out.Remotes = append(out.Remotes, item)
			case row.GetShared():
				out.Remotes = append(out.Remotes, &adminv1.Remote{Name: row.GetName(), Url: row.GetUrl(), Shared: true})
			}
		}
		return err
	})
}

func (r remoteService) CheckRemote(ctx context.Context, req *adminv1.CheckRemoteRequest) (*adminv1.CheckRemoteResponse, error) {
	row, err := r.find(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	out := r.clients.Check(ctx, row, req.GetImage())
	out.ClientCertificate = describeClientCertificate(row.GetClientCertificate())
	return out, nil
}

func (r remoteService) RemoveRemote(ctx context.Context, req *adminv1.RemoveRemoteRequest) (*adminv1.RemoveRemoteResponse, error) {
	row, err := r.find(ctx, req.GetName())
	if err == nil {
		_, err = propose(ctx, r.ledger, &metav1.Command{
			Kind: &metav1.Command_RemoveRemote{RemoveRemote: &metav1.RemoveRemote{Name: row.GetName()}},
		})
	}
	return &adminv1.RemoveRemoteResponse{}, err
}
