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

// attemptTime bounds an attempt. The next goes on with an order that takes longer.
const attemptTime = 5 * time.Minute

// obtain takes an order from whichever state it has to its chain (RFC 8555, 7.1.6).
//
//	pending ── prove ──▶ ready ── finalize ──▶ processing ──▶ valid ── fetch
func (a *attempt) obtain(ctx context.Context, mayOrder bool) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()
	client, err := a.cfg.client(a.keys.GetAccountKey())
	if err != nil {
		return nil, err
	}
	if err := a.cfg.register(ctx, client); err != nil {
		return nil, fmt.Errorf("find or create the account: %w", err)
	}
	order, err := a.order(ctx, client, mayOrder)
	if err != nil {
		return nil, fmt.Errorf("order: %w", err)
	}
	if order.Status == protocol.StatusPending || order.Status == protocol.StatusInvalid { // its authorizations say why
		if err := a.prove(ctx, client, order); err != nil {
			return nil, fmt.Errorf("validate the host names (their port 443 must reach the nodes by TCP passthrough): %w", err)
		}
	}
	chain, err := collect(ctx, client, a.keys.GetPending())
	if err != nil {
		return nil, fmt.Errorf("finalize the order: %w", err)
	}
	return chain, nil
}

// order answers the pending one while that may still succeed, or else a new one (ACME-3).
func (a *attempt) order(ctx context.Context, client *protocol.Client, mayOrder bool) (*protocol.Order, error) {
	if pending := a.keys.GetPending(); pending != nil {
		order, err := client.GetOrder(ctx, pending.GetUrl())
		if lost := final(err) || err == nil && order.Status == protocol.StatusInvalid; !lost || !mayOrder {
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
	a.keys.Pending = &metav1.AcmeOrder{Directory: a.cfg.Directory, Hosts: a.cfg.Hosts, Url: order.URI, Key: key, ClusterId: a.before.system.GetClusterId()}
	return order, a.save(ctx, "")
}

func (a *attempt) prove(ctx context.Context, client *protocol.Client, order *protocol.Order) error {
	challenges, err := a.publish(ctx, client, order)
	if err != nil {
		return err
	}
	for _, c := range challenges {
		// The last leader may have accepted it a moment ago. If nobody has, the wait below would be in vain.
		if _, err := client.Accept(ctx, c); err != nil {
			if now, unknown := client.GetChallenge(ctx, c.URI); unknown != nil || now.Status == protocol.StatusPending {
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

// publish puts the challenges into the ledger (ACME-1), and answers those that the authority has not been asked to try.
func (a *attempt) publish(ctx context.Context, client *protocol.Client, order *protocol.Order) (untried []*protocol.Challenge, _ error) {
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
		if tokens[z.Identifier.Value] = c.Token; c.Status == protocol.StatusPending {
			untried = append(untried, c)
		}
	}
	a.keys.Pending.Tokens = tokens
	return untried, a.save(ctx, "")
}

var errNoChallenge = errors.New("the CA does not offer the tls-alpn-01 challenge")

// collect finalizes an order unless that was done, and fetches its chain.
func collect(ctx context.Context, client *protocol.Client, pending *metav1.AcmeOrder) ([][]byte, error) {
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
