package admin

import (
	"context"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Protection verifies that the registry can be recovered.
type Protection interface {
	// VerifyProtection runs a verification on the leader. It sends empty messages while it waits, and then the result.
	VerifyProtection(ctx context.Context, send func(*adminv1.VerifyProtectionResponse) error) error
}

// protectionService implements ProtectionService.
type protectionService struct{ protection Protection }

func (s protectionService) VerifyProtection(ctx context.Context, _ *adminv1.VerifyProtectionRequest,
	stream *connect.ServerStream[adminv1.VerifyProtectionResponse],
) error {
	if s.protection == nil {
		return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_BACKUP, "this node does not verify backups")
	}
	return s.protection.VerifyProtection(ctx, stream.Send)
}
