package acme

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"time"

	protocol "golang.org/x/crypto/acme"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

const (
	// requestTimeout and maxResponseBytes limit one request to the CA.
	requestTimeout   = 30 * time.Second
	maxResponseBytes = 128 << 10
	userAgent        = "pontoon"
	// maxRetryAfter caps the delay that a CA may request. The longest rate limits of Let's Encrypt span a week.
	maxRetryAfter = 7 * 24 * time.Hour
)

func (c Config) client(accountKey []byte) (*protocol.Client, error) {
	if c.Directory == "" {
		return nil, errors.New("no ACME directory URL is set") // the library would use its default CA
	}
	key, err := parseKey(accountKey)
	if err != nil {
		return nil, err
	}
	return &protocol.Client{
		Key:          key,
		DirectoryURL: c.Directory,
		UserAgent:    userAgent,
		RetryBackoff: retryBadNonce,
		HTTPClient:   c.httpClient(),
	}, nil
}

func (c Config) httpClient() *http.Client {
	transport := outbound.Transport(nil)
	transport.Proxy, transport.DisableKeepAlives = http.ProxyFromEnvironment, true
	transport.MaxResponseHeaderBytes = maxResponseBytes
	transport.TLSClientConfig = &tls.Config{RootCAs: c.Roots(), MinVersion: tls.VersionTLS12}
	return &http.Client{Transport: limitedTransport{transport}, Timeout: requestTimeout}
}

// retryBadNonce retries only responses with status 400, which is the status of a rejected nonce. All other retries wait
// for the next attempt, whose time is stored in the row (ACME-2).
func retryBadNonce(attempts int, _ *http.Request, resp *http.Response) time.Duration {
	if resp.StatusCode == http.StatusBadRequest && attempts < 10 {
		return 50 * time.Millisecond
	}
	return 0
}

type limitedTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t limitedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(r)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	}
	return resp, err
}

// errAccountClosed means that the account was deactivated or revoked. Its key cannot be registered again.
var errAccountClosed = errors.New("the CA no longer accepts the account")

// register finds or creates the account. It looks the account up first, because an external account binding may be valid
// only once.
func (c Config) register(ctx context.Context, client *protocol.Client) error {
	account, err := client.GetReg(ctx, "")
	// RFC 8555, section 7.3.6
	if e, ok := errors.AsType[*protocol.Error](err); ok && e.ProblemType == "urn:ietf:params:acme:error:unauthorized" {
		return fmt.Errorf("%w: %w", errAccountClosed, err)
	}
	if err == nil && (account.Status == protocol.StatusDeactivated || account.Status == protocol.StatusRevoked) {
		return fmt.Errorf("%w: it is %s", errAccountClosed, account.Status)
	}
	if err == nil {
		client.KID = protocol.KeyID(account.URI)
	}
	if !errors.Is(err, protocol.ErrNoAccount) {
		return err
	}
	account = &protocol.Account{}
	if c.Email != "" {
		account.Contact = []string{"mailto:" + c.Email}
	}
	if c.KeyID != "" {
		key, err := c.HMACKey()
		if err != nil {
			return fmt.Errorf("eab.hmackey: %w", err)
		}
		account.ExternalAccountBinding = &protocol.ExternalAccountBinding{KID: c.KeyID, Key: key}
	}
	_, err = client.Register(ctx, account, protocol.AcceptTOS)
	return err
}

// isPermanent reports whether an error invalidates the order. Timeouts and rate limits do not.
func isPermanent(err error) bool {
	if e, ok := errors.AsType[*protocol.Error](err); ok {
		return e.StatusCode < http.StatusInternalServerError && e.StatusCode != http.StatusTooManyRequests
	}
	return errors.As(err, new(*protocol.AuthorizationError)) || errors.As(err, new(*protocol.OrderError)) || errors.Is(err, errNoChallenge)
}

// retryAfter returns the delay that a rate limit error requests, or zero.
func retryAfter(err error) (wait time.Duration) {
	if e, ok := errors.AsType[*protocol.Error](err); ok {
		wait, _ = protocol.RateLimit(e)
	}
	return min(wait, maxRetryAfter)
}
