package azure

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/service"

	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/blobs/pemfile"
)

// dial opens all connections. It has a timeout because a host that is down does not respond at all. Tests restrict it to
// loopback addresses.
var dial = outbound.Dialer(5 * time.Second).DialContext

// transports holds the HTTP clients of a Store.
type transports struct {
	storage *http.Client
	// login reaches Microsoft Entra ID, and always verifies its certificate. local reaches the host's managed identity
	// endpoint, and never uses a proxy.
	login, local *http.Client
}

func newTransports(c Config) (transports, error) {
	login := outbound.Transport(dial)
	login.Proxy, login.DisableCompression = http.ProxyFromEnvironment, true
	login.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	login.MaxIdleConnsPerHost = min(c.MaxCalls, 128)
	if c.Proxy != "" {
		login.Proxy = http.ProxyURL(parseURL(c.Proxy))
	}
	if c.CAFile != "" {
		pem, err := os.ReadFile(c.CAFile)
		if err == nil {
			login.TLSClientConfig.RootCAs = pemfile.SystemPool()
			err = pemfile.AddTo(login.TLSClientConfig.RootCAs, pem)
		}
		if err != nil {
			return transports{}, fmt.Errorf("cafile %s: %w", c.CAFile, err)
		}
	}
	storage, local := login.Clone(), login.Clone()
	storage.TLSClientConfig.InsecureSkipVerify = c.SkipVerify // explicitly configured by the operator
	local.Proxy = nil
	return transports{storage: withoutRedirects(storage), login: withoutRedirects(login), local: withoutRedirects(local)}, nil
}

// withoutRedirects returns a client that sends credentials to the configured address only.
func withoutRedirects(t *http.Transport) *http.Client {
	return &http.Client{
		Transport:     objstore.Transport{Transport: t},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

func (t transports) closeIdleConnections() {
	for _, c := range []*http.Client{t.storage, t.login, t.local} {
		c.CloseIdleConnections()
	}
}

// client holds the SDK's clients for one set of credentials.
type client struct {
	service   *service.Client
	container *container.Client
	// Either accountKey or delegation signs redirects.
	accountKey *service.SharedKeyCredential
	delegation *delegation
}

// newClient creates the clients for c, which must be valid and have its defaults applied.
func newClient(c Config, t transports) (*client, error) {
	options := service.ClientOptions{ClientOptions: policy.ClientOptions{
		Transport: t.storage, Telemetry: policy.TelemetryOptions{ApplicationID: "pontoon"},
		Retry:           policy.RetryOptions{MaxRetries: -1}, // see Store.call
		PerCallPolicies: []policy.Policy{startFromPolicy{}},
	}}
	var cl client
	var err error
	if c.Credentials.Type == sharedKey {
		err = cl.useAccountKey(c, options)
	} else {
		err = cl.useIdentity(c, t, options)
	}
	if err != nil {
		return nil, err
	}
	cl.container = cl.service.NewContainerClient(c.Container)
	return &cl, nil
}

func (cl *client) useAccountKey(c Config, options service.ClientOptions) (err error) {
	if cl.accountKey, err = service.NewSharedKeyCredential(c.AccountName, c.AccountKey); err != nil {
		return fmt.Errorf("accountkey: %w", err)
	}
	cl.service, err = service.NewClientWithSharedKeyCredential(c.ServiceURL+"/", cl.accountKey, &options)
	return err
}

func (cl *client) useIdentity(c Config, t transports, options service.ClientOptions) error {
	id, err := newIdentity(c, t)
	if err != nil {
		return err
	}
	if cl.service, err = service.NewClient(c.ServiceURL+"/", id, &options); err != nil {
		return err
	}
	cl.delegation, err = newDelegation(c, id, options)
	return err
}

// startFromPolicy adds the parameter startFrom to a listing. azblob v1.8.0 has an option for it, but does not send it.
type startFromPolicy struct{}

func withStartFrom(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, startFromPolicy{}, name)
}

// Do implements policy.Policy.
func (p startFromPolicy) Do(r *policy.Request) (*http.Response, error) {
	if name, ok := r.Raw().Context().Value(p).(string); ok {
		r.Raw().URL.RawQuery += "&startFrom=" + escapePath(name)
	}
	return r.Next()
}
