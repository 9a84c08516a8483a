package backup

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// replayEntries and replayBytes limit the size of one batch of applied entries.
	replayEntries = 256
	replayBytes   = 4 << 20
	// lookAheadBytes limits the entries that are held while the log is searched for the next recorded hash.
	lookAheadBytes = 4 * segmentBytes
)

// Target is the point in time to restore. At most one field is set. The zero value means the end of the archive.
type Target struct {
	// Index is the last log entry to apply.
	Index uint64
	// WallTime is a time in Unix nanoseconds. Replay stops before the first entry with a later timestamp.
	WallTime int64
}

// String describes the target for messages.
func (t Target) String() string {
	switch {
	case t.Index != 0:
		return fmt.Sprintf("index %d", t.Index)
	case t.WallTime != 0:
		return formatTime(t.WallTime)
	}
	return "the latest archived time"
}

// formatTime formats a time in Unix nanoseconds for messages.
func formatTime(wall int64) string { return time.Unix(0, wall).UTC().Format(time.RFC3339) }

// Progress is the progress of Load. Rows is the number of snapshot bytes read out of Size, and Entries is the number of
// log entries applied.
type Progress struct {
	Rows, Size int64
	Entries    int64
}

// Loaded describes the state that Load has written to a store.
type Loaded struct {
	Snapshot *Manifest
	// System is the row that describes the cluster.
	System *metav1.System
	// Index, Term and WallTime describe the last entry applied to the state.
	Index, Term uint64
	WallTime    int64
	// Replayed is the number of log entries that were applied after the snapshot.
	Replayed int64
	// Regional is true if the cluster had a store in each region. No single store is then known to have all layers.
	Regional bool
	// Revoked is the wall time of the last change that may have revoked access, or 0 if none is recorded.
	Revoked int64
	// reachedEnd is true if the log was read to its end.
	reachedEnd bool
}

// Load fills an empty store with the state at the target, by importing the snapshot and replaying the log. It verifies
// all data before using it, and checks the result against the hash chain (META-9). It returns ErrUnreached if the archive
// ends before the target. After an error, the store holds a partial state and must be discarded. progress may be nil.
func Load(ctx context.Context, s *Snapshot, store *kv.Store, to Target, progress func(Progress)) (_ *Loaded, err error) {
	l := &loader{ctx: ctx, snapshot: s, to: to, progress: progress, status: Progress{Size: s.Manifest().Size}}
	if err := l.importSnapshot(store); err != nil {
		return nil, fmt.Errorf("load backup: %w", err)
	}
	if l.state, err = meta.Open(store); err != nil {
		return nil, fmt.Errorf("load backup: %w", err)
	}
	defer func() { err = errors.Join(err, l.state.Close()) }()
	if err := l.checkManifest(); err != nil {
		return nil, fmt.Errorf("load backup: %w", err)
	}
	if to.WallTime != 0 && s.Log() != nil {
		if err := l.checkClock(s.Log()); err != nil {
			return nil, err
		}
	}
	l.lastGood = s.Manifest().Index
	if err := l.replay(); err != nil {
		return nil, &replayError{cause: err, lastGood: l.lastGood, unreadable: l.unreadable}
	}
	if err := l.checkReached(); err != nil {
		return nil, err
	}
	at := l.result()
	v := l.state.View()
	defer v.Close()
	at.Regional = v.RegionStores().Enabled()
	clock, _, _ := v.Timelines() // The next call returns the error.
	at.Revoked = clock.GetRevokedWallTime()
	at.System, err = v.System()
	return at, err
}

type loader struct {
	ctx      context.Context // the context of the call of Load
	snapshot *Snapshot
	to       Target
	progress func(Progress)
	status   Progress
	state    *meta.State
	// replayer applies entries to state. See chooseReplayers.
	replayer func([]meta.LogEntry) ([][]*metav1.Result, error)
	// pending holds the entries that were read but not yet applied, and pendingBytes is their size.
	pending      []meta.LogEntry
	pendingBytes int
	// passedTarget is set when an entry beyond the target is read.
	passedTarget bool
	// lastGood and unreadable are copied into a replayError.
	lastGood   uint64
	unreadable bool
}

// replayError is a failure to replay a log that is valid up to the index lastGood. unreadable is true if the next entry
// could not be read.
type replayError struct {
	cause      error
	lastGood   uint64
	unreadable bool
}

func (e *replayError) Error() string {
	if e.unreadable {
		return fmt.Sprintf("%v; everything before it is intact. A running cluster needs only a new backup. "+
			"If the cluster is lost, restore to index %d instead", e.cause, e.lastGood)
	}
	return e.cause.Error()
}

func (e *replayError) Unwrap() error { return e.cause }

// IntactThrough returns the last index that can be loaded despite an error of Load, and the damage after it. The index is 0
// unless the error is in the log.
func IntactThrough(err error) (index uint64, damage error) {
	if broken := new(replayError); errors.As(err, &broken) {
		return broken.lastGood, broken.cause
	}
	return 0, err
}

func (l *loader) reportProgress() {
	if l.progress != nil {
		l.progress(l.status)
	}
}

// trackProgress returns a reader that reports the bytes read as progress.
func (l *loader) trackProgress(from io.Reader) io.Reader {
	return readerFunc(func(p []byte) (int, error) {
		n, err := from.Read(p)
		l.status.Rows += int64(n)
		l.reportProgress()
		return n, err
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (l *loader) importSnapshot(store *kv.Store) error {
	if m := l.snapshot.Manifest(); m.CommandVersion > meta.NewestVersion {
		return fileError(l.snapshot.source.fullName(manifestName), ErrNewerFormat, "command version %d, this release reads %d",
			m.CommandVersion, meta.NewestVersion)
	}
	rows := l.snapshot.Rows(l.ctx)
	return errors.Join(meta.Import(store, l.trackProgress(rows)), rows.Close())
}

// checkManifest checks that the imported state matches the snapshot's manifest.
func (l *loader) checkManifest() error {
	m, v := l.snapshot.Manifest(), l.state.View()
	defer v.Close()
	system, err := v.System()
	if err != nil {
		return err
	}
	file := l.snapshot.source.fullName(manifestName)
	if v.Index() != m.Index || v.Term() != m.Term || hex.EncodeToString(v.Hash()) != m.Chain {
		return fileError(file, ErrAltered,
			"it names index %d of term %d, but its rows are from index %d, term %d, or from a different history",
			m.Index, m.Term, v.Index(), v.Term())
	}
	if system.GetClusterId() != m.ClusterID || system.GetIncarnation() != m.Incarnation || system.GetEpoch() != m.Epoch {
		return fileError(file, ErrOtherCluster, "it names cluster %s, incarnation %d, but its rows are from %s, %d",
			m.ClusterID, m.Incarnation, system.GetClusterId(), system.GetIncarnation())
	}
	return nil
}

// replay applies the log entries after the snapshot, up to the target.
func (l *loader) replay() error {
	log, from := l.snapshot.Log(), l.snapshot.Manifest().Index
	if log == nil || (l.to.Index != 0 && l.to.Index <= from) {
		return nil
	}
	return l.replayFrom(log, from)
}

// replayFrom applies the entries after the index from, up to the target.
func (l *loader) replayFrom(log *Log, from uint64) error {
	l.replayer = l.state.Apply
	for e, err := range l.chooseReplayers(log.Entries(l.ctx, from, 0)) {
		if err != nil {
			return l.handleReadError(err)
		}
		if l.isBeyondTarget(e.LogEntry) {
			l.passedTarget = true
			break
		}
		l.pending = append(l.pending, e.LogEntry)
		l.pendingBytes += len(e.Data)
		if e.Chain != nil || len(l.pending) >= replayEntries || l.pendingBytes >= replayBytes {
			if err := l.apply(); err != nil {
				return err
			}
		}
		if _, hash := l.state.Hash(); e.Chain != nil && !bytes.Equal(hash, e.Chain) {
			return fmt.Errorf("replay log: %w", fileError(logFolder(log.clusterID, log.incarnation), ErrAltered,
				"after entry %d the state differs from the cluster's: a segment is from a different history", e.Index))
		}
		if e.Chain != nil {
			l.lastGood = e.Index
		}
		if e.Index == l.to.Index {
			break
		}
	}
	return l.apply()
}

// chooseReplayers yields entries unchanged. Before it yields the entries up to a recorded hash, it sets l.replayer for them. A
// target between two hashes thus also gets the state that the cluster had.
func (l *loader) chooseReplayers(entries iter.Seq2[Entry, error]) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		var held []meta.LogEntry
		var size int
		flush := func() bool {
			for _, e := range held {
				if !yield(Entry{LogEntry: e}, nil) {
					return false
				}
			}
			held, size = nil, 0
			return true
		}
		for e, err := range entries {
			if err == nil && e.Chain == nil && size < lookAheadBytes {
				held, size = append(held, e.LogEntry), size+len(e.Data)
				continue
			}
			if e.Chain != nil {
				l.replayer = l.state.Replayer(slices.Concat(l.pending, held, []meta.LogEntry{e.LogEntry}), e.Chain)
			}
			if !flush() || !yield(e, err) {
				return
			}
		}
		flush()
	}
}

// handleReadError applies the entries read so far, to find the last index that can be restored despite err.
func (l *loader) handleReadError(err error) error {
	if applyErr := l.apply(); applyErr != nil {
		return applyErr
	}
	l.lastGood, _ = l.state.Applied()
	l.unreadable = !errors.Is(err, crypt.ErrNoKey) // With the key, nothing is lost.
	return fmt.Errorf("replay log: %w", err)
}

// isBeyondTarget reports whether an entry is later than the target. If the target index is internal to Raft and has no
// entry, replay stops at the next entry.
func (l *loader) isBeyondTarget(e meta.LogEntry) bool {
	if l.to.Index != 0 {
		return e.Index > l.to.Index
	}
	if l.to.WallTime == 0 || len(e.Data) == 0 {
		return false
	}
	var entry metav1.Entry
	// Leave it to Apply to reject an entry that cannot be decoded.
	return proto.Unmarshal(e.Data, &entry) == nil && entry.GetWallTime() > l.to.WallTime
}

func (l *loader) apply() error {
	if len(l.pending) == 0 {
		return nil
	}
	if l.ctx.Err() != nil {
		return context.Cause(l.ctx)
	}
	if _, err := l.replayer(l.pending); err != nil {
		return fmt.Errorf("replay log: %w", err)
	}
	l.status.Entries += int64(len(l.pending))
	l.pending, l.pendingBytes = l.pending[:0], 0
	l.reportProgress()
	return nil
}

func (l *loader) result() *Loaded {
	v := l.state.View()
	defer v.Close()
	return &Loaded{
		Snapshot:   l.snapshot.Manifest(),
		Index:      v.Index(),
		Term:       v.Term(),
		WallTime:   v.WallTime(),
		Replayed:   l.status.Entries,
		reachedEnd: l.to == Target{},
	}
}

// checkReached returns an error if the archive ended before the target, because lost entries cannot be distinguished from
// entries that never existed.
func (l *loader) checkReached() error {
	at := l.result()
	missedIndex := l.to.Index != 0 && at.Index != l.to.Index
	missedTime := l.to.WallTime != 0 && at.WallTime != l.to.WallTime
	short := missedIndex || missedTime
	if !short || l.passedTarget {
		return nil
	}
	detail := "the archive ends at"
	if l.snapshot.Log() == nil {
		detail = "a backup file has no log, and this file is at"
	}
	return fmt.Errorf("%s %w: %s index %d, %s", l.to, ErrUnreached, detail, at.Index, formatTime(at.WallTime))
}
