// Package remotes gives proxies, mirrors and imports their clients of other registries.
//
// A remote is a row of the ledger that an admin has made, or the operator's settings.
//
//	REMOTES-1  The client of a row connects by the Dialer alone: to the registry, to its token server, and after redirects. Only a
//	    remote of the cluster goes through an HTTP proxy.
//	REMOTES-2  A password is in the ledger only sealed, and opens only with the name, URL and user that it was given with.
//	REMOTES-3  All nodes share one login and one budget for each remote. The leader has them in memory; the ledger never does.
//	REMOTES-4  A node that cannot ask the leader goes on by itself within a second.
//
// While nodes are by themselves, each logs in and each has the whole of the limits. A new leader knows the tokens and the
// budget that it has used itself. The package judges no caller: meta says who may use which remote.
package remotes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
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

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// ledgerTime bounds a proposal or a fresh view.
	ledgerTime = 5 * time.Second
	// idlePerHost is how many connections are kept for the next layers.
	idlePerHost = 16
)

// Keys are those of cluster/trust.
type Keys interface {
	Seal(purpose string, plain []byte) ([]byte, error)
	Unseal(purpose string, sealed []byte) (plain []byte, stale bool, err error)
}

// Config describes Remotes. Ledger, Keys, Log and Dialer are required.
type Config struct {
	Ledger meta.Ledger
	Keys   Keys
	Log    *slog.Logger
	Dialer *egress.Dialer
	// Direct connects for Settings, which are the operator's. It is the system's by default.
	Direct func(ctx context.Context, network, address string) (net.Conn, error)
	// Proxy is http.Transport's. By default there is none.
	Proxy func(*http.Request) (*url.URL, error)
	// Leader answers the connection to the node that leads; nil if that is this one, or none is known.
	Leader    func() grpc.ClientConnInterface
	UserAgent string
}

// Remotes is safe for concurrent use.
type Remotes struct {
	cfg      Config
	accounts *accounts

	mu sync.Mutex // guards all below
	// clients has the last one of each row, and direct the transports of settings.
	clients map[string]*made
	direct  []*http.Transport
}

type made struct {
	*remote.Client
	revision  uint64
	transport *http.Transport
}

// New starts nothing.
func New(c Config) *Remotes {
	if c.Direct == nil {
		c.Direct = (&net.Dialer{Timeout: 30 * time.Second}).DialContext
	}
	if c.Leader == nil {
		c.Leader = func() grpc.ClientConnInterface { return nil }
	}
	return &Remotes{cfg: c, accounts: &accounts{leader: c.Leader, all: map[string]*account{}}, clients: map[string]*made{}}
}

// Close ends the connections that are idle.
func (r *Remotes) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.clients {
		m.transport.CloseIdleConnections()
	}
	for _, t := range r.direct {
		t.CloseIdleConnections()
	}
}

// Client answers that of a remote as this node's state has it now. It is cheap: ask for each job, so that changes count.
// The error is the ledger's, or remote.ErrDenied if the password cannot be opened.
func (r *Remotes) Client(ctx context.Context, name string) (*remote.Client, error) {
	var row *metav1.Remote
	find := func(v *meta.View) (err error) { row, err = v.Remote(name); return err }
	err := r.view(ctx, meta.Read{Local: true}, find)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN { // it may have been added a moment ago
		err = r.view(ctx, meta.Read{}, find)
	}
	if err != nil {
		return nil, err
	}
	return r.clientOf(ctx, row)
}

func (r *Remotes) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
	defer cancel()
	return r.cfg.Ledger.View(ctx, read, fn)
}

func (r *Remotes) clientOf(ctx context.Context, row *metav1.Remote) (*remote.Client, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.clients[row.GetName()]; m != nil && m.revision == row.GetChanged().GetIndex() {
		return m.Client, nil
	}
	m, err := r.build(row, r.accountOf(row))
	if err != nil {
		return nil, err
	}
	r.forgetOutdated(ctx)
	r.clients[row.GetName()] = m
	return m.Client, nil
}

// accountOf has the revision in its name, so that no token outlasts the URL or the password that it was given for.
func (r *Remotes) accountOf(row *metav1.Remote) shared {
	return shared{r.accounts, fmt.Sprintf("%s@%d", row.GetName(), row.GetChanged().GetIndex())}
}

func (r *Remotes) build(row *metav1.Remote, account remote.Shared) (*made, error) {
	password, err := r.password(row)
	if err != nil {
		return nil, &remote.Error{Kind: remote.ErrDenied, Message: err.Error()}
	}
	m := &made{revision: row.GetChanged().GetIndex(), transport: r.guarded(row)}
	m.Client, err = remote.New(remote.Config{
		URL: row.GetUrl(), Transport: m.transport, Login: remote.Password(row.GetUser(), password), Limits: limitsOf(row),
		Shared: account, UserAgent: r.cfg.UserAgent,
	})
	if err != nil {
		return nil, fmt.Errorf("remote %s: %w", row.GetName(), err)
	}
	return m, nil
}

// forgetOutdated lets go of the clients whose rows have changed or are gone. Jobs that have one end with it.
func (r *Remotes) forgetOutdated(ctx context.Context) {
	_ = r.view(ctx, meta.Read{Local: true}, func(v *meta.View) error { // the next new client tries again
		for name, m := range r.clients {
			if row, _ := v.Remote(name); row.GetChanged().GetIndex() != m.revision {
				m.transport.CloseIdleConnections()
				delete(r.clients, name)
			}
		}
		return nil
	})
}

func limitsOf(row *metav1.Remote) remote.Limits {
	return remote.Limits{RequestsPerSecond: row.GetRequestsPerSecond(), BytesPerSecond: row.GetBytesPerSecond()}
}

// guarded makes the transport of a row (REMOTES-1).
func (r *Remotes) guarded(row *metav1.Remote) *http.Transport {
	t := r.cfg.Dialer.Transport()
	t.MaxIdleConnsPerHost = idlePerHost
	if row.GetCa() != "" {
		roots, err := x509.SystemCertPool()
		if err != nil { // a system without any
			roots = x509.NewCertPool()
		}
		_ = pemfile.AddTo(roots, []byte(row.GetCa())) // validated when the remote was stored
		t.TLSClientConfig = &tls.Config{RootCAs: roots}
	}
	if r.cfg.Proxy != nil && !strings.Contains(row.GetName(), "/") {
		t.Proxy = r.throughProxy
	}
	return t
}

// throughProxy judges a host as far as this node can resolve it. The proxy resolves it again, unjudged, which is why a
// project's remote does not go that way.
func (r *Remotes) throughProxy(req *http.Request) (*url.URL, error) {
	proxy, err := r.cfg.Proxy(req)
	if proxy == nil || err != nil {
		return nil, err
	}
	return proxy, r.forbidden(req.Context(), req.URL.Hostname())
}

// forbidden answers egress.ErrForbidden or nil: a name that does not resolve now may do so later, or elsewhere.
func (r *Remotes) forbidden(ctx context.Context, host string) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
	defer cancel()
	if _, err := r.cfg.Dialer.Addresses(ctx, host); errors.Is(err, egress.ErrForbidden) {
		return err
	}
	return nil
}
