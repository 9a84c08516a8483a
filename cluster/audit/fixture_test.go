package audit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type query = adminv1.SearchAuditRequest

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// fixture holds the audit logs of several nodes over one ledger, in simulated time. The node "solo" is the leader.
type fixture struct {
	*testing.T
	dir     string
	ledger  *meta.Solo
	archive blobs.Archive
	conns   map[string]*grpc.ClientConn
	// skew is how far the cluster clock is ahead of the wall clock.
	skew time.Duration
}

func withFixture(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{T: t, dir: t.TempDir(), archive: mem.New(5 << 20).Archive(), conns: map[string]*grpc.ClientConn{}}
		store := must(kv.OpenMemory())
		f.ledger = must(meta.NewSolo(store, func() int64 { return time.Now().Add(f.skew).UnixNano() }))
		t.Cleanup(func() { check(errors.Join(f.ledger.Close(), store.Close())) })
		test(f)
	})
}

func (f *fixture) propose(c *metav1.Command) uint64 {
	c.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Name: "user:ann"}, ClientAddress: "[::ffff:192.0.2.1]:4711"}
	return must(f.ledger.Propose(f.Context(), c)).GetIndex()
}

// acquireLocks acquires locks, and returns the log index of the last.
func (f *fixture) acquireLocks(names ...string) (index uint64) {
	for _, name := range names {
		index = f.propose(&metav1.Command{Kind: &metav1.Command_AcquireLock{AcquireLock: &metav1.AcquireLock{Name: name, Holder: "h", Ttl: int64(time.Minute)}}})
	}
	return index
}

func (f *fixture) removeNode(id string) {
	f.propose(&metav1.Command{Kind: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{Id: id}}})
}

// open adds a node to the cluster, and opens its audit log without running it.
func (f *fixture) open(id string, changes ...func(*Config)) *Trail {
	f.propose(&metav1.Command{Kind: &metav1.Command_PutNode{PutNode: &metav1.PutNode{Node: &metav1.Node{Id: id, Name: id}}}})
	c := Config{Dir: f.dir, NodeID: id, Ledger: f.ledger, Rotate: time.Hour, Archive: f.archive, Log: slog.New(slog.DiscardHandler),
		Redact: strings.NewReplacer("SECRET", "***").Replace, Owns: func(context.Context) error { return nil },
		Dial: func(node string) (grpc.ClientConnInterface, error) { return f.conns[node], nil }}
	for _, change := range changes {
		change(&c)
	}
	trail, server, wire := must(Open(c)), grpc.NewServer(), bufconn.Listen(1<<16)
	trail.Serve(server)
	go server.Serve(wire)
	conn := must(grpc.NewClient("passthrough:///"+id, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return wire.DialContext(ctx) })))
	f.conns[id] = conn
	f.Cleanup(func() { conn.Close(); server.Stop() })
	return trail
}

// run runs an audit log long enough for each of its tasks, and then stops it cleanly.
func (f *fixture) run(t *Trail) *Trail {
	ctx, cancel := context.WithTimeout(f.Context(), shipDelay+5*sweepInterval)
	defer cancel()
	check(t.Run(ctx))
	return t
}

func (f *fixture) files(pattern string) []string {
	return must(filepath.Glob(filepath.Join(f.dir, pattern)))
}

func pull(subject string) *Record {
	return &Record{Action: "manifest.pull", Outcome: accepted, User: "robot:ci", Repository: "a/b", Subject: subject}
}

func (f *fixture) search(t *Trail, q *query) (found []*Record, missing []string) {
	check(t.Search(f.Context(), q, func(r *adminv1.SearchAuditResponse) error {
		found, missing = append(found, r.GetRecords()...), slices.Concat(missing, r.GetMissing(), r.GetLosses())
		return nil
	}))
	return found, missing
}

// wantSearch matches the subjects of an action's records, followed by the missing parts, against a pattern.
func (f *fixture) wantSearch(t *Trail, action, want string) {
	f.Helper()
	found, missing := f.search(t, &query{Action: action})
	var got []string
	for _, r := range found {
		got = append(got, r.GetSubject())
	}
	f.wantMatch(strings.Join(append(got, missing...), " "), want)
}

// wantFindings matches the findings of Verify, one per line, against a pattern.
func (f *fixture) wantFindings(t *Trail, want string) {
	f.Helper()
	var got []string
	check(t.Verify(f.Context(), func(r *adminv1.VerifyAuditResponse) error {
		for _, f := range r.GetFindings() {
			got = append(got, fmt.Sprintf("%s %s %s: %s", f.GetKind(), f.GetNode(), f.GetFile(), f.GetDetail()))
		}
		got = append(got, r.GetMissing()...)
		return nil
	}))
	f.wantMatch(strings.Join(got, "\n"), want)
}

func (f *fixture) wantMatch(got, want string) {
	f.Helper()
	if !regexp.MustCompile("^" + want + "$").MatchString(got) {
		f.Errorf("got %q, expected %q", got, want)
	}
}
