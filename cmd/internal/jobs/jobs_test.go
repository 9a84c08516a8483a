package jobs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

// watching returns a registry with one job, whose problems are the errors of check.
func watching(t *testing.T, name string, check func(context.Context) error) *health.Registry {
	t.Helper()
	r := new(health.Registry)
	go r.Run(t.Context(), name, false, func(ctx context.Context) error {
		health.Watch(ctx, check)
		<-ctx.Done()
		return nil
	})
	synctest.Wait()
	return r
}

func TestProblemsAreLimitedAndPrintable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := []error{health.Advise(errors.New("first"), "mount it")}
		for i := range 50 {
			errs = append(errs, fmt.Errorf("%d https://ann:hunter2@example.com/ \x1b[2J\n\x00\xff%s", i, strings.Repeat("é", 5000)))
		}
		r := watching(t, "webhooks", func(context.Context) error { return errors.Join(errs...) })
		got := Local(t.Context(), r, "a")[0].GetProblems()
		if len(got) != maxProblems+1 || !strings.Contains(got[maxProblems].GetMessage(), "(41)") {
			t.Fatalf("got %d problems", len(got))
		}
		if got[0].GetAdvice() != "mount it" || got[1].GetAdvice() != checkHooks {
			t.Errorf("the advice is %q and %q", got[0].GetAdvice(), got[1].GetAdvice())
		}
		text := got[1].GetMessage()
		printable := utf8.ValidString(text) && !strings.ContainsAny(text, "\x1b\n\x00")
		if !printable || utf8.RuneCountInString(text) > maxTextLength || strings.Contains(text, "hunter2") {
			t.Errorf("the message is %q", text)
		}
	})
}

// serve returns a connection to the node "b". Without a registry, the node is of a release that lacks the service.
func serve(t *testing.T, r *health.Registry) *grpc.ClientConn {
	t.Helper()
	return serveNode(t, Node{Name: "b", Registry: r})
}

func serveNode(t *testing.T, n Node) *grpc.ClientConn {
	t.Helper()
	listener, server := bufconn.Listen(1<<16), grpc.NewServer()
	if n.Registry != nil {
		checkupv1.RegisterJobHealthServiceServer(server, n)
	}
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient("passthrough:b", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func TestAFollowerListsTheLeadersJobsOrSaysWhyNot(t *testing.T) {
	unknown := []string{"job-health a 1", "store a 0"}
	for name, c := range map[string]struct {
		want  []string
		calls int32
		takes time.Duration
	}{
		"failing":       {want: []string{"backup b 1", "store a 0"}, calls: 1},
		"older release": {want: []string{"store a 0"}, calls: 1},
		"hung":          {want: unknown, calls: 1, takes: callTimeout},
		"unreachable":   {want: unknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var leader *health.Registry
				if name != "older release" {
					leader = watching(t, "backup", func(context.Context) error {
						if name == "hung" {
							<-t.Context().Done()
						}
						return errors.New("no key")
					})
				}
				var calls atomic.Int32
				conn, began := serve(t, leader), time.Now()
				n := Node{ID: "1", Name: "a", Registry: watching(t, "store", nil), Dial: func(string) (grpc.ClientConnInterface, error) {
					calls.Add(1)
					return conn, nil
				}}
				members := []*adminv1.Member{{Id: "1", Reachable: true}, {Id: "2", Leader: true, Reachable: name != "unreachable"}, {Id: "3"}}
				var got []string
				for _, job := range n.Collect(t.Context(), members) {
					got = append(got, fmt.Sprint(job.GetName(), " ", job.GetNode(), " ", len(job.GetProblems())))
				}
				if !slices.Equal(got, c.want) || calls.Load() != c.calls || time.Since(began) != c.takes {
					t.Errorf("got %q after %d calls and %v, want %+v", got, calls.Load(), time.Since(began), c)
				}
			})
		})
	}
}

func TestAFollowerReportsTheVotersThatItCannotReach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		older, closed := serve(t, nil), serve(t, nil)
		_ = closed.Close()
		dialer := func(conns map[string]*grpc.ClientConn) func(string) (grpc.ClientConnInterface, error) {
			return func(id string) (grpc.ClientConnInterface, error) { return conns[id], nil }
		}
		fromB := map[string]*grpc.ClientConn{"a": closed, "c": closed, "d": older}
		b := serveNode(t, Node{ID: "b", Registry: &health.Registry{}, Dial: dialer(fromB)})
		a := Node{ID: "a", Dial: dialer(map[string]*grpc.ClientConn{"b": b, "c": older, "d": older})}
		var members []*adminv1.Member
		for _, id := range []string{"a", "b", "c", "d", "down"} {
			members = append(members, &adminv1.Member{Id: id, Voter: true, Leader: id == "a", Reachable: id != "down"})
		}
		if got := fmt.Sprint(a.BrokenLinks(t.Context(), members)); got != "[[] [a c] [] [] []]" {
			t.Errorf("got %s", got)
		}
	})
}
