package raftlog

import (
	"fmt"

	"github.com/hashicorp/raft"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The live state serves as Raft's snapshot. Its witness row is the snapshot metadata: the last included index i, its term
// and the configuration. After a restart, Raft replays the entries after i, and the state skips those that it has already
// applied.
//
//	log     |first ........................ last|
//	state   ..................... applied
//	witness ........... i
//
// The invariants are first ≤ i + 1 (no entries are missing between state and log) and applied ≤ last (a node syncs
// its log before it applies). i exceeds applied only by entries that never reach the state, such as Raft's barriers.

// TermKey is the key of the current term in Raft's stable store.
const TermKey = "CurrentTerm"

// Mend checks the log and the stable store against the state before Raft starts. If starting would lose or invent
// entries, it returns an error that tells the operator what to do. It repairs the only legitimate mismatch, which is left
// by a crash between installing a snapshot and clearing the log.
func Mend(logs *Store, w *metav1.Witness, applied uint64) error {
	first, err := logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("read first index of the log: %w", err)
	}
	last, err := logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read last index of the log: %w", err)
	}
	if first > w.GetIndex()+1 {
		return fmt.Errorf("the log begins at entry %d but the state only reaches entry %d: the state was lost or rolled back; "+
			"do not copy files back, replace this node: empty its data directory and let it join as a new node", first, w.GetIndex())
	}
	term, err := logs.GetUint64([]byte(TermKey))
	if err != nil && err.Error() != "not found" { // the library identifies this error by its text
		return fmt.Errorf("read current term: %w", err)
	}
	votesLost := term < w.GetTerm() || (last == 0 && term == 0)
	if applied > 0 && votesLost {
		return fmt.Errorf("the state has applied entry %d but the log and its votes are lost (term %d, the state's is %d): "+
			"the node could vote twice; replace it: empty its data directory and let it join as a new node", applied, term, w.GetTerm())
	}
	if w.GetIndex() > 0 {
		if last, err = repairLog(logs, w, first, last); err != nil {
			return err
		}
	}
	if applied > last {
		return fmt.Errorf("the state has applied entry %d but the log ends at %d: acknowledged entries were lost from the log; "+
			"replace this node: empty its data directory and let it join as a new node", applied, last)
	}
	return nil
}

// repairLog clears a log that does not continue from the witness, and writes a placeholder for the witness's entry so
// that the leader's next consistency check succeeds. It returns the log's last index.
func repairLog(logs *Store, w *metav1.Witness, first, last uint64) (uint64, error) {
	if last >= w.GetIndex() && first <= w.GetIndex() {
		var at raft.Log
		if err := logs.GetLog(w.GetIndex(), &at); err != nil {
			return 0, fmt.Errorf("read entry %d, which the state records: %w", w.GetIndex(), err)
		}
		if at.Term == w.GetTerm() {
			return last, nil
		}
	} else if first == w.GetIndex()+1 {
		return last, nil // compacted exactly up to the witness
	}
	if last > 0 {
		if err := logs.DeleteRange(first, last); err != nil {
			return 0, fmt.Errorf("wipe log: %w", err)
		}
	}
	stub := &raft.Log{Index: w.GetIndex(), Term: w.GetTerm(), Type: raft.LogNoop}
	if err := logs.StoreLog(stub); err != nil {
		return 0, fmt.Errorf("write stub entry %d: %w", stub.Index, err)
	}
	return stub.Index, nil
}
