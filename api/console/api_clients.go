package console

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// apiClients holds the admin API clients, the same that the CLI uses (CONSOLE-1).
type apiClients struct {
	transport inProcess

	Audit      adminv1connect.AuditServiceClient
	Proxy      adminv1connect.ProxyServiceClient
	Remote     adminv1connect.RemoteServiceClient
	MinAge     adminv1connect.MinAgeServiceClient
	Quota      adminv1connect.QuotaServiceClient
	Storage    adminv1connect.StorageServiceClient
	Access     adminv1connect.AccessServiceClient
	Browse     adminv1connect.BrowseServiceClient
	Care       adminv1connect.CareServiceClient
	Collection adminv1connect.CollectionServiceClient
	History    adminv1connect.HistoryServiceClient
	Mirror     adminv1connect.MirrorServiceClient
	Repository adminv1connect.RepositoryServiceClient
	Retention  adminv1connect.RetentionServiceClient
	Snapshot   adminv1connect.SnapshotServiceClient
	Status     adminv1connect.StatusServiceClient
	Usage      adminv1connect.UsageServiceClient
	Verdict    adminv1connect.VerdictServiceClient
	Webhook    adminv1connect.WebhookServiceClient
}

func newAPIClients(operators http.Handler) apiClients {
	t := inProcess{operators}
	return apiClients{
		transport:  t,
		Audit:      newClient(t, adminv1connect.NewAuditServiceClient),
		Proxy:      newClient(t, adminv1connect.NewProxyServiceClient),
		Remote:     newClient(t, adminv1connect.NewRemoteServiceClient),
		MinAge:     newClient(t, adminv1connect.NewMinAgeServiceClient),
		Quota:      newClient(t, adminv1connect.NewQuotaServiceClient),
		Storage:    newClient(t, adminv1connect.NewStorageServiceClient),
		Access:     newClient(t, adminv1connect.NewAccessServiceClient),
		Browse:     newClient(t, adminv1connect.NewBrowseServiceClient),
		Care:       newClient(t, adminv1connect.NewCareServiceClient),
		Collection: newClient(t, adminv1connect.NewCollectionServiceClient),
		History:    newClient(t, adminv1connect.NewHistoryServiceClient),
		Mirror:     newClient(t, adminv1connect.NewMirrorServiceClient),
		Repository: newClient(t, adminv1connect.NewRepositoryServiceClient),
		Retention:  newClient(t, adminv1connect.NewRetentionServiceClient),
		Snapshot:   newClient(t, adminv1connect.NewSnapshotServiceClient),
		Status:     newClient(t, adminv1connect.NewStatusServiceClient),
		Usage:      newClient(t, adminv1connect.NewUsageServiceClient),
		Verdict:    newClient(t, adminv1connect.NewVerdictServiceClient),
		Webhook:    newClient(t, adminv1connect.NewWebhookServiceClient),
	}
}

// newClient returns a client for one service, given the service's constructor.
func newClient[Client any](t inProcess, construct func(connect.HTTPClient, string, ...connect.ClientOption) Client) Client {
	const base = "http://console" // never dialled
	return construct(t, base, connect.WithAcceptCompression("gzip", nil, nil))
}

// invoke makes a unary API call as the visitor.
func invoke[Req, Res any](v *visit, call func(context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	return call(v.ctx(), req)
}

// invokeStream makes a streaming API call as the visitor. It passes each message to take, and stops if take returns
// false.
func invokeStream[Req, Res any](v *visit, call func(context.Context, *Req) (*connect.ServerStreamForClient[Res], error), req *Req, take func(*Res) bool) error {
	ctx, cancel := context.WithCancel(v.ctx())
	defer cancel()
	stream, err := call(ctx, req)
	if err != nil {
		return err
	}
	for stream.Receive() && take(stream.Msg()) {
	}
	err = stream.Err()
	cancel()
	_ = stream.Close() // waits for the handler; the error only repeats the cancellation
	return err
}
