package acme

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"time"

	protocol "golang.org/x/crypto/acme"
)

const (
	// callTime and maxAnswer bound one request to the authority.
	callTime  = 30 * time.Second
	maxAnswer = 128 << 10
	// longestRetry bounds the wait that an authority may ask for: the longest limits of Let's Encrypt count a week.
	longestRetry = 7 * 24 * time.Hour
)

func (c Config) client(accountKey []byte) (*protocol.Client, error) {
	if c.Directory == "" {
		return nil, errors.New("no ACME directory URL is set") // the library would choose one
	}
	key, err := parseKey(accountKey)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, MaxResponseHeaderBytes: maxAnswer,
		TLSClientConfig: &tls.Config{RootCAs: c.Roots(), MinVersion: tls.VersionTLS12},
	}
	return &protocol.Client{
		Key: key, DirectoryURL: c.Directory, UserAgent: "pontoon", RetryBackoff: again,
		HTTPClient: &http.Client{Transport: bounded{transport}, Timeout: callTime},
	}, nil
}

// again repeats only a request whose nonce was refused: all other waits are the ledger's (ACME-2).
func again(tried int, _ *http.Request, answer *http.Response) time.Duration {
	if answer.StatusCode == http.StatusBadRequest && tried < 10 {
		return 50 * time.Millisecond
	}
	return 0
}

type bounded struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (b bounded) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := b.next.RoundTrip(r)
	if err == nil {
		answer.Body = http.MaxBytesReader(nil, answer.Body, maxAnswer)
	}
	return answer, err
}

// register looks for the account first: an external binding may be good for one use.
func (c Config) register(ctx context.Context, client *protocol.Client) error {
	account, err := client.GetReg(ctx, "")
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

// final says whether an error ends its order, unlike a timeout or a rate limit.
func final(err error) bool {
	if e, ok := errors.AsType[*protocol.Error](err); ok {
		return e.StatusCode < http.StatusInternalServerError && e.StatusCode != http.StatusTooManyRequests
	}
	return errors.As(err, new(*protocol.AuthorizationError)) || errors.As(err, new(*protocol.OrderError)) || errors.Is(err, errNoChallenge)
}

// retryAfter is the wait that a rate limit asks for, or zero.
func retryAfter(err error) (wait time.Duration) {
	if e, ok := errors.AsType[*protocol.Error](err); ok {
		wait, _ = protocol.RateLimit(e)
	}
	return min(wait, longestRetry)
}
