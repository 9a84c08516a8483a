package agentapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

// dialNode starts a gRPC server with the services that register adds, and connects to it.
func dialNode(t *testing.T, register func(grpc.ServiceRegistrar)) *grpc.ClientConn {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	register(server)
	go server.Serve(l)
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func TestRenewalsReachTheTrackerOfEachLayer(t *testing.T) {
	current, older, failing := New(Config{}), New(Config{}), New(Config{})
	conns := map[string]*grpc.ClientConn{
		"current": dialNode(t, current.RegisterTracker), "failing": dialNode(t, failing.RegisterTracker),
		"older": dialNode(t, func(r grpc.ServiceRegistrar) { agentv1.RegisterTrackerServiceServer(r, older.trackers) }),
	}
	self := New(Config{
		Nodes: func(context.Context) (string, []string) { return "self", []string{"current", "older", "failing"} },
		Dial:  func(node string) (grpc.ClientConnInterface, error) { return conns[node], nil }, Log: slog.New(slog.DiscardHandler),
	})
	ctx, req := context.WithValue(t.Context(), agentKey{}, &agentv1.Agent{Id: "holder"}), &agentv1.RenewRequest{}
	for i := range 40 {
		req.Layers = append(req.Layers, &agentv1.HeldLayer{Digest: fmt.Sprint(i), Size: 1 << 20})
		if err := self.addHolder(ctx, grant.Layer{Digest: fmt.Sprint(i), Size: 1 << 20}); err != nil {
			t.Fatal(err)
		}
	}
	healthy, errHealthy := holderService{self}.Renew(ctx, req)
	conns["failing"].Close()
	degraded, errDegraded := holderService{self}.Renew(ctx, req)
	req.Leaving = true
	_, errLeaving := holderService{self}.Renew(ctx, req)
	if err := errors.Join(errHealthy, errDegraded, errLeaving); err != nil {
		t.Fatal(err)
	}
	before, after := len(healthy.GetUnknown()), len(degraded.GetUnknown())
	if before != 0 || after == 0 || after > failing.Tracked() {
		t.Errorf("%d layers were unknown, and %d after the tracker of %d failed", before, after, failing.Tracked())
	}
	if left := self.Tracked() + current.Tracked(); left != 0 {
		t.Errorf("%d layers remain after the agent has left", left)
	}
}
