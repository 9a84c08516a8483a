package s3

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

// Keys holds S3 credentials that can be replaced while the store is in use. A request in progress keeps the credentials
// that it started with; the next request, even of the same upload, uses the new ones. Keys is safe for concurrent use.
type Keys struct {
	provider     atomic.Pointer[aws.CredentialsProvider]
	cachedSigner atomic.Pointer[signer]
}

// signer signs with one secret key. The SDK's signer caches derived keys by access key ID only, so it would keep using a
// replaced secret until midnight.
type signer struct {
	*v4.Signer
	secret string
}

var (
	_ aws.CredentialsProvider = (*Keys)(nil)
	_ s3.HTTPSignerV4         = (*Keys)(nil)
	_ s3.HTTPPresignerV4      = (*Keys)(nil)
)

// NewKeys loads the credentials in c, or those of the SDK's credential chain. It does not contact the S3 server.
func NewKeys(ctx context.Context, c Config) (*Keys, error) {
	k := &Keys{}
	return k, k.Renew(ctx, c)
}

// Renew reloads the credentials from c. If it fails, the old credentials stay in use. It does not check that the server
// accepts them; to do so, open a store with c and call Check.
func (k *Keys) Renew(ctx context.Context, c Config) error {
	shared, err := loadAWSConfig(ctx, c.withDefaults())
	if err != nil {
		return err
	}
	k.provider.Store(&shared.Credentials)
	return nil
}

// signerFor returns a signer for c. A request that began before Renew still passes the old credentials.
func (k *Keys) signerFor(c aws.Credentials) *signer {
	if s := k.cachedSigner.Load(); s != nil && s.secret == c.SecretAccessKey {
		return s
	}
	s := &signer{secret: c.SecretAccessKey, Signer: v4.NewSigner(func(o *v4.SignerOptions) {
		o.DisableURIPathEscaping = true // required by S3
	})}
	k.cachedSigner.Store(s)
	return s
}

// SignHTTP implements s3.HTTPSignerV4.
func (k *Keys) SignHTTP(
	ctx context.Context, c aws.Credentials, r *http.Request, payload, service, region string,
	at time.Time, options ...func(*v4.SignerOptions),
) error {
	return k.signerFor(c).SignHTTP(ctx, c, r, payload, service, region, at, options...)
}

// PresignHTTP implements s3.HTTPPresignerV4.
func (k *Keys) PresignHTTP(ctx context.Context, c aws.Credentials, r *http.Request, payload, service, region string, at time.Time,
	options ...func(*v4.SignerOptions)) (url string, signed http.Header, err error) {
	return k.signerFor(c).PresignHTTP(ctx, c, r, payload, service, region, at, options...)
}

// Retrieve implements aws.CredentialsProvider.
func (k *Keys) Retrieve(ctx context.Context) (aws.Credentials, error) {
	c, err := (*k.provider.Load()).Retrieve(ctx)
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w: %w", errNoCredentials, err)
	}
	return c, err
}

// errNoCredentials means that no credentials are available to sign a request.
var errNoCredentials = errors.New("no credentials are available")

// loadAWSConfig loads the SDK's shared configuration: the region and credentials.
func loadAWSConfig(ctx context.Context, c Config) (aws.Config, error) {
	// The SDK renews credentials without the caller's deadline, and all calls wait for that one request.
	client := awshttp.NewBuildableClient().WithTransportOptions(outbound.Configure).WithTimeout(outbound.ResponseTimeout)
	options := []func(*config.LoadOptions) error{
		config.WithHTTPClient(client),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = client }), // ignores WithHTTPClient
		config.WithRegion(c.Region),
		config.WithLogger(logging.StandardLogger{Logger: log.Default()}), // the SDK's own logger would block on a stalled standard error
	}
	if c.AccessKey != "" {
		options = append(options, config.WithCredentialsProvider(
			credentials.NewStaticCredentialsProvider(c.AccessKey, c.SecretKey, c.SessionToken)))
	}
	shared, err := config.LoadDefaultConfig(ctx, options...)
	if err == nil && shared.Credentials == nil {
		err = errors.New("the AWS SDK credential chain found none")
	}
	if err != nil {
		return shared, fmt.Errorf("read credentials: %w", err)
	}
	shared.Credentials = redactingProvider{shared.Credentials}
	return shared, nil
}
