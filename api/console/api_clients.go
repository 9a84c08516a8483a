package console

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// apiClients holds the admin API clients, the same that the CLI uses (CONSOLE-1).
type apiClients struct {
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
	const base = "http://console" // never dialled
	client, noGzip := inProcess{operators}, connect.WithAcceptCompression("gzip", nil, nil)
	return apiClients{
		Access:     adminv1connect.NewAccessServiceClient(client, base, noGzip),
		Browse:     adminv1connect.NewBrowseServiceClient(client, base, noGzip),
		Care:       adminv1connect.NewCareServiceClient(client, base, noGzip),
		Collection: adminv1connect.NewCollectionServiceClient(client, base, noGzip),
		History:    adminv1connect.NewHistoryServiceClient(client, base, noGzip),
		Mirror:     adminv1connect.NewMirrorServiceClient(client, base, noGzip),
		Repository: adminv1connect.NewRepositoryServiceClient(client, base, noGzip),
		Retention:  adminv1connect.NewRetentionServiceClient(client, base, noGzip),
		Snapshot:   adminv1connect.NewSnapshotServiceClient(client, base, noGzip),
		Status:     adminv1connect.NewStatusServiceClient(client, base, noGzip),
		Usage:      adminv1connect.NewUsageServiceClient(client, base, noGzip),
		Verdict:    adminv1connect.NewVerdictServiceClient(client, base, noGzip),
		Webhook:    adminv1connect.NewWebhookServiceClient(client, base, noGzip),
	}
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
