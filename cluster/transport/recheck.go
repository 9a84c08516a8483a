package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// Trust can change while connections are open: a secret or CA is removed, a certificate expires, or the name that a node
// joined with becomes known. All connections are therefore verified again periodically (TRANSPORT-8):
//
//	incoming, no longer trusted   close it immediately
//	outgoing, no longer trusted   try a new connection; close the old one within replacedConnTimeout
//	outgoing, superseded          open a new connection; close the old one after its last call
//
// A connection is superseded if the peer's certificate expires soon or has a different signer than ours, or if our own
// certificate has changed. Replacing it early lets a secret be rotated without failing requests: when the old secret is
// finally removed, no connection depends on it.
const (
	// replacedConnTimeout is how long calls may continue on a replaced connection.
	replacedConnTimeout = 5 * time.Second
	// replacedBulkTimeout applies instead on the bulk lane, if the peer is still trusted.
	replacedBulkTimeout = 10 * time.Minute
	// renewTimeout limits the attempt to open a replacement connection.
	renewTimeout = 3 * time.Second
	// renewLimit is the maximum number of concurrent renewals.
	renewLimit = 16
	// renewBackoffRounds is the number of recheck intervals to skip after a renewal failed or yielded the same
	// certificates.
	renewBackoffRounds = 3
)

// authConn is an authenticated connection, with the certificates that were presented on it.
type authConn struct {
	net.Conn
	all   *authConnSet
	state tls.ConnectionState
	end   End
	// localCert identifies the certificate that this node presented.
	localCert string
	// dialer is the clientConn that dialed the connection, or nil for an incoming connection.
	dialer *clientConn
	once   sync.Once

	mu       sync.Mutex // guards verified
	verified Judgement
}

// Close implements net.Conn.
func (s *authConn) Close() error {
	s.once.Do(func() { s.all.remove(s) })
	return s.Conn.Close()
}

func (s *authConn) identity() Judgement {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.verified
}

// verify checks the peer's certificate against the current trust configuration and stores the result.
func (s *authConn) verify(c Credentials) (Judgement, error) {
	j, err := c.Judge(s.state, s.end)
	if err != nil {
		return j, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.verified = j
	return j, nil
}

// authConnSet is the set of open, authenticated connections.
type authConnSet struct {
	mu  sync.Mutex // guards all
	all map[*authConn]struct{}
}

func (a *authConnSet) add(s *authConn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.all[s] = struct{}{}
}

func (a *authConnSet) remove(s *authConn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.all, s)
}

func (a *authConnSet) list() []*authConn {
	a.mu.Lock()
	defer a.mu.Unlock()
	list := make([]*authConn, 0, len(a.all))
	for s := range a.all {
		list = append(list, s)
	}
	return list
}

// hasPeer reports whether there is a connection with the node, in either direction.
func (a *authConnSet) hasPeer(nodeID string) bool {
	return slices.ContainsFunc(a.list(), func(s *authConn) bool { return s.identity().NodeID == nodeID })
}

// Standing describes an open connection.
type Standing struct {
	// Peer is the ID of the remote node, as last verified. By identifies the CA that signed its certificate.
	Peer, By string
	// Accepted is true if the peer opened the connection.
	Accepted bool
	// Expires is when the peer's certificate expires.
	Expires time.Time
}

// Standing returns the open connections, in no particular order.
func (h *Host) Standing() []Standing {
	var out []Standing
	for _, s := range h.authConns.list() {
		j := s.identity()
		out = append(out, Standing{Peer: j.NodeID, By: j.By, Accepted: s.end.Accepted, Expires: s.state.PeerCertificates[0].NotAfter})
	}
	return out
}

// Recheck schedules verification of all open connections. Call it when the Credentials have changed.
func (h *Host) Recheck() {
	pace.Signal(h.recheck)
}

// runRechecks verifies the connections after each Recheck and every RecheckEvery, until ctx is canceled.
func (h *Host) runRechecks(ctx context.Context) error {
	tick := time.NewTicker(h.cfg.RecheckEvery)
	defer tick.Stop()
	var drains sync.WaitGroup
	defer drains.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-h.recheck:
		case <-tick.C:
		}
		h.recheckAll(ctx, &drains)
	}
}

func (h *Host) recheckAll(ctx context.Context, drains *sync.WaitGroup) {
	var renewals errgroup.Group
	renewals.SetLimit(renewLimit)
	localCert := h.cfg.Credentials.Shown()
	for _, s := range h.authConns.list() {
		j, err := s.verify(h.cfg.Credentials)
		current := s.dialer != nil && s.dialer.peer.isCurrent(s.dialer)
		switch {
		case err != nil:
			h.cfg.Log.Warn("an open connection is no longer trusted",
				"peer", s.end.describe(), "remote", s.RemoteAddr().String(), "error", err)
			if !current {
				_ = s.Close() // its users get an error
				continue
			}
		case !current || (s.localCert == localCert && (!j.Outgoing || s.dialer.peer.renewalPostponed())):
			continue
		}
		renewals.Go(func() error { h.renew(ctx, s, err != nil, drains); return nil })
	}
	_ = renewals.Wait() // the goroutines return no errors
}

// renew replaces an outgoing connection. If its peer is no longer trusted, it does so even if the new connection fails.
func (h *Host) renew(ctx context.Context, s *authConn, untrusted bool, drains *sync.WaitGroup) {
	old, peer := s.dialer, s.dialer.peer
	next, err := peer.newClientConn()
	if err != nil { // unexpected, because gRPC accepted the same target before
		h.cfg.Log.Warn("failed to reconnect", "error", err)
		_ = s.Close()
		return
	}
	up := next.connect(ctx)
	unchanged := !up
	if auth := next.authenticated.Load(); up && auth != nil {
		unchanged = auth.localCert == s.localCert &&
			slices.EqualFunc(auth.state.PeerCertificates, s.state.PeerCertificates, (*x509.Certificate).Equal)
	}
	if unchanged {
		peer.postponeRenewal(renewBackoffRounds * h.cfg.RecheckEvery)
	}
	if (unchanged && !untrusted) || !peer.replace(old, next) {
		_ = next.cc.Close() // it was never used
		return
	}
	timeout := replacedConnTimeout
	if peer.bulk && !untrusted {
		timeout = replacedBulkTimeout
	}
	drains.Go(func() { old.drain(ctx, timeout) })
}
