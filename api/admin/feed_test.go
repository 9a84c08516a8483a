package admin

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// eventWatcher returns a function that calls WatchEvents over gRPC as a remote user.
func (f *accessFixture) eventWatcher(who string) func(*adminv1.WatchEventsRequest) *connect.ServerStreamForClient[adminv1.WatchEventsResponse] {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Who", who)
		Remote(f.services, f).ServeHTTP(w, r)
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	f.t.Cleanup(s.Close)
	client := adminv1connect.NewFeedServiceClient(s.Client(), s.URL, connect.WithGRPC())
	return func(req *adminv1.WatchEventsRequest) *connect.ServerStreamForClient[adminv1.WatchEventsResponse] {
		stream, err := client.WatchEvents(f.t.Context(), req)
		if err != nil {
			f.t.Fatal(err)
		}
		f.t.Cleanup(func() { stream.Close() })
		return stream
	}
}

func TestWatchEventsResumesFromAnyEvent(t *testing.T) {
	f := newAccessFixture(t)
	const tags = maxPageSize + 100
	for i := 0; i < tags; i += 10 {
		f.put(t, "pay/many", "m", nil, "", strings.Fields(fmt.Sprint(i, i+1, i+2, i+3, i+4, i+5, i+6, i+7, i+8, i+9))...)
	}
	listen := f.eventWatcher("dev")
	read := func(after string, first int) (all []*adminv1.Change) {
		for s := listen(&adminv1.WatchEventsRequest{After: after, Repositories: []string{"pay/m*"}, Actions: []string{"tag"}}); s.Receive(); {
			all = append(all, s.Msg().GetEvents()...)
		}
		for i, e := range all {
			if e.GetTag() != fmt.Sprint(first+i) || e.GetSize() == 0 || e.GetMediaType() == "" {
				t.Fatalf("after %q, event %d: %v", after, i, e)
			}
		}
		if len(all) != tags-first {
			t.Fatalf("after %q: %d events", after, len(all))
		}
		return all
	}
	id := read("", 0)[13].GetId()
	place, _ := meta.ParseEventID(id)
	read(id, 14)
	read(fmt.Sprint(place.Index), 20)
	read("now", tags)
	f.propose(t, &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Before: place.Index + 1, Limit: 1000}}})
	f.want("dev", "WatchEvents", "{'actions':['blob'],'after':'"+id+"'}", "trimmed")
	f.want("dev", "WatchEvents", fmt.Sprintf("{'actions':['blob'],'after':'%d'}", place.Index), "!gap")
	f.want("dev", "WatchEvents", "{'actions':['blob']}", "!gap")
	f.want("dev", "WatchEvents", "{'after':'99999'}", "failed_precondition")
	f.want("dev", "WatchEvents", "{'repositories':['pay']}", "permission_denied")
	for _, field := range []string{"'after':'1.'", "'actions':['ta']", "'repositories':['*']"} {
		f.want("dev", "WatchEvents", "{"+field+"}", "invalid_argument")
	}
}

func TestWatchEventsIsAuthorizedForEachEvent(t *testing.T) {
	f := newAccessFixture(t)
	s := f.eventWatcher("dev")(&adminv1.WatchEventsRequest{After: "now", Follow: true, Actions: []string{"tag.push"}})
	s.Receive()
	next := func(want string) {
		t.Helper()
		f.put(t, "pay/api", "x", nil, "", "t")
		f.put(t, "hidden/app", "x", nil, "", "t")
		f.put(t, want, "x", nil, "", "last")
		for s.Receive() {
			for _, e := range s.Msg().GetEvents() {
				if e.GetRepository() != want {
					t.Fatalf("got %v, expected only %s", e, want)
				} else if e.GetTag() == "last" {
					return
				}
			}
		}
		t.Fatal(s.Err())
	}
	next("pay/api")
	f.want("root", "ApplyPolicy", "{'sections':['groups'],'policy':{'groups':[{'name':'hidden','members':['user:dev']}]}}")
	next("hidden/app")
	f.want("root", "DisableSubject", "{'subject':'user:dev'}")
	for i := 0; i < 3 && s.Receive(); i++ {
	}
	wantCode(t, s.Err(), connect.CodeUnauthenticated)
}

// TestWatchEventsEndsWhenThePasswordChanges verifies that a stream logs in again, because the state does not record
// passwords.
func TestWatchEventsEndsWhenThePasswordChanges(t *testing.T) {
	f := newAccessFixture(t)
	synctest.Test(t, func(t *testing.T) {
		if got := f.followForAMinute(t, expiringLogin{f.ids["dev"], time.Now().Add(time.Second)}); !strings.Contains(got, "unauthenticated") {
			t.Errorf("got %s", got)
		}
	})
}

func TestIdleEventReaderCostsOnlyHeartbeats(t *testing.T) {
	f := newAccessFixture(t)
	ledger := &countingLedger{Ledger: f.ledger}
	f.serve(func(c *Config) { c.Ledger = ledger })
	synctest.Test(t, func(t *testing.T) {
		got := f.followForAMinute(t, expiringLogin{f.ids["dev"], time.Now().Add(time.Hour)})
		if beats := strings.Count(got, "cursor"); beats < 6 || ledger.views > 2*beats {
			t.Errorf("%d messages took %d views", beats, ledger.views)
		}
	})
}

// countingLedger counts the views of a ledger.
type countingLedger struct {
	meta.Ledger
	views int
}

func (l *countingLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	l.views++
	return l.Ledger.View(ctx, read, fn)
}

// followForAMinute reads the event stream for a minute of simulated time.
func (f *accessFixture) followForAMinute(t *testing.T, login Login) string {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const body = "\x00\x00\x00\x00\x0f" + `{"follow":true}`
	r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, adminv1connect.FeedServiceWatchEventsProcedure, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/connect+json")
	Remote(f.services, login).ServeHTTP(w, r)
	return w.Body.String()
}

// expiringLogin is a Login whose password changes at a given time.
type expiringLogin struct {
	id  policy.Identity
	end time.Time
}

func (l expiringLogin) Authorize(*http.Request, ...policy.Access) (policy.Identity, error) {
	if time.Now().After(l.end) {
		return policy.Identity{}, nil
	}
	return l.id, nil
}

func TestMountSourceNeedsPullPermission(t *testing.T) {
	f := newAccessFixture(t)
	v := f.ledger.State().View()
	defer v.Close()
	for source, want := range map[string]string{"pay/api": "pay/api", "hidden/app": ""} {
		mount := meta.EventItem{Event: &metav1.Event{Action: metav1.Action_ACTION_MOUNT_BLOB, Subject: source}}
		if got := changeOf(mount, v.Access().Rules().For(f.ids["dev"], nil)); got.GetFromRepository() != want {
			t.Errorf("from %s: %v", source, got)
		}
	}
}

func TestEventReadersAreLimitedAndEndOnShutdown(t *testing.T) {
	f, draining := newAccessFixture(t), make(chan struct{})
	f.serve(func(c *Config) { c.Draining = draining })
	listen, req := f.eventWatcher("dev"), &adminv1.WatchEventsRequest{Follow: true}
	first := listen(req)
	first.Receive()
	for i := 2; i <= maxReadersPerLogin+1; i++ {
		if s := listen(req); s.Receive() != (i <= maxReadersPerLogin) {
			t.Fatalf("follower %d: %v", i, s.Err())
		}
	}
	close(draining)
	for i := 0; i < 3 && first.Receive(); i++ {
	}
	wantCode(t, first.Err(), connect.CodeUnavailable)
	if s := listen(req); !s.Receive() {
		t.Errorf("in the place of one that left: %v", s.Err())
	}
}

func TestWatchEventsReportsAGapAfterARestore(t *testing.T) {
	store, _ := kv.OpenMemory()
	defer store.Close()
	f := newAccessFixture(t)
	var file bytes.Buffer
	f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error { return v.Export(&file) })
	f.put(t, "pay/api", "undone", nil, "", "undone")
	cursor := valueIn(f.want("dev", "WatchEvents", "", "undone"), "cursor")
	err := cmp.Or(meta.Import(store, &file), meta.Restore(store, meta.Restoration{ClusterID: "new", Epoch: "new", Life: "new", NodeID: "n", Configuration: []byte{1}, WallTime: 1}))
	restored, failed := meta.NewSolo(store, f.clock.Load)
	if err := cmp.Or(err, failed); err != nil {
		t.Fatal(err)
	}
	defer restored.Close()
	f.serve(func(c *Config) { c.Ledger = restored })
	cursor = valueIn(f.want("dev", "WatchEvents", "{'after':'"+cursor+"'}", "restored"), "cursor")
	f.want("dev", "WatchEvents", "{'after':'"+cursor+"'}", "!gap")
}

// TestWatchEventsReportsAGapAfterARecovery simulates a surviving node that had missed log entries, whose indexes are used
// again after the recovery.
func TestWatchEventsReportsAGapAfterARecovery(t *testing.T) {
	for _, since := range []int{0, 5} {
		lost, left := newAccessFixture(t), newAccessFixture(t)
		for _, tag := range strings.Fields("a b c") {
			lost.put(t, "pay/api", "undone", nil, "", tag)
		}
		cursor := valueIn(lost.want("dev", "WatchEvents", "", "pay/api"), "cursor")
		left.propose(t, &metav1.Command{Kind: &metav1.Command_RaiseIncarnation{RaiseIncarnation: &metav1.RaiseIncarnation{Incarnation: 9, NodeId: "n", Life: "next"}}})
		for i := range since {
			left.put(t, "pay/api", "new", nil, "", fmt.Sprint("t", i))
		}
		cursor = valueIn(left.want("dev", "WatchEvents", "{'after':'"+cursor+"'}", "restored"), "cursor")
		left.put(t, "pay/api", "new", nil, "", "later")
		left.want("dev", "WatchEvents", "{'after':'"+cursor+"'}", "!gap", "later")
	}
}
