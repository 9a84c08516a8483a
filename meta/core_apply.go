package meta

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/internal/applyhook"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ErrFormat means that this release is too old for the data that it was given. The node must stop, because it would
// otherwise diverge from the others (META-2, META-7).
var ErrFormat = errors.New("not supported by this release of Pontoon: install a newer release")

// entryFormat is the newest encoding of metav1.Entry that this release supports.
const entryFormat = 1

// LogEntry is a Raft log entry as it is passed to Apply.
type LogEntry struct {
	Index, Term uint64
	// Data is an encoded metav1.Entry. It is nil for Raft's internal entries, which only advance the applied index.
	Data []byte
	// Witness, if not nil, is stored with the entry, even if the entry is skipped. See State.Witness.
	Witness *metav1.Witness
}

// applyBatch is the state of one call of Apply, which writes all its entries in one store batch.
type applyBatch struct {
	state  *State
	batch  *kv.Batch
	txn    txn
	index  uint64
	term   uint64
	head   chainHash
	clock  *metav1.Clock
	system *metav1.System
	rules  *policy.Rules
	// verdicts is the admission policy, or nil if none was set.
	verdicts *metav1.VerdictPolicy
	// events counts the events of the current log entry.
	events uint32
	panics uint64
	// minDecoded is a version whose fields are decoded even if the cluster version is lower. It is 0 except for Replayer.
	minDecoded uint32
}

// Apply applies log entries in order and commits their writes atomically with the applied index. It returns one result
// for each command of each entry. Entries at or below Applied are skipped and have nil results.
//
// An error means that this node must stop (META-2): either the store failed (kv.IsError), or the log contains something
// that this release does not support (ErrFormat). No write of the call is then visible. The writes may still be durable,
// and are not applied twice.
func (s *State) Apply(entries []LogEntry) ([][]*metav1.Result, error) { return s.apply(entries, 0) }

func (s *State) apply(entries []LogEntry, minDecoded uint32) ([][]*metav1.Result, error) {
	s.applying.Lock()
	defer s.applying.Unlock()
	if s.isClosed() {
		return nil, ErrClosed
	}
	at, b := s.latest.Load(), s.newBatch()
	results, err := b.applyEntries(entries, minDecoded)
	if err != nil {
		return nil, errors.Join(err, b.batch.Discard())
	}
	w, err := s.addWitness(entries, b.batch)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("witness log entry %d: %w", b.index, err), b.batch.Discard())
	}
	if b.index == at.index && w == nil {
		return results, b.batch.Discard()
	}
	if err := b.commit(); err != nil {
		return nil, fmt.Errorf("apply up to log entry %d: %w", b.index, err)
	}
	if w != nil {
		s.witness.Store(proto.CloneOf(w))
	}
	return results, nil
}

// newBatch starts a batch at the latest state. The caller must hold s.applying.
func (s *State) newBatch() *applyBatch {
	at := s.latest.Load()
	b := &applyBatch{
		state: s, batch: s.backing.store.Batch(), index: at.index, term: at.term, head: at.head,
		clock: proto.CloneOf(at.clock), system: at.system, rules: at.rules, verdicts: at.verdicts,
	}
	b.txn.buf = writeBuffer{base: b.batch, writes: make(map[string]write)}
	b.txn.src = &b.txn.buf
	return b
}

// applyEntries applies the entries that follow the batch's index.
func (b *applyBatch) applyEntries(entries []LogEntry, minDecoded uint32) ([][]*metav1.Result, error) {
	if err := b.setMinDecoded(minDecoded); err != nil {
		return nil, err
	}
	results := make([][]*metav1.Result, len(entries))
	for i, e := range entries {
		if e.Index <= b.index {
			continue
		}
		r, err := b.applyEntry(e)
		if err != nil {
			return nil, fmt.Errorf("apply log entry %d: %w", e.Index, err)
		}
		results[i] = r
	}
	return results, b.setMinDecoded(0)
}

// applyEntry applies one log entry.
func (b *applyBatch) applyEntry(e LogEntry) ([]*metav1.Result, error) {
	at, passed := hashRecordIndex(b.index, e.Index)
	if passed && at < e.Index {
		if err := b.recordHash(at); err != nil {
			return nil, err
		}
	}
	before := b.head
	results, err := b.applyCommands(e)
	if err != nil {
		return nil, err
	}
	if applyhook.Observe != nil {
		applyhook.Observe(applyhook.Entry{Index: e.Index, Term: e.Term, Data: e.Data, Before: before, After: b.head})
	}
	b.index, b.term = e.Index, e.Term
	b.state.backing.recent.add(b.index, b.head)
	if passed && at == e.Index {
		return results, b.recordHash(at)
	}
	return results, nil
}

func (b *applyBatch) applyCommands(e LogEntry) ([]*metav1.Result, error) {
	if e.Data == nil {
		return nil, nil
	}
	var entry metav1.Entry
	decoder := b.decoder()
	if err := decoder.Unmarshal(e.Data, &entry); err != nil {
		return nil, fmt.Errorf("decode: %w: %w", err, ErrFormat)
	}
	if f := entry.GetFormat(); f != entryFormat {
		return nil, fmt.Errorf("entry format %d: %w", f, ErrFormat)
	}
	b.events = 0
	before, changed, revoked := b.clock, uint64(0), false
	if err := b.advanceClock(&entry); err != nil {
		return nil, err
	}
	results := make([]*metav1.Result, len(entry.GetCommands()))
	for i := range results {
		if decoder != b.decoder() { // the previous command changed the cluster version
			decoder = b.decoder()
			if err := decoder.Unmarshal(e.Data, &entry); err != nil {
				return nil, fmt.Errorf("decode: %w: %w", err, ErrFormat)
			}
		}
		r, err := b.applyCommand(e.Index, uint32(i), entry.GetCommands()[i])
		if err != nil {
			return nil, fmt.Errorf("command %d: %w", i, err)
		}
		results[i] = r
		changed = max(changed, b.txn.changed)
		revoked = revoked || b.txn.revokesAccess
	}
	if b.system.GetVersion() < version12 {
		return results, nil
	}
	return results, b.recordEntry(e, before, changed, revoked)
}

// advanceClock sets the cluster's clock from a log entry. Cluster time never goes backward (META-1).
func (b *applyBatch) advanceClock(e *metav1.Entry) error {
	clock := &metav1.Clock{ClusterTime: max(b.clock.GetClusterTime(), e.GetClusterTime()), WallTime: e.GetWallTime()}
	b.clock = clock
	if b.system.GetVersion() >= version12 {
		return nil // recordEntry writes the row.
	}
	value, err := encoding.Marshal(clock)
	if err != nil {
		return err
	}
	key := prefixKey(nil, rangeClock)
	b.head = b.head.extend([]write{{key: string(key), value: value}})
	return b.batch.Set(key, value)
}

// applyCommand applies one command atomically.
func (b *applyBatch) applyCommand(index uint64, n uint32, c *metav1.Command) (*metav1.Result, error) {
	if c.GetKind() == nil {
		return nil, fmt.Errorf("kind of command: %w", ErrFormat)
	}
	t := &b.txn
	t.index, t.clock, t.wall, t.env = index, b.clock.GetClusterTime(), b.clock.GetWallTime(), c.GetEnvelope()
	t.reset(b)
	var result *metav1.Result
	var err error
	if panicked := catchPanic(func() { result, err = b.execute(index, n, c) }); panicked != "" && t.err == nil {
		t.reset(b)
		result, err = b.panicResult(index, n, c, panicked)
	}
	if t.err != nil {
		return nil, t.err
	}
	if err != nil {
		return nil, err
	}
	return result, b.flushWrites()
}

// execute returns the result of c and leaves its writes in the buffer. A panic in the command becomes a rejection, so
// execute itself panics only in the bookkeeping around the command.
func (b *applyBatch) execute(index uint64, n uint32, c *metav1.Command) (*metav1.Result, error) {
	t := &b.txn
	from := origins{&t.change}
	if result := from.checkDuplicate(c); result != nil {
		return result, nil
	}
	var result *metav1.Result
	var err error
	panicked := catchPanic(func() { result, err = b.state.execute(t, c) })
	if t.err != nil {
		return nil, t.err
	}
	var rejection *Error
	switch {
	case panicked != "":
		t.reset(b)
		if result, err = b.panicResult(index, n, c, panicked); err != nil {
			return nil, err
		}
	case errors.As(err, &rejection):
		t.reset(b)
		result = &metav1.Result{Refusal: rejection.Proto()}
		if t.system.GetVersion() < version11 {
			result.Refusal.Detail = nil
		}
	case err != nil:
		return nil, err
	case result == nil:
		result = &metav1.Result{}
	}
	if len(t.buf.writes) > 0 && IsClientChange(c) {
		t.changed = index
	}
	result.Index = index
	from.storeResult(c, result)
	return result, nil
}

// flushWrites moves the command's writes from the buffer into the batch and the hash chain.
func (b *applyBatch) flushWrites() error {
	t := &b.txn
	if t.system.GetVersion() != b.system.GetVersion() {
		b.state.backing.cache.invalidateAll(b.index + 1)
	}
	b.events, b.system, b.rules, b.verdicts = t.events, t.system, t.rules, t.verdicts
	if len(t.buf.writes) == 0 {
		return nil
	}
	writes := t.buf.sorted()
	b.head = b.head.extend(writes)
	for _, w := range writes {
		var err error
		if w.del {
			err = b.batch.Delete([]byte(w.key))
		} else {
			err = b.batch.Set([]byte(w.key), w.value)
		}
		if err != nil {
			return err
		}
	}
	b.state.backing.cache.invalidate(writes, b.index+1)
	b.state.backing.overview.invalidate(writes, b.index+1)
	b.state.backing.images.record(writes, t.index)
	return nil
}

// recordHash stores the head of the hash chain as the hash at index, and deletes an old record.
func (b *applyBatch) recordHash(index uint64) error {
	value, err := encoding.Marshal(&metav1.Chain{Index: index, Sha256: b.head[:]})
	if err != nil {
		return err
	}
	if err := b.batch.Set(indexKey(nil, rangeHashRecord, index), value); err != nil {
		return err
	}
	if index <= hashRecordsKept*hashRecordInterval {
		return nil
	}
	return b.batch.Delete(indexKey(nil, rangeHashRecord, index-hashRecordsKept*hashRecordInterval))
}

// commit adds the applied index and the hash to the batch, commits it, and publishes the new state to views.
func (b *applyBatch) commit() error {
	applied, err := encoding.Marshal(&metav1.Applied{Index: b.index, Term: b.term})
	if err != nil {
		return errors.Join(err, b.batch.Discard())
	}
	chain, err := encoding.Marshal(&metav1.Chain{Index: b.index, Sha256: b.head[:]})
	if err != nil {
		return errors.Join(err, b.batch.Discard())
	}
	if err := b.batch.Set(prefixKey(nil, rangeApplied), applied); err != nil {
		return errors.Join(err, b.batch.Discard())
	}
	if err := b.batch.Set(prefixKey(nil, rangeChain), chain); err != nil {
		return errors.Join(err, b.batch.Discard())
	}
	if err := b.batch.Commit(); err != nil {
		return err
	}
	backing := b.state.backing
	snap, err := backing.store.Snapshot()
	if err != nil {
		return err
	}
	b.state.mu.Lock()
	backing.openSnapshots++
	b.state.mu.Unlock()
	b.state.panics.Add(b.panics)
	return b.state.publish(&readSnapshot{
		snap: snap, backing: backing, refs: 1, index: b.index, term: b.term, head: b.head, clock: b.clock, system: b.system, rules: b.rules,
		verdicts: b.verdicts,
	})
}
