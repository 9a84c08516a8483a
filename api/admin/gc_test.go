package admin

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fakeCollector is a Collector that records its calls, and fails if an error is set.
type fakeCollector struct {
	called, from     string
	epochs           []string
	markLost, dryRun bool
	by               *metav1.Envelope
	err              error
}

func (c *fakeCollector) Settings(_ context.Context, into *adminv1.GetCollectionResponse) {
	into.Schedule, into.Mark = "never", &adminv1.OwnerMark{Held: true, SweptThrough: 7}
}

func (c *fakeCollector) Plan(_ context.Context, epochs []string, yield func(*adminv1.PlanCycleResponse) error) error {
	c.called, c.epochs = "plan", epochs
	for _, action := range []string{"condemn", "delete"} {
		if err := yield(&adminv1.PlanCycleResponse{Kind: &adminv1.PlanCycleResponse_Item{Item: &adminv1.PlanItem{Action: action, Bytes: 1 << 40}}}); err != nil {
			return err
		}
	}
	return c.err
}

func (c *fakeCollector) Verify(_ context.Context, markLost bool, by *metav1.Envelope, yield func(*adminv1.VerifyStoreResponse) error) error {
	c.called, c.markLost, c.by = "verify", markLost, by
	return errors.Join(yield(&adminv1.VerifyStoreResponse{Kind: &adminv1.VerifyStoreResponse_Sum{Sum: &adminv1.VerifySum{Blobs: 3}}}), c.err)
}

func (c *fakeCollector) Adopt(_ context.Context, req *adminv1.AdoptStoreRequest, by *metav1.Envelope, yield func(*adminv1.VerifyStoreResponse) error) (*adminv1.Adoption, error) {
	c.called, c.from, c.dryRun, c.by = "adopt", req.GetFrom(), req.GetDryRun(), by
	if err := yield(&adminv1.VerifyStoreResponse{}); err != nil {
		return nil, err
	}
	return &adminv1.Adoption{Search: true}, c.err
}

// propose commits a command as the collector or the backup job would.
func (f *fixture) propose(t *testing.T, c *metav1.Command) uint64 {
	t.Helper()
	c.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Name: "system:test"}}
	res, err := f.ledger.Propose(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return res.GetIndex()
}

func (f *fixture) beginCycle(t *testing.T, trigger metav1.CycleTrigger) uint64 {
	t.Helper()
	return f.propose(t, &metav1.Command{Kind: &metav1.Command_BeginCycle{BeginCycle: &metav1.BeginCycle{Trigger: trigger}}})
}

func (f *fixture) advanceCycle(t *testing.T, cycle uint64, phase metav1.CyclePhase, outcome metav1.CycleOutcome) {
	t.Helper()
	f.propose(t, &metav1.Command{Kind: &metav1.Command_AdvanceCycle{AdvanceCycle: &metav1.AdvanceCycle{
		Cycle: cycle, Phase: phase, Outcome: outcome, Kept: &metav1.CycleKept{Bytes: 5},
	}}})
}

const (
	scheduled  = metav1.CycleTrigger_CYCLE_TRIGGER_SCHEDULE
	requested  = metav1.CycleTrigger_CYCLE_TRIGGER_REQUEST
	marking    = metav1.CyclePhase_CYCLE_PHASE_MARK
	sweeping   = metav1.CyclePhase_CYCLE_PHASE_SWEEP
	unfinished = metav1.CycleOutcome_CYCLE_OUTCOME_UNSPECIFIED
	done       = metav1.CycleOutcome_CYCLE_OUTCOME_DONE
	troubled   = metav1.CycleOutcome_CYCLE_OUTCOME_TROUBLED
)

// TestRunCycleFollowsTheCycleForItsRequest verifies that a request that arrives during a cycle is served by the next
// cycle.
func TestRunCycleFollowsTheCycleForItsRequest(t *testing.T) {
	f := newFixture(t)
	other := f.beginCycle(t, scheduled)
	stream, err := f.collection.RunCycle(t.Context(), &adminv1.RunCycleRequest{Wait: true})
	if err != nil {
		t.Fatal(err)
	}
	next := func() *adminv1.RunCycleResponse {
		t.Helper()
		if !stream.Receive() {
			t.Fatalf("the stream ended: %v", stream.Err())
		}
		return stream.Msg()
	}
	asked := next()
	if asked.GetRequest() == 0 || asked.GetCycle() != nil {
		t.Fatalf("first: got %v", asked)
	}
	f.advanceCycle(t, other, sweeping, done)
	own := f.beginCycle(t, requested)
	if got := next(); got.GetCycle().GetId() != own || got.GetCycle().GetRequestedBy() == "" || got.GetRequest() != asked.GetRequest() {
		t.Fatalf("begun: got %v, expected cycle %d", got, own)
	}
	f.advanceCycle(t, own, marking, unfinished)
	if got := next(); got.GetCycle().GetPhase() != marking || got.GetCycle().GetEnded() != nil {
		t.Fatalf("on its way: got %v", got)
	}
	// A second request is served by another cycle.
	f.propose(t, &metav1.Command{Kind: &metav1.Command_RequestCycle{RequestCycle: &metav1.RequestCycle{}}})
	f.advanceCycle(t, own, sweeping, troubled)
	if got := next(); got.GetCycle().GetId() != own || got.GetCycle().GetOutcome() != troubled || got.GetCycle().GetEnded() == nil {
		t.Fatalf("ended: got %v", got)
	}
	if stream.Receive() || stream.Err() != nil {
		t.Errorf("after the end: got %v, %v", stream.Msg(), stream.Err())
	}
}

// TestRunCycleTimesOutIfNoCycleStarts covers a cluster without a leader, or whose leader has gc.enabled set to false.
func TestRunCycleTimesOutIfNoCycleStarts(t *testing.T) {
	f := newFixture(t)
	service := &gcService{f.ledger, &f.gc, nil, time.Millisecond, 20 * time.Millisecond}
	srv := httptest.NewServer(func() http.Handler { _, h := adminv1connect.NewCollectionServiceHandler(service); return h }())
	defer srv.Close()
	client := adminv1connect.NewCollectionServiceClient(srv.Client(), srv.URL)
	stream, err := client.RunCycle(t.Context(), &adminv1.RunCycleRequest{Wait: true})
	if err != nil {
		t.Fatal(err)
	}
	if !stream.Receive() || stream.Msg().GetRequest() == 0 {
		t.Fatalf("got %v, %v", stream.Msg(), stream.Err())
	}
	if stream.Receive() || !strings.Contains(stream.Err().Error(), "gc.enabled is false on the leader") {
		t.Errorf("got %v, %v", stream.Msg(), stream.Err())
	}
}

func TestRunCycleWithoutWaitReturnsImmediately(t *testing.T) {
	f := newFixture(t)
	stream, err := f.collection.RunCycle(t.Context(), &adminv1.RunCycleRequest{})
	if err != nil || !stream.Receive() || stream.Msg().GetRequest() == 0 || stream.Receive() || stream.Err() != nil {
		t.Fatalf("got %v, %v", stream.Msg(), err)
	}
	s, err := f.collection.GetCollection(t.Context(), &adminv1.GetCollectionRequest{})
	if err != nil || s.GetRequested() == nil || s.GetRunning() != nil || s.GetLast() != nil || !s.GetMark().GetHeld() || s.GetSchedule() != "never" {
		t.Errorf("status: got %v, %v", s, err)
	}
}

func TestCyclesAreListedNewestFirst(t *testing.T) {
	f := newFixture(t)
	var ids []uint64
	for range 25 {
		id := f.beginCycle(t, scheduled)
		f.advanceCycle(t, id, sweeping, done)
		ids = append(ids, id)
	}
	running := f.beginCycle(t, scheduled)
	for count, want := range map[int32]int{0: 20, 1: 1, 100: 25} {
		res, err := f.collection.ListCycles(t.Context(), &adminv1.ListCyclesRequest{Count: count})
		if err != nil || len(res.GetCycles()) != want || res.GetCycles()[0].GetId() != ids[24] {
			t.Errorf("%d: got %d, %v", count, len(res.GetCycles()), err)
		}
	}
	for _, count := range []int32{-1, 101} {
		if _, err := f.collection.ListCycles(t.Context(), &adminv1.ListCyclesRequest{Count: count}); connect.CodeOf(err) != connect.CodeInvalidArgument {
			t.Errorf("%d: got %v", count, err)
		}
	}
	s, err := f.collection.GetCollection(t.Context(), &adminv1.GetCollectionRequest{})
	if err != nil || s.GetRunning().GetId() != running || s.GetLast().GetId() != ids[24] || s.GetLast().GetKept().GetBytes() != 5 ||
		s.GetLast().GetEnded() == nil || s.GetRunning().GetEnded() != nil {
		t.Errorf("status: got %v, %v", s, err)
	}
}

// backup creates a backup of the state at the given time. It stays open unless complete is true.
func (f *fixture) backup(t *testing.T, id string, at time.Time, hold, complete bool) {
	t.Helper()
	id = strings.Repeat(id, 32)
	f.clock.Store(at.UnixNano())
	opened := f.propose(t, &metav1.Command{Kind: &metav1.Command_OpenBackup{OpenBackup: &metav1.OpenBackup{Id: id, Place: "backup", Hold: hold}}})
	if complete {
		f.propose(t, &metav1.Command{Kind: &metav1.Command_CompleteBackup{CompleteBackup: &metav1.CompleteBackup{
			Id: id, Index: opened, Term: 1, WallTime: at.UnixNano(), Name: "n", Size: 9, Sha256: make([]byte, 32),
		}}})
	}
}

func backupInitials(all []*adminv1.Restorable) string {
	var ids []string
	for _, b := range all {
		ids = append(ids, b.GetBackup()[:1])
	}
	return strings.Join(ids, "")
}

func TestGiveUpRestoreExpiresOlderBackupsExceptHeld(t *testing.T) {
	f := newFixture(t)
	begin := time.Unix(0, f.clock.Load())
	at := func(h int) time.Time { return begin.Add(time.Duration(h) * time.Hour) }
	f.backup(t, "a", at(1), false, true)
	f.backup(t, "b", at(2), true, true)
	f.backup(t, "c", at(3), false, false)
	f.backup(t, "d", at(4), false, true)
	f.clock.Store(at(5).UnixNano())
	ask := func(before time.Time, dry bool) *adminv1.GiveUpRestoreResponse {
		t.Helper()
		res, err := f.collection.GiveUpRestore(t.Context(), &adminv1.GiveUpRestoreRequest{Before: timestamppb.New(before), DryRun: dry})
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	for before, want := range map[int]string{1: "//a", 2: "a//b", 3: "a/b/b", 4: "ac/b/b", 5: "acd/b/b"} {
		res := ask(at(before), true)
		if got := backupInitials(res.GetGivenUp()) + "/" + backupInitials(res.GetHeld()) + "/" + res.GetOldest().GetBackup()[:1]; got != want {
			t.Errorf("before %d: got %s, expected %s", before, got, want)
		}
	}
	oldest := func() (first string) {
		s, err := f.collection.GetCollection(t.Context(), &adminv1.GetCollectionRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return s.GetOldest().GetBackup()
	}
	if got := oldest(); got != strings.Repeat("a", 32) {
		t.Errorf("a dry run gave up something: the oldest is %s", got)
	}
	if res := ask(at(4), false); backupInitials(res.GetGivenUp()) != "ac" || backupInitials(res.GetHeld()) != "b" || !res.GetHeld()[0].GetHold() {
		t.Errorf("for real: got %v", res)
	}
	if got := oldest(); got != strings.Repeat("b", 32) {
		t.Errorf("the oldest is %s, expected the one on hold", got)
	}
	if res := ask(at(4), false); backupInitials(res.GetGivenUp()) != "" {
		t.Errorf("again: got %v", res)
	}
	for _, before := range []*timestamppb.Timestamp{nil, {Nanos: -1}} {
		if _, err := f.collection.GiveUpRestore(t.Context(), &adminv1.GiveUpRestoreRequest{Before: before}); connect.CodeOf(err) != connect.CodeInvalidArgument {
			t.Errorf("%v: got %v", before, err)
		}
	}
}

func TestGCStreamsForwardArgumentsAndErrors(t *testing.T) {
	f := newFixture(t)
	for _, refused := range []bool{false, true} {
		want := connect.Code(0)
		if refused {
			f.gc.err, want = meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE, "it is another's"), connect.CodeAborted
		}
		plan, err := f.collection.PlanCycle(t.Context(), &adminv1.PlanCycleRequest{ForgetEpochs: []string{"old"}})
		count := 0
		for err == nil && plan.Receive() {
			count++
		}
		if count != 2 || f.gc.called != "plan" || len(f.gc.epochs) != 1 || codeOrZero(plan.Err()) != want {
			t.Errorf("plan: got %d, %v, %+v", count, plan.Err(), f.gc)
		}
		verify, err := f.collection.VerifyStore(t.Context(), &adminv1.VerifyStoreRequest{MarkLost: true})
		if err != nil || !verify.Receive() || verify.Msg().GetSum().GetBlobs() != 3 || verify.Receive() || codeOrZero(verify.Err()) != want || !f.gc.markLost {
			t.Errorf("verify: got %v, %v, %+v", err, verify.Err(), f.gc)
		}
		adopt, err := f.collection.AdoptStore(t.Context(), &adminv1.AdoptStoreRequest{From: "one", DryRun: true})
		var last *adminv1.AdoptStoreResponse
		for err == nil && adopt.Receive() {
			last = adopt.Msg()
		}
		if codeOrZero(adopt.Err()) != want || (last.GetAdoption() == nil) != refused || f.gc.from != "one" || !f.gc.dryRun {
			t.Errorf("adopt: got %v, %v, %+v", last, adopt.Err(), f.gc)
		}
		if f.gc.by.GetActor().GetMethod() != "socket" || f.gc.by.GetRequestId() == "" {
			t.Errorf("asked by %v", f.gc.by)
		}
	}
}

func codeOrZero(err error) connect.Code {
	if err == nil {
		return 0
	}
	return connect.CodeOf(err)
}

func TestAdoptStoreRequestsACycleToForgetEpochs(t *testing.T) {
	f := newFixture(t)
	adopt := func(req *adminv1.AdoptStoreRequest) (*adminv1.Adoption, error) {
		stream, err := f.collection.AdoptStore(t.Context(), req)
		if err != nil {
			return nil, err
		}
		var out *adminv1.Adoption
		for stream.Receive() {
			if a := stream.Msg().GetAdoption(); a != nil {
				out = a
			}
		}
		return out, stream.Err()
	}
	for name, epochs := range map[string][]string{
		"our own": {"solo"}, "empty": {""}, "upper case": {"E"}, "too long": {strings.Repeat("e", 33)}, "too many": make([]string, 101),
	} {
		if _, err := adopt(&adminv1.AdoptStoreRequest{ForgetEpochs: epochs}); connect.CodeOf(err) != connect.CodeInvalidArgument || f.gc.called != "" {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if _, err := adopt(&adminv1.AdoptStoreRequest{From: strings.Repeat("x", 256)}); connect.CodeOf(err) != connect.CodeInvalidArgument {
		t.Errorf("from: got %v", err)
	}
	if a, err := adopt(&adminv1.AdoptStoreRequest{ForgetEpochs: []string{"old"}, DryRun: true}); err != nil || a.GetRequest() != 0 {
		t.Errorf("dry run: got %v, %v", a, err)
	}
	a, err := adopt(&adminv1.AdoptStoreRequest{ForgetEpochs: []string{"old"}})
	if err != nil || a.GetRequest() == 0 {
		t.Fatalf("got %v, %v", a, err)
	}
	err = f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		row, err := v.Collection()
		if got := row.GetRequested().GetForgetEpochs(); len(got) != 1 || got[0] != "old" {
			t.Errorf("asked to forget %q", got)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestStreamWithoutIdentityIsRejected(t *testing.T) {
	f := newFixture(t)
	handler, err := New(Config{Ledger: f.ledger, Members: fixedStatus{}, Membership: &f.membership, Trust: &f.membership, Collector: &f.gc, Backups: &f.backups})
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(handler)
	defer srv.Close()
	c := adminv1connect.NewCollectionServiceClient(http.DefaultClient, srv.URL)
	stream, err := c.RunCycle(t.Context(), &adminv1.RunCycleRequest{})
	if err == nil && (stream.Receive() || connect.CodeOf(stream.Err()) != connect.CodeUnauthenticated) {
		t.Errorf("got %v, %v", stream.Msg(), stream.Err())
	}
	if _, err := c.GetCollection(t.Context(), &adminv1.GetCollectionRequest{}); connect.CodeOf(err) != connect.CodeUnauthenticated {
		t.Errorf("got %v", err)
	}
	s, err := f.collection.GetCollection(t.Context(), &adminv1.GetCollectionRequest{})
	if err != nil || s.GetRequested() != nil {
		t.Errorf("a stranger asked for a cycle: %v, %v", s, err)
	}
}

// TestForgettingEpochsNeedsCommandVersion3 verifies the early check. Without it, an older cluster would reject the
// request only after the ownership marker was changed.
func TestForgettingEpochsNeedsCommandVersion3(t *testing.T) {
	store, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	state, err := meta.Open(store)
	if err != nil {
		t.Fatal(err)
	}
	init, err := proto.Marshal(&metav1.Entry{Format: 1, Commands: []*metav1.Command{{Envelope: &metav1.Envelope{NodeId: "n"},
		Kind: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "old", Epoch: "own", Incarnation: 1, Version: 2, Name: "old"}}}}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := state.Apply([]meta.LogEntry{{Index: 1, Term: 1, Data: init}}); err != nil {
		t.Fatal(err)
	}
	if err := state.Close(); err != nil {
		t.Fatal(err)
	}
	ledger, err := meta.NewSolo(store, func() int64 { return 0 })
	if err != nil {
		t.Fatal(err)
	}
	defer ledger.Close()
	c := &gcService{ledger: ledger}
	if err := c.checkCanForget(t.Context(), []string{"other"}); meta.KindOf(err) != metav1.Kind_KIND_UNSUPPORTED || !strings.Contains(err.Error(), "needs command version 3, the cluster has 2") {
		t.Errorf("got %v", err)
	}
	if err := c.checkCanForget(t.Context(), nil); err != nil {
		t.Errorf("nothing to forget: got %v", err)
	}
}
