package storage

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/pontoon-registry/pontoon/blobs/cache"
)

// readFromPeer requests a layer that the server does not have.
func readFromPeer(t *testing.T, server *grpc.Server) error {
	t.Helper()
	l := bufconn.Listen(1 << 16)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) })
	defer serving.Wait()
	defer server.Stop()
	conn, err := grpc.NewClient("passthrough:///peer", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	p := cachePeers{conn: func(string) (grpc.ClientConnInterface, error) { return conn, nil }}
	_, err = p.Ask(t.Context(), "peer", cache.Question{Digest: "sha256:0", Fill: true})
	return err
}

func withCache(t *testing.T, options ...grpc.ServerOption) *grpc.Server {
	t.Helper()
	c, err := cache.New(cache.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(options...)
	serveCache(server, c)
	return server
}

func TestPeerWithoutLayerOrServiceIsACacheMiss(t *testing.T) {
	for name, server := range map[string]*grpc.Server{"no layer": withCache(t), "an older release": grpc.NewServer()} {
		if err := readFromPeer(t, server); !errors.Is(err, cache.ErrNotHere) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestCacheRequestsPassThroughUnaryInterceptor(t *testing.T) {
	refuse := func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
		return nil, status.Error(codes.FailedPrecondition, "of another cluster")
	}
	if err := readFromPeer(t, withCache(t, grpc.UnaryInterceptor(refuse))); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("got %v", err)
	}
}
