package azure

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/cloud"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"

	"github.com/pontoon-registry/pontoon/blobs"
)

// environmentPrincipal is the service principal in the SDK's environment variables. Only default_credentials selects it.
const environmentPrincipal = "the service principal in the environment"

// identityAdvice says what to check if a kind of identity gets no token.
var identityAdvice = map[string]string{
	clientSecret: "check credentials.tenantid, credentials.clientid and credentials.secret; " +
		"if the secret has expired, update it and send SIGHUP",
	workloadIdentity: "check the application's federated credential, " +
		"and AZURE_TENANT_ID, AZURE_CLIENT_ID and AZURE_FEDERATED_TOKEN_FILE, " +
		"which the pod label azure.workload.identity/use sets",
	managedIdentity:      "assign a managed identity to this machine; for a user-assigned one, set credentials.clientid",
	environmentPrincipal: "check AZURE_TENANT_ID, AZURE_CLIENT_ID, and AZURE_CLIENT_SECRET or AZURE_CLIENT_CERTIFICATE_PATH",
}

// identityKind returns the kind of identity for a credential type. It follows the order of the SDK's default chain, but decides
// by the environment alone, so a failure of the intended identity never leads to another one (AZURE-5).
func identityKind(credentialType string) string {
	switch {
	case credentialType != fromEnvironment:
		return credentialType
	case os.Getenv("AZURE_CLIENT_SECRET") != "" || os.Getenv("AZURE_CLIENT_CERTIFICATE_PATH") != "":
		return environmentPrincipal
	case os.Getenv("AZURE_FEDERATED_TOKEN_FILE") != "":
		return workloadIdentity
	}
	return managedIdentity
}

// cloudOf returns the login service that belongs to a realm. The zero value makes the SDK use AZURE_AUTHORITY_HOST or the
// public cloud.
func cloudOf(realm string) cloud.Configuration {
	if os.Getenv("AZURE_AUTHORITY_HOST") != "" {
		return cloud.Configuration{}
	}
	return map[string]cloud.Configuration{"core.chinacloudapi.cn": cloud.AzureChina, "core.usgovcloudapi.net": cloud.AzureGovernment}[realm]
}

// identity gets tokens from Microsoft Entra ID, and replaces the SDK's errors, which quote whole responses.
type identity struct {
	kind    string
	source  azcore.TokenCredential
	secret  string
	timeout time.Duration
}

func newIdentity(c Config, t transports) (*identity, error) {
	// The timeout is shorter than that of a call, whose error would otherwise blame the Blob service.
	id := &identity{kind: identityKind(c.Credentials.Type), timeout: c.CallTimeout * 2 / 3}
	// Instance discovery would ask the public cloud about every other login service.
	options := azcore.ClientOptions{Transport: t.login, Cloud: cloudOf(c.Realm), Retry: policy.RetryOptions{MaxRetries: -1}}
	tenant := cmp.Or(c.Credentials.TenantID, os.Getenv("AZURE_TENANT_ID"))
	app := cmp.Or(c.Credentials.ClientID, os.Getenv("AZURE_CLIENT_ID"))
	var err error
	switch id.kind {
	case clientSecret:
		id.secret = c.Credentials.Secret
		id.source, err = azidentity.NewClientSecretCredential(tenant, app, id.secret,
			&azidentity.ClientSecretCredentialOptions{ClientOptions: options, DisableInstanceDiscovery: true})
	case environmentPrincipal:
		id.secret = os.Getenv("AZURE_CLIENT_SECRET")
		id.source, err = azidentity.NewEnvironmentCredential(&azidentity.EnvironmentCredentialOptions{
			ClientOptions:            options,
			DisableInstanceDiscovery: true,
		})
	case workloadIdentity:
		if _, err = os.Stat(os.Getenv("AZURE_FEDERATED_TOKEN_FILE")); err != nil {
			err = fmt.Errorf("find the token file: %w", err)
			break
		}
		id.source, err = azidentity.NewWorkloadIdentityCredential(&azidentity.WorkloadIdentityCredentialOptions{
			ClientOptions: options, DisableInstanceDiscovery: true, TenantID: tenant, ClientID: app,
		})
	default:
		options.Transport = t.local
		managed := &azidentity.ManagedIdentityCredentialOptions{ClientOptions: options}
		if app != "" {
			managed.ID = azidentity.ClientID(app)
		}
		id.source, err = azidentity.NewManagedIdentityCredential(managed)
	}
	if err != nil {
		return nil, fmt.Errorf("use %s: %s: %s", id.kind, id.summary(err.Error()), identityAdvice[id.kind])
	}
	return id, nil
}

// tokenError means that an identity got no token.
type tokenError struct{ kind, reason string }

func (e *tokenError) Error() string { return fmt.Sprintf("get a token for %s: %s", e.kind, e.reason) }

// GetToken implements azcore.TokenCredential. The SDK caches tokens, and renews them before they expire.
func (id *identity) GetToken(ctx context.Context, options policy.TokenRequestOptions) (azcore.AccessToken, error) {
	ctx, cancel := context.WithTimeout(ctx, id.timeout)
	defer cancel()
	token, err := id.source.GetToken(ctx, options)
	if err == nil {
		return token, nil
	}
	var failed *azidentity.AuthenticationFailedError
	if !errors.As(err, &failed) || failed.RawResponse == nil {
		return token, fmt.Errorf("%w: %w", blobs.ErrUnavailable, &tokenError{id.kind, id.summary(err.Error())})
	}
	status := failed.RawResponse.StatusCode
	var body struct {
		Description string `json:"error_description"`
		Message     string `json:"message"` // App Service and Container Apps
	}
	payload, _ := runtime.Payload(failed.RawResponse)
	_ = json.Unmarshal(payload, &body) // the status alone is reported otherwise
	err = &tokenError{id.kind, fmt.Sprintf("status %d: %s", status, id.summary(cmp.Or(body.Description, body.Message, "no reason given")))}
	// A managed identity endpoint responds with 404 or 410 while it is being updated.
	if isTransient(status) || (id.kind == managedIdentity && (status == http.StatusNotFound || status == http.StatusGone)) {
		err = fmt.Errorf("%w: %w", blobs.ErrUnavailable, err)
	}
	return token, err
}

// summary returns the start of text as one quoted line, without the secret.
func (id *identity) summary(text string) string {
	if id.secret != "" {
		text = strings.ReplaceAll(text, id.secret, "[redacted]")
	}
	text, _, _ = strings.Cut(text, "To troubleshoot")
	return fmt.Sprintf("%.400q", strings.Join(strings.Fields(text), " "))
}
