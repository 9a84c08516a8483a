package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// mutableCreds are credentials whose decisions a test can change.
type mutableCreds struct {
	*testCreds
	shown   atomic.Int64
	refuses atomic.Bool
	// outgoing makes every peer's certificate count as superseded.
	outgoing atomic.Bool
	// renewed, if not nil, replaces the server certificate.
	renewed atomic.Pointer[tls.Certificate]
}

func (m *mutableCreds) Shown() string { return time.Duration(m.shown.Load()).String() }

func (m *mutableCreds) Judge(cs tls.ConnectionState, e End) (Judgement, error) {
	if m.refuses.Load() {
		return Judgement{}, errors.New("no longer trusted")
	}
	j, err := m.testCreds.Judge(cs, e)
	j.Outgoing = m.outgoing.Load()
	return j, err
}

func (m *mutableCreds) ServerTLS() *tls.Config {
	c := m.testCreds.ServerTLS()
	c.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return m.renewed.Load(), nil }
	return c
}

// waitForConns waits until the host has count authenticated connections, and returns them.
func waitForConns(t *testing.T, h *Host, count int) []*authConn {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; {
		all := h.authConns.list()
		if len(all) == count {
			return all
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d connections stand, want %d", len(all), count)
		}
		<-time.After(2 * time.Millisecond)
	}
}

// TestACallOutlivesTheReplacementOfItsConnection checks that a call continues until its caller ends it, although later
// calls use the new connection.
//
//test:race
func TestACallOutlivesTheReplacementOfItsConnection(t *testing.T) {
	b := newAddressBook()
	creds := &mutableCreds{testCreds: newCreds(t, "s", "node-a")}
	a := startNode(t, b, "node-a", func(c *Config) { c.Credentials = creds })
	startNode(t, b, "node-b")
	must(t, a.callCheck(t.Context(), "node-b", "node-a"))
	before := waitForConns(t, a.Host, 1)[0]
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- a.callCheck(ctx, "node-b", "hang") }()
	creds.shown.Store(1)
	a.Recheck()
	waitForConns(t, a.Host, 2) // the old one is kept for its call
	must(t, a.callCheck(t.Context(), "node-b", "node-a"))
	<-time.After(3 * time.Second) // allow time for anything that might still end the call
	cancel()
	if err := <-ended; status.Code(err) != codes.Canceled {
		t.Fatalf("the call under way ended with %v", err)
	}
	if after := waitForConns(t, a.Host, 1)[0]; after == before {
		t.Fatal("the old connection stands, the new one does not")
	}
}

// TestUntrustedPeerIsDisconnectedByEitherSide checks that the connection is closed even while a call is in progress.
//
//test:race
func TestUntrustedPeerIsDisconnectedByEitherSide(t *testing.T) {
	b := newAddressBook()
	dialler, listener := &mutableCreds{testCreds: newCreds(t, "s", "node-a")}, &mutableCreds{testCreds: newCreds(t, "s", "node-b")}
	a := startNode(t, b, "node-a", func(c *Config) { c.Credentials = dialler })
	l := startNode(t, b, "node-b", func(c *Config) { c.Credentials = listener })
	for name, side := range map[string]struct {
		host  *node
		creds *mutableCreds
	}{"the dialler": {a, dialler}, "the listener": {l, listener}} {
		must(t, a.callCheck(t.Context(), "node-b", "node-a"))
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		ended := make(chan error, 1)
		go func() { ended <- a.callCheck(ctx, "node-b", "hang") }()
		began := time.Now()
		side.creds.refuses.Store(true)
		side.host.Recheck()
		if err := <-ended; status.Code(err) == codes.DeadlineExceeded {
			t.Errorf("%s: the call went on: %v", name, err)
		}
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("%s: cut after %v", name, took)
		}
		waitForConns(t, side.host.Host, 0)
		side.creds.refuses.Store(false)
		cancel()
		for deadline := time.Now().Add(time.Minute); a.callCheck(t.Context(), "node-b", "node-a") != nil; {
			if time.Now().After(deadline) {
				t.Fatalf("%s: not accepted again", name)
			}
			<-time.After(10 * time.Millisecond)
		}
	}
}

// TestRenewedPeerCertificateIsPickedUp checks that a new certificate is picked up even if its signer is still not the
// preferred one. If the certificate is unchanged, the connection is kept.
func TestRenewedPeerCertificateIsPickedUp(t *testing.T) {
	b := newAddressBook()
	dialler, listener := &mutableCreds{testCreds: newCreds(t, "s", "node-a")}, &mutableCreds{testCreds: newCreds(t, "s", "node-b")}
	dialler.outgoing.Store(true)
	a := startNode(t, b, "node-a", func(c *Config) { c.Credentials, c.RecheckEvery = dialler, 20*time.Millisecond })
	startNode(t, b, "node-b", func(c *Config) { c.Credentials = listener })
	must(t, a.callCheck(t.Context(), "node-b", "node-a"))
	a.peers.mu.Lock()
	ln := a.peers.conns[peerLane{"node-b", Control}]
	a.peers.mu.Unlock()
	ln.mu.Lock()
	before := ln.conn
	ln.mu.Unlock()
	for deadline := time.Now().Add(time.Minute); !ln.renewalPostponed(); <-time.After(time.Millisecond) { // the renewal found no new certificate
		if time.Now().After(deadline) {
			t.Fatal("the peer is not asked for anything newer")
		}
	}
	if !ln.isCurrent(before) {
		t.Error("a connection was replaced by one that shows the same")
	}
	next := newCreds(t, "s", "node-b").leaf
	listener.renewed.Store(&next)
	for deadline := time.Now().Add(time.Minute); ln.isCurrent(before); <-time.After(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the connection stands by what its peer has replaced")
		}
	}
	must(t, a.callCheck(t.Context(), "node-b", "node-a"))
}
