package server

import (
	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/cmd/internal/denials"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// openDenials creates the log of recent denials and serves it to the other nodes. dial is nil without a cluster listener.
func (r *registry) openDenials(dial func(node string) (grpc.ClientConnInterface, error)) {
	r.denials = denials.New(denials.Config{NodeID: r.node.ID(), Ledger: r.ledger, Dial: dial})
	if host := r.node.Transport(); host != nil {
		auditv1.RegisterRecentDenialServiceServer(host.Registrar(), r.denials)
	}
}
