package acme

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	protocol "golang.org/x/crypto/acme"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// attemptTimeout limits an attempt. If the order takes longer, the next attempt resumes it.
const attemptTimeout = 5 * time.Minute

// obtain advances an order from its current state and returns the certificate chain (RFC 8555, section 7.1.6).
//
//	pending ── authorize ──▶ ready ── finalize ──▶ processing ──▶ valid ── fetch
func (a *attempt) obtain(ctx context.Context, mayOrder bool) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	client, err := a.account(ctx)
	if err != nil {
		return nil, err
	}
	order, err := a.order(ctx, client, mayOrder)
	if err != nil {
		return nil, fmt.Errorf("order: %w", err)
	}
	// The authorizations of an invalid order hold the reason.
	if order.Status == protocol.StatusPending || order.Status == protocol.StatusInvalid {
		if err := a.authorize(ctx, client, order); err != nil {
			return nil, fmt.Errorf("validate the host names (their port 443 must reach the nodes by TCP passthrough): %w", err)
		}
	}
	chain, err := finalizeOrder(ctx, client, a.keys.GetPending())
	if err != nil {
		return nil, fmt.Errorf("finalize the order: %w", err)
	}
	return chain, nil
}

// account returns a client with a valid account. It replaces an account that the CA has closed (ACME-7).
func (a *attempt) account(ctx context.Context) (*protocol.Client, error) {
	client, err := a.cfg.client(a.keys.GetAccountKey())
	if err != nil {
		return nil, err
	}
	closed := a.cfg.register(ctx, client)
	if closed == nil {
		return client, nil
	} else if !errors.Is(closed, errAccountClosed) {
		return nil, fmt.Errorf("find or create the account: %w", closed)
	}
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	if client, err = a.cfg.client(key); err != nil {
		return nil, err
	}
	if err := a.cfg.register(ctx, client); err != nil {
		return nil, fmt.Errorf("replace the account (%s), which may need a new eab.keyid and eab.hmackey: %w", closed.Error(), err)
	}
	a.cfg.Log.Warn("replaced the ACME account", "reason", closed)
	a.keys.AccountKey, a.keys.Pending = key, nil // an order belongs to its account
	return client, a.save(ctx, "")
}

// order returns the pending order if it can still succeed or mayOrder is false (ACME-3). Otherwise it places a new order.
func (a *attempt) order(ctx context.Context, client *protocol.Client, mayOrder bool) (*protocol.Order, error) {
	if pending := a.keys.GetPending(); pending != nil {
		order, err := client.GetOrder(ctx, pending.GetUrl())
		failed := isPermanent(err) || (err == nil && order.Status == protocol.StatusInvalid)
		if !failed || !mayOrder {
			return order, err
		}
	}
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	order, err := client.AuthorizeOrder(ctx, protocol.DomainIDs(a.cfg.Hosts...))
	if err != nil {
		return nil, err
	}
	a.keys.Pending = &metav1.AcmeOrder{
		Directory: a.cfg.Directory,
		Hosts:     a.cfg.Hosts,
		Url:       order.URI,
		Key:       key,
		ClusterId: a.before.system.GetClusterId(),
	}
	return order, a.save(ctx, "")
}

func (a *attempt) authorize(ctx context.Context, client *protocol.Client, order *protocol.Order) error {
	challenges, err := a.publishChallenges(ctx, client, order)
	if err != nil {
		return err
	}
	for _, c := range challenges {
		// Accept may fail because the previous leader has just accepted the challenge. If the challenge is still pending,
		// nobody has, and the wait below would be pointless.
		if _, err := client.Accept(ctx, c); err != nil {
			if current, getErr := client.GetChallenge(ctx, c.URI); getErr != nil || current.Status == protocol.StatusPending {
				return err
			}
		}
	}
	for _, url := range order.AuthzURLs {
		if _, err := client.WaitAuthorization(ctx, url); err != nil {
			return err
		}
	}
	return nil
}

// publishChallenges commits the challenge tokens (ACME-1) and returns the challenges that the CA has not been asked to
// validate.
func (a *attempt) publishChallenges(
	ctx context.Context, client *protocol.Client, order *protocol.Order,
) (untried []*protocol.Challenge, _ error) {
	tokens := map[string]string{}
	for _, url := range order.AuthzURLs {
		z, err := client.GetAuthorization(ctx, url)
		if err != nil {
			return nil, err
		}
		if z.Status != protocol.StatusPending {
			continue
		}
		i := slices.IndexFunc(z.Challenges, func(c *protocol.Challenge) bool { return c.Type == "tls-alpn-01" })
		if i < 0 {
			return nil, fmt.Errorf("%s: %w", z.Identifier.Value, errNoChallenge)
		}
		c := z.Challenges[i]
		tokens[z.Identifier.Value] = c.Token
		if c.Status == protocol.StatusPending {
			untried = append(untried, c)
		}
	}
	a.keys.Pending.Tokens = tokens
	return untried, a.save(ctx, "")
}

var errNoChallenge = errors.New("the CA does not offer the tls-alpn-01 challenge")

// finalizeOrder finalizes an order if necessary and fetches its certificate chain.
func finalizeOrder(ctx context.Context, client *protocol.Client, pending *metav1.AcmeOrder) ([][]byte, error) {
	order, err := client.WaitOrder(ctx, pending.GetUrl())
	if err != nil {
		return nil, err
	}
	if order.Status == protocol.StatusValid {
		return client.FetchCert(ctx, order.CertURL, true)
	}
	key, err := parseKey(pending.GetKey())
	if err != nil {
		return nil, err
	}
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: pending.GetHosts()}, key)
	if err != nil {
		return nil, err
	}
	chain, _, err := client.CreateCertFromOrder(ctx, order, request, true)
	return chain, err
}
