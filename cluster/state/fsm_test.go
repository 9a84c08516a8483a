package state

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestACompactionIsDurableBeforeRaftDeletes checks that after Create returns, a power failure leaves a state that
// contains, and has a witness for, all entries that Raft may delete.
func TestACompactionIsDurableBeforeRaftDeletes(t *testing.T) {
	for _, percent := range []int{0, 50} {
		memory := kv.NewMemory()
		store, err := kv.Open("state", kv.Options{Memory: memory})
		if err != nil {
			t.Fatal(err)
		}
		state, err := meta.Open(store)
		if err != nil {
			t.Fatal(err)
		}
		f := &FSM{state: state, fail: func(err error) { t.Error(err) }}
		config := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}}
		f.ApplyBatch([]*raft.Log{{Index: 1, Term: 2, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(config)}})
		for i := uint64(2); i <= 40; i++ {
			f.ApplyBatch([]*raft.Log{{Index: i, Term: 2, Type: raft.LogCommand, Data: entryAt(t, 1)}})
		}
		s := &snapshotStore{state: state, fail: f.fail}
		if _, err := s.Create(1, 41, 3, config, 1, nil); err != nil { // entry 41 is internal to Raft
			t.Fatal(err)
		}
		after, err := kv.Open("state", kv.Options{Memory: memory.Crash(percent, 1)})
		if err != nil {
			t.Fatal(err)
		}
		again, err := meta.Open(after)
		if err != nil {
			t.Fatal(err)
		}
		if at, _ := again.Applied(); at != 40 || again.Witness().GetIndex() != 41 || again.Witness().GetTerm() != 3 {
			t.Errorf("%d %%: after the power cut the state is at %d and witnesses %v", percent, at, again.Witness())
		}
		if err := errors.Join(again.Close(), after.Close(), state.Close(), store.Close()); err != nil {
			t.Error(err)
		}
	}
}

func TestFailedWitnessWriteIsFatal(t *testing.T) {
	var failed error
	s := &snapshotStore{state: &brokenState{err: errors.New("disk on fire")}, fail: func(err error) { failed = err }}
	if _, err := s.Create(1, 5, 1, raft.Configuration{}, 1, nil); err == nil || failed == nil {
		t.Errorf("got %v, the node's end is %v", err, failed)
	}
}

// TestAnOlderWitnessNeverReplacesALaterOne covers a compaction that passes an index older than the state's current
// witness.
func TestAnOlderWitnessNeverReplacesALaterOne(t *testing.T) {
	store, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	state, err := meta.Open(store)
	if err != nil {
		t.Fatal(err)
	}
	later := &metav1.Witness{Index: 9, Term: 2, Configuration: []byte("new"), ConfigurationIndex: 9}
	if _, err := state.Apply([]meta.LogEntry{{Index: 9, Term: 2, Witness: later}}); err != nil {
		t.Fatal(err)
	}
	if err := state.SetWitness(&metav1.Witness{Index: 8, Term: 1, Configuration: []byte("old")}); err != nil {
		t.Fatal(err)
	}
	if w := state.Witness(); w.GetIndex() != 9 || string(w.GetConfiguration()) != "new" {
		t.Errorf("got %v", w)
	}
	if err := errors.Join(state.Close(), store.Close()); err != nil {
		t.Error(err)
	}
}

func TestRaftStartsFromTheWitness(t *testing.T) {
	config := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}}
	w := &metav1.Witness{Index: 7, Term: 3, Configuration: raft.EncodeConfiguration(config), ConfigurationIndex: 2}
	list, err := (&snapshotStore{state: &brokenState{witness: w}}).List()
	if err != nil || len(list) != 1 {
		t.Fatal(list, err)
	}
	if m := list[0]; m.Index != 7 || m.Term != 3 || m.ConfigurationIndex != 2 || len(m.Configuration.Servers) != 2 {
		t.Errorf("got %+v", m)
	}
	for _, none := range []*metav1.Witness{nil, {}} {
		if list, err := (&snapshotStore{state: &brokenState{witness: none}}).List(); err != nil || list != nil {
			t.Errorf("nothing witnessed: got %v, %v", list, err)
		}
	}
}

// brokenState records the entries that it receives, and fails on demand.
type brokenState struct {
	err     error
	applied []meta.LogEntry
	witness *metav1.Witness
}

func (s *brokenState) Apply(entries []meta.LogEntry) ([][]*metav1.Result, error) {
	if s.err != nil {
		return nil, s.err
	}
	s.applied = append(s.applied, entries...)
	if w := entries[len(entries)-1].Witness; w != nil {
		s.witness = w
	}
	return make([][]*metav1.Result, len(entries)), nil
}

func (s *brokenState) Witness() *metav1.Witness { return s.witness }

func (s *brokenState) SetWitness(w *metav1.Witness) error {
	if s.err != nil {
		return s.err
	}
	s.witness = w
	return nil
}

func TestStorageErrorIsFatal(t *testing.T) {
	s := &brokenState{err: errors.New("disk on fire")}
	var failed error
	f := &FSM{state: s, fail: func(err error) { failed = err }}
	response := f.ApplyBatch([]*raft.Log{{Index: 1, Type: raft.LogCommand}})[0]
	if _, isErr := response.(error); !isErr || failed == nil {
		t.Errorf("the answer is %v, the node's end %v", response, failed)
	}
	s.err = nil
	if response := f.ApplyBatch([]*raft.Log{{Index: 2, Type: raft.LogCommand}})[0]; response == nil || len(s.applied) > 0 {
		t.Error("an entry was applied after one was left out")
	}
}

func TestWitnessIsStoredForConfigurationsAndPeriodically(t *testing.T) {
	s := &brokenState{}
	f := &FSM{state: s, fail: func(err error) { t.Error(err) }}
	f.ApplyBatch([]*raft.Log{{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: []byte("c")}, {Index: 2, Term: 1, Type: raft.LogCommand}})
	if s.witness.GetIndex() != 2 || s.witness.GetConfigurationIndex() != 1 || s.applied[0].Data != nil {
		t.Errorf("got %v", s.witness)
	}
	f.ApplyBatch([]*raft.Log{{Index: 3, Term: 2, Type: raft.LogCommand}})
	if s.witness.GetIndex() != 2 {
		t.Error("witnessed every entry")
	}
	f.ApplyBatch([]*raft.Log{{Index: 4, Term: 2, Type: raft.LogCommand, Data: make([]byte, witnessBytes-10)}})
	if s.witness.GetIndex() != 2 {
		t.Error("witnessed too few bytes")
	}
	f.ApplyBatch([]*raft.Log{{Index: 5, Term: 2, Type: raft.LogCommand, Data: make([]byte, 10)}})
	if s.witness.GetIndex() != 5 {
		t.Error("many bytes were not witnessed")
	}
	f.ApplyBatch([]*raft.Log{{Index: 5 + witnessEvery, Term: 2, Type: raft.LogCommand}})
	if s.witness.GetIndex() != 5+witnessEvery || s.witness.GetTerm() != 2 || string(s.witness.GetConfiguration()) != "c" {
		t.Errorf("got %v", s.witness)
	}
}

func TestInvalidArchivePathsAreRejected(t *testing.T) {
	for _, bad := range []string{"", ".", "..", "../x", "/etc/x", "a/b", `a\b`, ".hidden", "a\x00b", "ü", strings.Repeat("x", 101)} {
		if checkFileName(bad) == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
	if err := Unpack(bytes.NewReader(nil), filepath.Join(t.TempDir(), "no", "such")); err == nil {
		t.Error("unpacked into a folder that cannot be made")
	}
}

// entryAt returns an entry without commands, which only advances the clock.
func entryAt(t testing.TB, clock int64) []byte {
	t.Helper()
	data, err := proto.Marshal(&metav1.Entry{Format: 1, ClusterTime: clock, WallTime: 1})
	if err != nil {
		t.Error(err)
	}
	return data
}
