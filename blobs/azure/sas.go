package azure

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/sas"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/service"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// maxSASLifetime leaves room for keyReuse within the 7 days that Azure allows for a user delegation key.
	maxSASLifetime = 6 * 24 * time.Hour
	// keyReuse is how long a user delegation key is reused. It also limits how long redirects fail after the account's keys are
	// revoked.
	keyReuse = 10 * time.Minute
	// keyRetryDelay is how long a rejected request for a key is not repeated.
	keyRetryDelay = time.Minute
	// clockSkew is the largest difference between the clocks of this node and of Azure that keys allow for.
	clockSkew = 15 * time.Minute
)

// Presign implements blobs.Store with a SAS that allows reading one blob. An identity needs a user delegation key for that. If
// Azure denies the key, Presign returns blobs.ErrUnsupported, so that the node serves the layer itself.
func (s *Store) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	if err := s.validateKey(key); err != nil {
		return "", fmt.Errorf("presign: %w", err)
	}
	if lifetime < time.Second || lifetime > maxSASLifetime {
		return "", fmt.Errorf("presign: lifetime %v: must be 1s to 6 days", lifetime)
	}
	query, err := s.sign(ctx, s.prefix+key, time.Now().Add(lifetime).UTC())
	if err != nil {
		return "", fmt.Errorf("presign %s: %w", key, err)
	}
	return s.config.ServiceURL + "/" + s.config.Container + "/" + escapePath(s.prefix+key) + "?" + query.Encode(), nil
}

func (s *Store) sign(ctx context.Context, name string, expiry time.Time) (sas.QueryParameters, error) {
	values := sas.BlobSignatureValues{ContainerName: s.config.Container, BlobName: name, Permissions: "r", ExpiryTime: expiry}
	if parseURL(s.config.ServiceURL).Scheme == "https" {
		values.Protocol = sas.ProtocolHTTPS
	}
	client := s.client.Load()
	if client.accountKey != nil {
		return values.SignWithSharedKey(client.accountKey)
	}
	key, err := client.delegation.keyUntil(ctx, s, expiry)
	if err != nil {
		return sas.QueryParameters{}, err
	}
	return values.SignWithUserDelegation(key)
}

// escapePath escapes a blob name for a path or a query, and keeps its slashes.
func escapePath(name string) string {
	return strings.NewReplacer("%2F", "/", "+", "%20").Replace(url.QueryEscape(name))
}

// delegation caches the user delegation key of an identity.
type delegation struct {
	service *service.Client
	// lock guards the fields below. It is a channel so that waiting for it honors a context.
	lock   chan struct{}
	key    *service.UserDelegationCredential
	expiry time.Time
	// denied is the last rejection, which is returned until retryAt.
	denied  error
	retryAt time.Time
}

func newDelegation(c Config, id azcore.TokenCredential, options service.ClientOptions) (*delegation, error) {
	// The SDK takes the account name for signatures from the client's host name, which fails for custom domains and addresses.
	// This client's host name has the right form, and its requests are sent to the real URL.
	options.PerCallPolicies = []policy.Policy{sendTo{parseURL(c.ServiceURL + "/")}}
	client, err := service.NewClient("https://"+c.AccountName+".invalid/", id, &options)
	return &delegation{service: client, lock: make(chan struct{}, 1)}, err
}

// sendTo replaces the URL of requests, except for the query.
type sendTo struct{ base *url.URL }

// Do implements policy.Policy.
func (p sendTo) Do(r *policy.Request) (*http.Response, error) {
	u := *p.base
	u.RawQuery = r.Raw().URL.RawQuery
	r.Raw().URL, r.Raw().Host = &u, u.Host
	return r.Next()
}

// keyUntil returns a key that is valid until expiry. It requests one through s if necessary.
func (d *delegation) keyUntil(ctx context.Context, s *Store, expiry time.Time) (*service.UserDelegationCredential, error) {
	ctx, cancel := s.withDeadline(ctx, 0)
	defer cancel()
	select {
	case d.lock <- struct{}{}:
		defer func() { <-d.lock }()
	case <-ctx.Done():
		return nil, translateError(ctx, errors.New("wait for a user delegation key"))
	}
	if d.expiry.After(expiry) {
		return d.key, nil
	}
	if time.Now().Before(d.retryAt) {
		return nil, d.denied
	}
	expiry = expiry.Add(keyReuse).Truncate(time.Second)
	period := service.KeyInfo{
		Start:  new(time.Now().Add(-clockSkew).UTC().Format(sas.TimeFormat)),
		Expiry: new(expiry.Format(sas.TimeFormat)),
	}
	err := s.call(ctx, 0, func(ctx context.Context) error {
		key, err := d.service.GetUserDelegationCredential(ctx, period, nil)
		if err == nil {
			d.key, d.expiry = key, expiry
		}
		return err
	})
	if Denied(err) {
		d.denied = fmt.Errorf("%w: the identity needs the role %s on the storage account: %w", blobs.ErrUnsupported, delegatorRole, err)
		d.retryAt = time.Now().Add(keyRetryDelay)
		return nil, d.denied
	}
	return d.key, err
}
