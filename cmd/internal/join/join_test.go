package join

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// testNode is a Server with a real state machine, whose clock is ahead by skew.
type testNode struct {
	Server
	t       *testing.T
	secrets []string // the lines of the secret file
	skew    time.Duration
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newTestNode(t *testing.T) *testNode {
	n := &testNode{t: t, secrets: []string{trust.GenerateSecret()}}
	solo := metatest.NewSolo(t, func() int64 { return time.Now().Add(n.skew).UnixNano() })
	var err error
	n.Trust, err = trust.New(n.secrets, "node", nil)
	must(t, err)
	n.Ledger, n.Log = solo, slog.New(slog.DiscardHandler)
	n.Share = func() (*config.Bundle, error) {
		file := config.BundleFile{Key: "cluster.secretfile", Content: []byte(strings.Join(n.secrets, "\r\n") + "\n\n")}
		return &config.Bundle{Files: []config.BundleFile{file}}, nil
	}
	return n
}

func (n *testNode) newToken() Token {
	return n.store(NewToken(n.Trust.CAPins()[0], "127.0.0.1:7947", n.secrets))
}

func (n *testNode) store(token Token) Token {
	sum := sha256.Sum256([]byte(token.Encode()))
	create := &metav1.CreateJoinToken{Sha256: sum[:], Lifetime: int64(time.Hour)}
	_, err := n.Ledger.Propose(n.t.Context(), &metav1.Command{Kind: &metav1.Command_CreateJoinToken{CreateJoinToken: create}})
	must(n.t, err)
	return token
}

func (n *testNode) index() (index uint64) {
	must(n.t, n.Ledger.View(n.t.Context(), meta.Read{}, func(v *meta.View) error { index = v.Index(); return nil }))
	return index
}

func hostNamed(name string) Host { return Host{name, strings.Repeat(name, minClaimBytes)} }

// redeemAt redeems a token at a TLS server that handles one connection.
func redeemAt(ctx context.Context, server *tls.Config, serve func(context.Context, net.Conn), token Token, host Host) error {
	listener, err := tls.Listen("tcp", "127.0.0.1:0", server)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer listener.Close()
	wg.Go(func() {
		if conn, err := listener.Accept(); err == nil {
			serve(ctx, conn)
			conn.Close()
		}
	})
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = token.Redeem(ctx, conn, host)
	return err
}

func (n *testNode) join(token Token, host Host) error {
	return redeemAt(n.t.Context(), &tls.Config{GetCertificate: n.Certificate}, n.Serve, token, host)
}

func wantDenied(t *testing.T, err error, text string) {
	t.Helper()
	if !errors.Is(err, ErrDenied) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want a denial with %q", err, text)
	}
}

func TestOnlyTheSameHostCanRetryUntilTheTokenExpires(t *testing.T) {
	n := newTestNode(t)
	token, unused := n.newToken(), n.newToken()
	must(t, n.join(token, hostNamed("a")))
	wantDenied(t, n.join(token, Host{"a", hostNamed("b").Claim}), "already used by the host a")
	must(t, n.join(token, hostNamed("a")))
	n.skew = time.Hour
	wantDenied(t, n.join(token, hostNamed("a")), "has expired")
	wantDenied(t, n.join(unused, hostNamed("b")), "has expired")
}

func TestApplyDecidesBetweenHostsThatBothSawAnUnusedToken(t *testing.T) {
	n := newTestNode(t)
	token, other := n.newToken(), *n
	n.Share = func() (*config.Bundle, error) { // runs between the check and the proposal
		shared, err := other.Share()
		return shared, errors.Join(err, other.join(token, hostNamed("b")))
	}
	wantDenied(t, n.join(token, hostNamed("a")), "already used by the host b")
}

func TestInvalidRequestsWriteNothing(t *testing.T) {
	n := newTestNode(t)
	token := n.newToken()
	before := n.index()
	otherSecret, otherAddress := token, token
	otherSecret.secret[0]++
	otherAddress.Address = "127.0.0.1:1"
	wantDenied(t, n.join(otherSecret, hostNamed("a")), "is unknown")
	wantDenied(t, n.join(otherAddress, hostNamed("a")), "is unknown")
	for _, host := range []Host{{"a", ""}, hostNamed("a\x1b[2J"), {"a", strings.Repeat("a", maxRequestBytes)}} {
		if n.join(token, host) == nil {
			t.Errorf("accepted the host %.20q", host)
		}
	}
	if after := n.index(); after != before {
		t.Errorf("the log grew from %d to %d", before, after)
	}
}

func TestParseTokenRejectsEveryAlteredOrMissingCharacter(t *testing.T) {
	token := NewToken(trust.CAPin{1}, "[2001:db8::1]:7947", nil)
	text := token.Encode()
	if got, err := ParseToken(" " + text[:80] + "\r\n" + text[80:] + "\n"); err != nil || got != token {
		t.Errorf("a wrapped token: got %v, %v", got, err)
	}
	for i := range text {
		for _, altered := range []string{text[:i], text[:i] + string(text[i]^1) + text[i+1:]} {
			if _, err := ParseToken(altered); err == nil {
				t.Errorf("accepted %s", altered)
			}
		}
	}
}

func TestTheTokenIsNotSentToAnotherServer(t *testing.T) {
	n, stranger := newTestNode(t), newTestNode(t)
	genuine, err := n.Certificate(&tls.ClientHelloInfo{})
	must(t, err)
	other, err := stranger.Certificate(&tls.ClientHelloInfo{})
	must(t, err)
	for _, ca := range [][]byte{other.Certificate[1], genuine.Certificate[1]} { // the CA's certificate is public
		other.Certificate[1] = ca
		read := func(_ context.Context, conn net.Conn) {
			if _, err := io.ReadFull(conn, make([]byte, 1)); err == nil {
				t.Error("the server received a request")
			}
		}
		server := &tls.Config{Certificates: []tls.Certificate{*other}}
		wantDenied(t, redeemAt(t.Context(), server, read, n.newToken(), hostNamed("a")), "the token was not sent")
	}
}

func TestATokenRevealsNoNewerSecret(t *testing.T) {
	n := newTestNode(t)
	old, next := n.secrets[0], trust.GenerateSecret()
	used := n.newToken()
	must(t, n.join(used, hostNamed("a")))
	n.secrets = []string{old, next} // the node has not reloaded the file yet
	wantDenied(t, n.join(used, hostNamed("a")), "added or removed")

	during := n.newToken()
	n.secrets = []string{next, old}
	must(t, n.Trust.Reload(n.secrets))
	must(t, n.join(during, hostNamed("a")))
	// Until the rotation ends, a holder of the old secret can propose commands. The pin of the new CA is public.
	ofOldSecret := n.store(NewToken(n.Trust.CAPins()[0], "127.0.0.1:7947", []string{old}))
	wantDenied(t, n.join(ofOldSecret, hostNamed("a")), "added or removed")

	n.secrets = []string{next}
	must(t, n.Trust.Reload(n.secrets))
	wantDenied(t, n.join(during, hostNamed("a")), "the secret was rotated")
	wantDenied(t, n.join(ofOldSecret, hostNamed("a")), "added or removed")
}

func TestAWrongClockIsNamed(t *testing.T) {
	n := newTestNode(t)
	ahead, err := trust.New(n.secrets, "node", func() time.Time { return time.Now().AddDate(0, 1, 0) })
	must(t, err)
	n.Trust = ahead
	if err := n.join(n.newToken(), hostNamed("a")); err == nil || !strings.Contains(err.Error(), "synchronize the clocks") {
		t.Errorf("got %v, want advice about the clocks", err)
	}
}
