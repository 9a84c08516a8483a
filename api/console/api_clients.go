package console

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// apiClients holds the admin API clients, the same that the CLI uses (CONSOLE-1).
type apiClients struct {
	Access        adminv1connect.AccessServiceClient
	Agent         adminv1connect.AgentServiceClient
	Anomaly       adminv1connect.AnomalyServiceClient
	Audit         adminv1connect.AuditServiceClient
	Browse        adminv1connect.BrowseServiceClient
	Care          adminv1connect.CareServiceClient
	Collection    adminv1connect.CollectionServiceClient
	Denial        adminv1connect.DenialServiceClient
	Description   adminv1connect.DescriptionServiceClient
	History       adminv1connect.HistoryServiceClient
	MinAge        adminv1connect.MinAgeServiceClient
	Mirror        adminv1connect.MirrorServiceClient
	MirrorUpdate  adminv1connect.MirrorUpdateServiceClient
	ObjectSource  adminv1connect.ObjectSourceServiceClient
	Offboarding   adminv1connect.OffboardingServiceClient
	Overview      adminv1connect.SecurityOverviewServiceClient
	Package       adminv1connect.PackageServiceClient
	Project       adminv1connect.ProjectServiceClient
	ProjectAccess adminv1connect.ProjectAccessServiceClient
	ProjectPolicy adminv1connect.ProjectPolicyServiceClient
	Proxy         adminv1connect.ProxyServiceClient
	Quota         adminv1connect.QuotaServiceClient
	Remote        adminv1connect.RemoteServiceClient
	Rename        adminv1connect.RenameServiceClient
	Repository    adminv1connect.RepositoryServiceClient
	Retention     adminv1connect.RetentionServiceClient
	Sbom          adminv1connect.SbomServiceClient
	Security      adminv1connect.SecurityServiceClient
	Snapshot      adminv1connect.SnapshotServiceClient
	Status        adminv1connect.StatusServiceClient
	Storage       adminv1connect.StorageServiceClient
	TagBatch      adminv1connect.TagBatchServiceClient
	Usage         adminv1connect.UsageServiceClient
	User          adminv1connect.UserServiceClient
	Credential    adminv1connect.CredentialServiceClient
	Verdict       adminv1connect.VerdictServiceClient
	Webhook       adminv1connect.WebhookServiceClient
	WebhookUpdate adminv1connect.WebhookUpdateServiceClient
}

func newAPIClients(operators http.Handler) apiClients {
	t := inProcess{operators}
	return apiClients{
		Access:        newClient(t, adminv1connect.NewAccessServiceClient),
		Agent:         newClient(t, adminv1connect.NewAgentServiceClient),
		Anomaly:       newClient(t, adminv1connect.NewAnomalyServiceClient),
		Audit:         newClient(t, adminv1connect.NewAuditServiceClient),
		Browse:        newClient(t, adminv1connect.NewBrowseServiceClient),
		Care:          newClient(t, adminv1connect.NewCareServiceClient),
		Collection:    newClient(t, adminv1connect.NewCollectionServiceClient),
		Denial:        newClient(t, adminv1connect.NewDenialServiceClient),
		Description:   newClient(t, adminv1connect.NewDescriptionServiceClient),
		History:       newClient(t, adminv1connect.NewHistoryServiceClient),
		MinAge:        newClient(t, adminv1connect.NewMinAgeServiceClient),
		Mirror:        newClient(t, adminv1connect.NewMirrorServiceClient),
		MirrorUpdate:  newClient(t, adminv1connect.NewMirrorUpdateServiceClient),
		ObjectSource:  newClient(t, adminv1connect.NewObjectSourceServiceClient),
		Offboarding:   newClient(t, adminv1connect.NewOffboardingServiceClient),
		Overview:      newClient(t, adminv1connect.NewSecurityOverviewServiceClient),
		Package:       newClient(t, adminv1connect.NewPackageServiceClient),
		Project:       newClient(t, adminv1connect.NewProjectServiceClient),
		ProjectAccess: newClient(t, adminv1connect.NewProjectAccessServiceClient),
		ProjectPolicy: newClient(t, adminv1connect.NewProjectPolicyServiceClient),
		Proxy:         newClient(t, adminv1connect.NewProxyServiceClient),
		Quota:         newClient(t, adminv1connect.NewQuotaServiceClient),
		Remote:        newClient(t, adminv1connect.NewRemoteServiceClient),
		Rename:        newClient(t, adminv1connect.NewRenameServiceClient),
		Repository:    newClient(t, adminv1connect.NewRepositoryServiceClient),
		Retention:     newClient(t, adminv1connect.NewRetentionServiceClient),
		Sbom:          newClient(t, adminv1connect.NewSbomServiceClient),
		Security:      newClient(t, adminv1connect.NewSecurityServiceClient),
		Snapshot:      newClient(t, adminv1connect.NewSnapshotServiceClient),
		Status:        newClient(t, adminv1connect.NewStatusServiceClient),
		Storage:       newClient(t, adminv1connect.NewStorageServiceClient),
		TagBatch:      newClient(t, adminv1connect.NewTagBatchServiceClient),
		Usage:         newClient(t, adminv1connect.NewUsageServiceClient),
		User:          newClient(t, adminv1connect.NewUserServiceClient),
		Credential:    newClient(t, adminv1connect.NewCredentialServiceClient),
		Verdict:       newClient(t, adminv1connect.NewVerdictServiceClient),
		Webhook:       newClient(t, adminv1connect.NewWebhookServiceClient),
		WebhookUpdate: newClient(t, adminv1connect.NewWebhookUpdateServiceClient),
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
func invokeStream[Req, Res any](
	v *visit, call func(context.Context, *Req) (*connect.ServerStreamForClient[Res], error), req *Req, take func(*Res) bool,
) error {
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
