package s3

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithy "github.com/aws/smithy-go/middleware"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/blobs/pemfile"
)

// dialTimeout limits connection setup, because a host that is down does not respond at all.
const dialTimeout = 5 * time.Second

// rejectRedirect lets the SDK see redirects, which indicate that the bucket is in another region.
func rejectRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// newClient creates the SDK client for c, which must be valid and have its defaults applied. The caller must close the
// idle connections of the returned http.Client.
func newClient(ctx context.Context, c Config) (*s3.Client, *http.Client, error) {
	transport, err := newTransport(c)
	if err != nil {
		return nil, nil, err
	}
	httpClient := &http.Client{
		Transport:     closingTransport{objstore.Transport{Transport: transport}},
		CheckRedirect: rejectRedirect,
	}
	shared := aws.Config{Region: c.Region, Credentials: aws.AnonymousCredentials{}}
	if c.Authorize != nil {
		httpClient.Transport = c.Authorize(httpClient.Transport)
	} else if shared, err = loadAWSConfig(ctx, c); err != nil {
		return nil, nil, err
	}
	return s3.NewFromConfig(shared, func(o *s3.Options) {
		o.HTTPClient = redactingClient{httpClient}
		if c.Keys != nil {
			o.Credentials, o.HTTPSignerV4 = c.Keys, c.Keys
		}
		if endpoint := c.endpoint(); endpoint != "" {
			o.BaseEndpoint = aws.String(endpoint)
		}
		// Retries use exponential backoff with jitter and a budget shared by all calls, so a store that rejects
		// everything soon receives only one request per call. Calls that are unsafe to retry opt out with noRetries.
		o.Retryer = countingRetryer{Standard: retry.NewStandard(func(so *retry.StandardOptions) {
			so.MaxAttempts = c.MaxAttempts
			so.MaxBackoff = 3 * time.Second
			so.Retryables = append(so.Retryables, retry.RetryableErrorCode{Codes: map[string]struct{}{"IncompleteBody": {}}})
			checks := []retry.IsErrorRetryable{
				retry.IsErrorRetryableFunc(skipPermanentErrors),
				retry.IsErrorRetryableFunc(retryForbiddenHead),
			}
			so.Retryables = append(checks, so.Retryables...)
		}), onRetry: c.Repeated}
		o.DisableLogOutputChecksumValidationSkipped = true
		if c.Checksums == "required" {
			o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
			o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
		}
		o.APIOptions = append(o.APIOptions, func(stack *smithy.Stack) error {
			return middleware.AddUserAgentKey(c.UserAgent)(stack)
		})
	}), httpClient, nil
}

// countingRetryer calls onRetry before every retry.
type countingRetryer struct {
	*retry.Standard
	onRetry func()
}

// RetryDelay is called once before each retry.
func (c countingRetryer) RetryDelay(attempt int, err error) (time.Duration, error) {
	if c.onRetry != nil {
		c.onRetry()
	}
	if retryForbiddenHead(err) == aws.TrueTernary {
		return 0, nil // waiting does not fix clock skew, and a real denial should be reported promptly
	}
	return c.Standard.RetryDelay(attempt, err)
}

// skipPermanentErrors prevents retries after certificate errors and after errors from reading the request body. A missing
// piece stays missing, and send itself rereads a corrupt one.
func skipPermanentErrors(err error) aws.Ternary {
	var certErr *tls.CertificateVerificationError
	if errors.As(err, &certErr) || errors.Is(err, blobs.ErrCorrupt) || errors.Is(err, blobs.ErrNotFound) {
		return aws.FalseTernary
	}
	return aws.UnknownTernary
}

// retryForbiddenHead allows an immediate retry of a HEAD request that failed with 403. The response has no body to give
// the reason, which may be clock skew: the SDK learns the server's time from the response and uses it to sign the retry.
// For other methods the SDK sees RequestTimeTooSkewed and retries by itself.
func retryForbiddenHead(err error) aws.Ternary {
	var respErr *awshttp.ResponseError
	if !errors.As(err, &respErr) || respErr.HTTPStatusCode() != http.StatusForbidden {
		return aws.UnknownTernary
	}
	if r := respErr.HTTPResponse(); r == nil || r.Request == nil || r.Request.Method != http.MethodHead {
		return aws.UnknownTernary
	}
	return aws.TrueTernary
}

// noRetries disables the SDK's retries for a call, for example because a retry could conflict with the effect of the
// first try.
func noRetries(o *s3.Options) { o.Retryer = aws.NopRetryer{} }

func newTransport(c Config) (*http.Transport, error) {
	transport := outbound.Transport(outbound.Dialer(dialTimeout).DialContext)
	transport.ForceAttemptHTTP2 = true
	transport.ExpectContinueTimeout = time.Second // see awaitContinueOnRetry
	// MaxCalls limits calls. A stream read by a slow client holds a connection but no call slot, so a limit on
	// connections would let slow clients block everyone else.
	transport.MaxConnsPerHost = 0
	transport.MaxIdleConnsPerHost = min(c.MaxCalls, 128)
	transport.TLSClientConfig = &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: c.SkipVerify, // explicitly configured by the operator
	}
	if c.CAFile != "" {
		roots, err := readRoots(c.CAFile)
		if err != nil {
			return nil, err
		}
		transport.TLSClientConfig.RootCAs = roots
	}
	transport.Proxy = http.ProxyFromEnvironment
	if c.Proxy != "" {
		proxy, err := url.Parse(c.Proxy)
		if err != nil {
			return nil, fmt.Errorf("proxy: must be a URL") // omit err, which may contain a password
		}
		transport.Proxy = http.ProxyURL(proxy)
	}
	return transport, nil
}

// readRoots returns the system's root certificates plus those in file.
func readRoots(file string) (*x509.CertPool, error) {
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("cafile: %w", err)
	}
	roots := pemfile.SystemPool()
	if err := pemfile.AddTo(roots, pem); err != nil {
		return nil, fmt.Errorf("cafile %s: %w", file, err)
	}
	return roots, nil
}
