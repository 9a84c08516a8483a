package admin

import (
	"context"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Adopter takes over the images in another registry's store: cluster/adopt. It judges no caller.
type Adopter interface {
	Adopt(ctx context.Context, req *adminv1.AdoptRequest, by *metav1.Envelope, send func(*adminv1.AdoptResponse) error) error
}

// adopting serves AdoptService.
type adopting struct {
	adopter  Adopter
	readOnly error
}

func newAdopting(c Config) adminv1connect.AdoptServiceHandler {
	if c.Adopter == nil {
		return adminv1connect.UnimplementedAdoptServiceHandler{}
	}
	return adopting{c.Adopter, c.ReadOnly}
}

func (a adopting) Adopt(ctx context.Context, req *adminv1.AdoptRequest, stream *connect.ServerStream[adminv1.AdoptResponse]) error {
	if a.readOnly != nil && !req.GetDryRun() {
		return a.readOnly
	}
	return a.adopter.Adopt(ctx, req, envelope(ctx), stream.Send)
}
