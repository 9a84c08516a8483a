package raftlog

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestStartupReconcilesLogAndState covers the states in which a crash or an operator can leave the log and the state
// machine.
func TestStartupReconcilesLogAndState(t *testing.T) {
	witness := func(i, term uint64) *metav1.Witness { return &metav1.Witness{Index: i, Term: term} }
	for _, c := range []struct {
		name              string
		first, last, term uint64 // of the log
		stable            uint64 // current term
		witness           *metav1.Witness
		applied           uint64
		wantErr           string
		stub              uint64 // the log's only entry afterwards
	}{
		{name: "nothing at all"},
		{name: "first start after a bootstrap", first: 1, last: 1, term: 1, stable: 1},
		{name: "never witnessed", first: 1, last: 9, term: 2, stable: 2, applied: 9},
		{name: "state behind after a power cut", first: 1, last: 9, term: 2, stable: 2, witness: witness(3, 2), applied: 4},
		{name: "state at the end", first: 1, last: 9, term: 2, stable: 5, witness: witness(9, 2), applied: 9},
		{name: "compacted up to the witness", first: 6, last: 9, term: 2, stable: 2, witness: witness(5, 2), applied: 5},
		{name: "state lost", first: 6, last: 9, term: 2, stable: 2, wantErr: "replace this node"},
		{name: "state rolled back", first: 6, last: 9, term: 2, stable: 2, witness: witness(3, 2), applied: 3, wantErr: "replace this node"},
		{name: "log lost", witness: witness(5, 2), applied: 5, wantErr: "could vote twice"},
		{name: "log lost, never witnessed", applied: 5, wantErr: "could vote twice"},
		{name: "log of an older time", first: 1, last: 2, term: 1, stable: 1, witness: witness(5, 2), applied: 5, wantErr: "could vote twice"},
		{name: "end of the log lost", first: 1, last: 7, term: 2, stable: 2, witness: witness(5, 2), applied: 9, wantErr: "acknowledged entries were lost"},
		{name: "crash after an install, log empty", stable: 3, witness: witness(5, 2), applied: 5, stub: 5},
		{name: "crash after an install, log behind", first: 1, last: 3, term: 1, stable: 3, witness: witness(5, 2), applied: 5, stub: 5},
		{name: "crash after an install, log diverged", first: 1, last: 9, term: 1, stable: 3, witness: witness(5, 2), applied: 5, stub: 5},
	} {
		t.Run(c.name, func(t *testing.T) {
			logs := memoryLog(t, c.first, c.last, c.term)
			if c.stable > 0 {
				if err := logs.SetUint64([]byte(TermKey), c.stable); err != nil {
					t.Fatal(err)
				}
			}
			err := Mend(logs, c.witness, c.applied)
			if c.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), c.wantErr) {
					t.Fatalf("got %v, want %q", err, c.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			first, last := c.first, c.last
			if c.stub > 0 {
				first, last = c.stub, c.stub
				var l raft.Log
				if err := logs.GetLog(c.stub, &l); err != nil || l.Type != raft.LogNoop || l.Term != c.witness.GetTerm() {
					t.Errorf("the stub is %+v, %v", l, err)
				}
			}
			gotFirst, _ := logs.FirstIndex()
			gotLast, _ := logs.LastIndex()
			if gotFirst != first || gotLast != last {
				t.Errorf("the log holds %d to %d, want %d to %d", gotFirst, gotLast, first, last)
			}
		})
	}
}
