package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const day = 24 * time.Hour

// harness is a ledger whose wall clock can jump, and which can simulate the loss of the leader.
type harness struct {
	t     *testing.T
	state *meta.State
	begun time.Time

	mu    sync.Mutex
	index uint64
	jump  time.Duration
	// loseLeaderAt makes the nth ExpireTags command from now report a lost leader after it was applied.
	loseLeaderAt int
}

func (w *harness) View(_ context.Context, _ meta.Read, fn func(*meta.View) error) error {
	v := w.state.View()
	defer v.Close()
	return fn(v)
}

func (w *harness) Propose(_ context.Context, c *metav1.Command) (*metav1.Result, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	data, err := proto.Marshal(&metav1.Entry{Format: 1, ClusterTime: int64(time.Since(w.begun)), WallTime: w.now().UnixNano(), Commands: []*metav1.Command{c}})
	w.must(err)
	w.index++
	results, err := w.state.Apply([]meta.LogEntry{{Index: w.index, Term: 1, Data: data}})
	w.must(err)
	if c.GetExpireTags() != nil {
		if w.loseLeaderAt--; w.loseLeaderAt == 0 {
			return nil, errors.New("the leader is lost")
		}
	}
	return results[0][0], meta.FromRefusal(results[0][0].GetRefusal())
}

func (w *harness) now() time.Time { return time.Now().Add(w.jump) }

func (w *harness) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *harness) do(format string, args ...any) {
	w.t.Helper()
	metatest.Do(w.t, w, format, args...)
}

// withHarness runs a test that starts at midnight, with a rule that deletes the tags old-* every night.
func withHarness(t *testing.T, test func(*harness, Keeper)) {
	synctest.Test(t, func(t *testing.T) {
		w := &harness{t: t, begun: time.Now()}
		store, err := kv.OpenMemory()
		w.must(err)
		w.state, err = meta.Open(store)
		w.must(err)
		defer func() { w.must(errors.Join(w.state.Close(), store.Close())) }()
		w.do(`init_cluster {cluster_id: "c" epoch: "e" incarnation: 1 version: %d}`, meta.NewestVersion)
		w.do(`open_term {settings {grace: 1 upload_lifetime: 1 trash {keep: %d}}}`, 14*day)
		w.do(`set_retention {policy {schedule: "@every 24h" rules {name: "r" repositories: "**" tags: "old-*" delete_after: 0}}}`)
		test(w, Keeper{Ledger: w, Log: slog.New(slog.DiscardHandler), Now: w.now})
	})
}

const image = `\x01abcdefghijklmnopqrstuvwxyz012345`

func (w *harness) push(repository, prefix string, n int) {
	for i := range n {
		w.do(`put_manifest {repository: %q digest: "%s" media_type: "m" body: "b" size: 1 tags: "%s-%d"}`, repository, image, prefix, i)
	}
}

// passDay advances the time by a day, and proposes a command so that cluster time follows.
func (w *harness) passDay() {
	time.Sleep(day)
	w.do(`expire_locks {}`)
}

// want checks how many tags each run deleted, newest first, and what is waiting for approval.
func (w *harness) want(removed, waits string) {
	w.t.Helper()
	v := w.state.View()
	defer v.Close()
	r, err := v.Retention()
	w.must(err)
	runs, err := r.Runs()
	w.must(err)
	var got []int64
	for _, run := range runs {
		got = append(got, run.GetRemoved())
	}
	waiting := r.Waiting(func(string) bool { return true })
	if fmt.Sprint(got) != removed || !strings.Contains(waiting, waits) || waits == "" && waiting != "" {
		w.t.Fatalf("got runs %v and %q, expected %s and %q", got, waiting, removed, waits)
	}
}

func TestLargeDeletionWaitsForApproval(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		w.push("a/x", "old", 6)
		w.push("a/y", "new", 54)
		w.push("b/x", "old", 6)
		w.push("b/x", "new", 53)
		w.must(k.retain(w.t.Context()))
		w.want("[]", "")
		w.passDay()
		for range 2 {
			w.must(k.retain(w.t.Context()))
			w.want("[6]", "more than 10 % of the tags of b, and is paused there until you run `pontoon retention run 'b/**'`")
		}
		w.do(`begin_run {repositories: "b/**"}`)
		w.want("[0 6]", "")
	})
}

// approval returns the command that approves a plan made now.
func (w *harness) approval() *metav1.Command {
	v := w.state.View()
	defer v.Close()
	s, err := v.Schedule()
	w.must(err)
	return &metav1.Command{Kind: &metav1.Command_BeginRun{BeginRun: &metav1.BeginRun{Repositories: "**", Era: s.Era()}}}
}

func TestDueCheckDoesNotDecodeRules(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		var rules strings.Builder
		for i := range 500 {
			fmt.Fprintf(&rules, `rules {name: "r%d" repositories: "**" tags: "*" keep_always: true} `, i)
		}
		w.do(`set_retention {revision: 1 policy {schedule: "@every 24h" %s}}`, &rules)
		if n := testing.AllocsPerRun(10, func() { w.must(k.retain(w.t.Context())) }); n >= 500 {
			w.t.Errorf("%v allocations for one look", n)
		}
	})
}

func TestClockJumpOrRecoveryRequiresApproval(t *testing.T) {
	for reason, trigger := range map[string]func(*harness){
		"for 400d":  func(w *harness) { w.jump = 400 * day },
		"for 300d":  func(w *harness) { w.jump = -300 * day },
		"recovered": func(w *harness) { w.do(`raise_incarnation {incarnation: 2 node_id: "n"}`) },
	} {
		withHarness(t, func(w *harness, k Keeper) {
			w.push("a/x", "old", 1)
			w.push("a/x", "new", 9)
			saved := w.approval()
			trigger(w)
			_ = k.retain(w.t.Context()) // no entry has the new time yet, so only the state machine can reject the run
			w.passDay()
			if _, err := w.Propose(w.t.Context(), saved); err == nil || !strings.Contains(err.Error(), reason+": create a new plan") {
				w.t.Errorf("a plan from before: %v", err)
			}
			w.do(`begin_run {repositories: "a/**"}`)
			w.must(k.retain(w.t.Context()))
			w.want("[0]", reason)
			w.do("%s", prototext.Format(w.approval()))
			w.passDay()
			w.must(k.retain(w.t.Context()))
			w.want("[1 0 0]", "")
		})
	}
}

func TestNextLeaderResumesRetentionRun(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		w.push("a/x", "old", 12)
		w.push("a/x", "new", 108)
		w.passDay()
		if w.loseLeaderAt = 1; k.retain(w.t.Context()) == nil {
			w.t.Fatal("no leader was lost")
		}
		w.want("[10]", "")
		w.must(k.retain(w.t.Context()))
		w.want("[12]", "")
	})
}

func TestNextRunSkipsRestoredTags(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		life := w.index + 1
		w.push("a/x", "new", 9)
		w.do(`restore_content {repository: "a/x" life: %d tags {tag: "old-0" digest: "%s"}}`, life, image)
		w.passDay()
		for _, runs := range []string{"[0]", "[1 0]"} {
			w.passDay()
			w.must(k.retain(w.t.Context()))
			w.want(runs, "")
		}
	})
}

func TestTidyWritesOnlyWhenWorkIsDue(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		written := func() uint64 {
			before := w.index
			ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
			defer cancel()
			w.must(k.Tidy(ctx))
			return w.index - before
		}
		w.push("a/x", "new", 150)
		w.do(`delete_manifest {repository: "a/x" digest: "%s"}`, image)
		time.Sleep(12 * day)
		for _, want := range []uint64{0, 2, 0} {
			if w.passDay(); written() != want {
				w.t.Fatalf("after %v: expected %d steps", time.Since(w.begun), want)
			}
		}
	})
}

func TestRetentionSkipsFreezeUntilItExpires(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		for _, repository := range []string{"a/x", "b/x"} {
			w.push(repository, "v", 10)
			w.push(repository, "old", 1)
		}
		w.do(`set_freeze {repositories: "a/**" reason: "audit" ttl: %d}`, day+time.Minute)
		w.passDay()
		w.must(k.retain(w.t.Context()))
		w.want("[1]", "")
		for _, frozen := range []bool{true, false} {
			w.must(k.tidy(w.t.Context()))
			if err := w.View(w.t.Context(), meta.Read{}, func(v *meta.View) error { return v.Frozen("a/x") }); (err != nil) != frozen {
				w.t.Errorf("got %v, expected frozen: %t", err, frozen)
			}
			time.Sleep(time.Minute)
		}
		w.passDay()
		w.must(k.retain(w.t.Context()))
		w.want("[1 1]", "")
	})
}
