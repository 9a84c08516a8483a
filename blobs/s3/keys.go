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
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
)

// Keys are the credentials of a Config, replaceable while requests are signed with them. A request that is under way keeps
// those that it began with; the next, also of the same upload, has the new ones. Safe for concurrent use.
type Keys struct {
	now atomic.Pointer[aws.CredentialsProvider]
	by  atomic.Pointer[signer]
}

// signer signs with one secret. The SDK's keeps what it derived from a secret by the id of the access key alone: one that was
// replaced under the same id would be used on until midnight.
type signer struct {
	*v4.Signer
	secret string
}

var (
	_ aws.CredentialsProvider = (*Keys)(nil)
	_ s3.HTTPSignerV4         = (*Keys)(nil)
	_ s3.HTTPPresignerV4      = (*Keys)(nil)
)

// NewKeys reads the credentials that c names, or those of the SDK's own chain; it asks no S3 server.
func NewKeys(ctx context.Context, c Config) (*Keys, error) {
	k := &Keys{}
	return k, k.Renew(ctx, c)
}

// Renew reads the credentials anew, as c names them now. An error leaves the old ones in use. Whether the server takes
// them is for the caller to try: Check of a store that is opened with c.
func (k *Keys) Renew(ctx context.Context, c Config) error {
	shared, err := loadShared(ctx, c.withDefaults())
	if err != nil {
		return err
	}
	k.now.Store(&shared.Credentials)
	return nil
}

// signer answers that of the credentials: of a request that began before a renewal, the old ones.
func (k *Keys) signer(c aws.Credentials) *signer {
	if s := k.by.Load(); s != nil && s.secret == c.SecretAccessKey {
		return s
	}
	s := &signer{secret: c.SecretAccessKey, Signer: v4.NewSigner(func(o *v4.SignerOptions) {
		o.DisableURIPathEscaping = true // as S3 wants it
	})}
	k.by.Store(s)
	return s
}

// SignHTTP is s3.HTTPSignerV4's.
func (k *Keys) SignHTTP(ctx context.Context, c aws.Credentials, r *http.Request, payload, service, region string, at time.Time, options ...func(*v4.SignerOptions)) error {
	return k.signer(c).SignHTTP(ctx, c, r, payload, service, region, at, options...)
}

// PresignHTTP is s3.HTTPPresignerV4's.
func (k *Keys) PresignHTTP(ctx context.Context, c aws.Credentials, r *http.Request, payload, service, region string, at time.Time,
	options ...func(*v4.SignerOptions)) (url string, signed http.Header, err error) {
	return k.signer(c).PresignHTTP(ctx, c, r, payload, service, region, at, options...)
}

// Retrieve is aws.CredentialsProvider's.
func (k *Keys) Retrieve(ctx context.Context) (aws.Credentials, error) {
	c, err := (*k.now.Load()).Retrieve(ctx)
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w: %w", errNoKeys, err)
	}
	return c, err
}

// errNoKeys says that there is nothing to sign a request with.
var errNoKeys = errors.New("no credentials are available")

// loadShared reads what the SDK shares between its clients: region and credentials.
func loadShared(ctx context.Context, c Config) (aws.Config, error) {
	options := []func(*config.LoadOptions) error{
		config.WithRegion(c.Region),
		config.WithLogger(logging.StandardLogger{Logger: log.Default()}), // the SDK's own would wait for whoever reads standard error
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
	shared.Credentials = discreetChain{shared.Credentials}
	return shared, nil
}
