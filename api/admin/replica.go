package admin

import "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"

// newReplicaService returns storage if it implements ReplicaService. The released interface Storage cannot get more methods.
func newReplicaService(storage Storage) adminv1connect.ReplicaServiceHandler {
	if service, ok := storage.(adminv1connect.ReplicaServiceHandler); ok {
		return service
	}
	return adminv1connect.UnimplementedReplicaServiceHandler{}
}
