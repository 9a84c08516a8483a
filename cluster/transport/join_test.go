package transport

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// greeter is a JoinHandler that sends one byte. With hold, it then keeps the connection until the host stops.
type greeter struct {
	*testCreds
	hold bool
}

func (g greeter) Certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &g.leaf, nil }

func (g greeter) Serve(ctx context.Context, conn net.Conn) {
	conn.Write([]byte{'!'})
	if g.hold {
		<-ctx.Done()
	}
}

func startGreeter(t *testing.T, hold bool) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	creds := newCreds(t, "s", "node-a")
	h, err := New(Config{
		NodeID: "node-a", Listener: listener, Credentials: creds, Resolve: newAddressBook().resolve,
		Identity: func() (string, uint64) { return "c1", 1 }, Open: []string{grpc_health_v1.Health_Check_FullMethodName},
	})
	must(t, err)
	grpc_health_v1.RegisterHealthServer(h.Registrar(), &healthService{})
	h.HandleJoins(greeter{creds, hold})
	done := make(chan error, 1)
	go func() { done <- h.Run(t.Context()) }()
	t.Cleanup(func() { must(t, <-done) })
	return listener.Addr().String()
}

func TestJoiningHostsReachNoService(t *testing.T) {
	address := startGreeter(t, false)
	for name, c := range map[string]struct {
		config *tls.Config
		want   codes.Code
	}{
		"a node":                 {newCreds(t, "s", "node-b").ClientTLS(""), codes.OK},
		"no certificate":         {&tls.Config{InsecureSkipVerify: true}, codes.Unavailable},
		"the join protocol":      {&tls.Config{InsecureSkipVerify: true, NextProtos: []string{JoinProtocol}}, codes.Unavailable},
		"HTTP/2 as first choice": {&tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2", JoinProtocol}}, codes.Unavailable},
	} {
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(credentials.NewTLS(c.config)))
		must(t, err)
		_, err = grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
		conn.Close()
		if status.Code(err) != c.want {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestJoiningHostsAreLimitedAndDoNotBlockNodes(t *testing.T) {
	address := startGreeter(t, true)
	for i := range maxJoinConns + 1 {
		conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{JoinProtocol}})
		must(t, err)
		defer conn.Close()
		if _, err := io.ReadFull(conn, make([]byte, 1)); (err == nil) != (i < maxJoinConns) {
			t.Fatalf("connection %d of at most %d: %v", i+1, maxJoinConns, err)
		}
	}
	book := newAddressBook()
	book.set("node-a", address)
	must(t, startNode(t, book, "node-b").callCheck(t.Context(), "node-a", "node-b"))
}
