package admin

import (
	"context"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Adopter imports the images in another registry's store in place. Package cluster/adopt implements it. It does not
// authorize callers.
type Adopter interface {
	Adopt(ctx context.Context, req *adminv1.AdoptRequest, by *metav1.Envelope, send func(*adminv1.AdoptResponse) error) error
}

// adoptService implements AdoptService.
type adoptService struct {
	adopter  Adopter
	readOnly error
}

func newAdoptService(c Config) adminv1connect.AdoptServiceHandler {
	if c.Adopter == nil {
		return adminv1connect.UnimplementedAdoptServiceHandler{}
	}
	return adoptService{c.Adopter, c.ReadOnly}
}

func (a adoptService) Adopt(ctx context.Context, req *adminv1.AdoptRequest, stream *connect.ServerStream[adminv1.AdoptResponse]) error {
	if a.readOnly != nil && !req.GetDryRun() {
		return a.readOnly
	}
	return a.adopter.Adopt(ctx, req, envelope(ctx), stream.Send)
}
