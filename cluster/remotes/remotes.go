// Package remotes provides the clients with which pull-through caches, replication and imports access other registries.
//
// A remote is either a stored remote, which an admin has created in the metadata store, or comes from the configuration
// file ([Settings]).
//
// # Guarantees
//
//   - REMOTES-1: The client of a stored remote makes every connection through the egress filter: to the registry, to its
//     token server and after redirects. Only cluster-wide remotes use an HTTP proxy; a project's remotes do not.
//   - REMOTES-2: A password is stored only in encrypted form, and can be decrypted only for the name, URL and user with
//     which it was set.
//   - REMOTES-3: All nodes share one login and one rate limit budget per remote. The leader keeps them in memory; they
//     are never persisted. Tokens outlast every change of a remote except one of its URL or credentials.
//   - REMOTES-4: A node that cannot reach the leader continues on its own within a second.
//   - REMOTES-5: A client key is stored only in encrypted form, and can be decrypted only for the name and URL with which
//     it was set. The certificate is presented to the registry and its token server, and not to other redirect targets.
//
// # Non-guarantees
//
//   - While nodes are on their own, each logs in separately and may use the whole rate limit.
//   - Each node gets its own ECR token, with calls to AWS that bypass the egress filter (see package ecr).
//   - An HTTP proxy that itself uses TLS and requests a client certificate gets the remote's certificate.
//   - A new leader knows only the tokens and the budget that it has used itself.
//   - The package does not authorize callers. Package meta controls access to remotes.
package remotes

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/blobs/ecr"
	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// ledgerTimeout limits a proposal or a linearizable read.
	ledgerTimeout = 5 * time.Second
	// idlePerHost is the number of idle connections that are kept for further layers.
	idlePerHost = 16
)

// Keys encrypts and decrypts stored secrets with the cluster secret. Package cluster/trust implements it.
type Keys interface {
	Seal(purpose string, plain []byte) ([]byte, error)
	Unseal(purpose string, sealed []byte) (plain []byte, stale bool, err error)
}

// Config configures Remotes. Ledger, Keys, Log and Dialer are required.
type Config struct {
	Ledger meta.Ledger
	Keys   Keys
	Log    *slog.Logger
	Dialer *egress.Dialer
	// Direct dials remotes from the configuration file, which are trusted and bypass the egress filter. The default is a
	// net.Dialer.
	Direct func(ctx context.Context, network, address string) (net.Conn, error)
	// Proxy selects the HTTP proxy, as in http.Transport. The default is no proxy.
	Proxy func(*http.Request) (*url.URL, error)
	// Leader returns the connection to the leader, or nil if this node is the leader or no leader is known.
	Leader    func() grpc.ClientConnInterface
	UserAgent string
}

// Remotes creates and caches registry clients. It is safe for concurrent use.
type Remotes struct {
	cfg      Config
	accounts *accounts

	mu sync.Mutex // guards the fields below
	// clients holds the latest client of each stored remote. direct holds the transports that FromSettings has created.
	clients map[string]*cachedClient
	direct  []*http.Transport
}

type cachedClient struct {
	*remote.Client
	row       *metav1.Remote
	transport transport
	// ecr is nil unless the remote uses the node's AWS credentials.
	ecr *ecr.Source
}

// New returns a Remotes. It starts no goroutines.
func New(c Config) *Remotes {
	if c.Direct == nil {
		c.Direct = outbound.Dial
	}
	if c.Leader == nil {
		c.Leader = func() grpc.ClientConnInterface { return nil }
	}
	return &Remotes{cfg: c, accounts: &accounts{leader: c.Leader, all: map[string]*account{}}, clients: map[string]*cachedClient{}}
}

// Close closes idle connections.
func (r *Remotes) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.clients {
		c.transport.CloseIdleConnections()
	}
	for _, t := range r.direct {
		t.CloseIdleConnections()
	}
}

// Client returns the client for a stored remote, according to the local state. It is cheap, so call it for each job to
// pick up changes. It returns an error of the metadata store, or remote.ErrDenied if a secret cannot be decrypted.
func (r *Remotes) Client(ctx context.Context, name string) (*remote.Client, error) {
	var row *metav1.Remote
	find := func(v *meta.View) (err error) { row, err = v.Remote(name); return err }
	err := r.view(ctx, meta.Read{Local: true}, find)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN { // the remote may have just been added
		err = r.view(ctx, meta.Read{}, find)
	}
	if err != nil {
		return nil, err
	}
	return r.clientOf(ctx, row)
}

func (r *Remotes) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	return r.cfg.Ledger.View(ctx, read, fn)
}

func (r *Remotes) clientOf(ctx context.Context, row *metav1.Remote) (*remote.Client, error) {
	row, err := r.withRevocations(ctx, row)
	if err != nil {
		return nil, err
	}
	c, created, err := r.cachedOrNew(row)
	if err != nil {
		return nil, err
	}
	if created {
		r.evictDeleted(ctx)
	}
	return c.Client, nil
}

func (r *Remotes) cachedOrNew(row *metav1.Remote) (c *cachedClient, created bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.clients[row.GetName()]
	if old != nil && old.row.GetChanged().GetIndex() == row.GetChanged().GetIndex() {
		return old, false, nil
	}
	if c, err = r.newClient(row, r.accountOf(row), old.tokenSource(row)); err != nil {
		return nil, false, err
	}
	if old != nil {
		old.transport.CloseIdleConnections()
	}
	r.clients[row.GetName()] = c
	return c, true, nil
}

// cached returns the latest client of a stored remote, or nil.
func (r *Remotes) cached(name string) *cachedClient {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.clients[name]
}

// accountOf returns the remote's shared account (REMOTES-3). The budget belongs to a user at a registry, so it outlasts a
// change of password. Tokens are not reused after any change of credentials.
func (r *Remotes) accountOf(row *metav1.Remote) sharedAccount {
	budget := fmt.Sprintf("%q %q %q %q", row.GetName(), row.GetUrl(), row.GetUser(), row.GetEcr().GetRole())
	tokens := fmt.Sprintf("%s %x %q %q", budget, row.GetSealed(), row.GetEcr().GetRegion(), row.GetClientCertificate().GetChain())
	return sharedAccount{r.accounts, accountName(tokens), accountName(budget)}
}

func accountName(identity string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(identity))) }

// newClient creates the client of a stored remote. If the remote needs ECR tokens and source is nil, it creates a source.
func (r *Remotes) newClient(row *metav1.Remote, account remote.Shared, source *ecr.Source) (*cachedClient, error) {
	c := &cachedClient{row: row, ecr: source}
	password, err := r.password(row)
	if err == nil {
		c.transport, err = r.withCertificate(row, r.newTransport(row))
	}
	if err == nil && row.GetEcr() != nil && source == nil {
		c.ecr, err = ecr.New(ecrConfig(row))
	}
	if err != nil {
		return nil, &remote.Error{Kind: remote.ErrDenied, Message: err.Error()}
	}
	login := remote.Password(unpackLogin(row.GetUser(), password))
	if c.ecr != nil {
		login = c.ecr.Login
	}
	c.Client, err = remote.New(remote.Config{
		URL: row.GetUrl(), Transport: c.transport, Login: login, Limits: limitsOf(row), Shared: account, UserAgent: r.cfg.UserAgent,
	})
	if err != nil {
		return nil, fmt.Errorf("remote %s: %w", row.GetName(), err)
	}
	return c, nil
}

// evictDeleted drops the cached clients of remotes that were deleted. Running jobs keep using their client.
func (r *Remotes) evictDeleted(ctx context.Context) {
	_ = r.view(ctx, meta.Read{Local: true}, func(v *meta.View) error { // errors are ignored: the next new client retries
		r.mu.Lock() // inside the view, as in Advice
		defer r.mu.Unlock()
		for name, c := range r.clients {
			if row, _ := v.Remote(name); row == nil {
				c.transport.CloseIdleConnections()
				delete(r.clients, name)
			}
		}
		return nil
	})
}

func limitsOf(row *metav1.Remote) remote.Limits {
	return remote.Limits{RequestsPerSecond: row.GetRequestsPerSecond(), BytesPerSecond: row.GetBytesPerSecond()}
}

// newTransport returns the transport for a stored remote, which connects through the egress filter (REMOTES-1).
func (r *Remotes) newTransport(row *metav1.Remote) *http.Transport {
	proxy := r.cfg.Proxy
	if strings.Contains(row.GetName(), "/") { // a project's admins choose this URL
		proxy = nil
	}
	t := r.cfg.Dialer.ProxyTransport(proxy)
	t.MaxIdleConnsPerHost = idlePerHost
	if row.GetCa() != "" {
		roots := pemfile.SystemPool()
		_ = pemfile.AddTo(roots, []byte(row.GetCa())) // validated when the remote was stored
		t.TLSClientConfig = &tls.Config{RootCAs: roots}
	}
	return t
}

// checkEgress returns egress.ErrForbidden or nil. It ignores DNS errors, because the name may resolve later or on another
// machine.
func (r *Remotes) checkEgress(ctx context.Context, host string) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	if _, err := r.cfg.Dialer.Addresses(ctx, host); errors.Is(err, egress.ErrForbidden) {
		return err
	}
	return nil
}
