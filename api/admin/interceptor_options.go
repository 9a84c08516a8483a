package admin

import (
	"context"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/proto/compat"
)

// prepareRequest removes the unknown fields of a request. Handlers copy parts of requests into commands, and a later release
// would evaluate such a field although it was never validated.
//
// It also rejects options that cannot be proposed at the cluster's version, so that a preview fails like the change itself.
func (i interceptor) prepareRequest(ctx context.Context, request any) error {
	m, ok := request.(proto.Message)
	if !ok {
		return nil
	}
	compat.DiscardUnknown(m)
	needsVersion := meta.CheckOptions(m, compat.Baseline) != nil
	if !needsVersion || i.ledger == nil {
		return nil
	}
	return i.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		system, err := v.System()
		if err != nil {
			return err
		}
		return meta.CheckOptions(m, system.GetVersion())
	})
}

// preparedStream passes each request of a stream to prepare.
type preparedStream struct {
	connect.StreamingHandlerConn
	prepare func(request any) error
}

// Receive implements connect.StreamingHandlerConn.
func (s preparedStream) Receive(request any) error {
	if err := s.StreamingHandlerConn.Receive(request); err != nil {
		return err
	}
	return s.prepare(request)
}
