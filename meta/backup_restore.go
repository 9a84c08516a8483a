package meta

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// restoreIndexes is how far a restore advances the log index. It exceeds any index that the old cluster can have
	// reported after the restored point, so that none of its revisions is used again.
	restoreIndexes = 1 << 32
	// restoreTime is how far a restore advances cluster time, so that the deadlines that the old cluster reported pass
	// soon.
	restoreTime = 24 * hour
	// maxEarlierRestores limits Restored.earlier.
	maxEarlierRestores = 100
)

// ErrUnrestored is returned for a store in which a Restore did not finish. Its contents must not be used.
var ErrUnrestored = errors.New("an earlier restore into this directory did not finish: start again with an empty directory")

// Restoration describes the new cluster that a Restore creates.
type Restoration struct {
	// ClusterID, Epoch and Life must be new random values.
	ClusterID, Epoch, Life string
	// NodeID is the first node. Configuration is the encoded Raft configuration, with that node as the only voter.
	NodeID        string
	Configuration []byte
	// WallTime is the time of the restore, for display.
	WallTime int64
	// Newest, if not nil, holds a later state of the same cluster. Its access rules and other security state replace the
	// restored ones, and so does its cluster version.
	Newest *kv.Store
	// Region, if not empty, makes the store at Location the cluster's only regional store. It must have all layers.
	Region, Location string
}

// Restore turns the state in store, as Import and Apply left it, into the state of a new cluster. It keeps all pushed
// content and deletes what belonged to the old cluster's nodes, such as nodes, origins, locks, uploads, garbage
// collection cycles and backups. The storage keys of uploads are marked for deletion. The index, term and clock advance,
// and the state's witness records the new index and term. The new cluster is paused (View.Paused). Memory use does not
// grow with the state.
//
// An interrupted Restore cannot be resumed: opening the store fails with ErrUnrestored.
func Restore(store *kv.Store, to Restoration) (err error) {
	snap, err := store.Snapshot()
	if err != nil {
		return fmt.Errorf("restore state: %w", err)
	}
	defer func() { err = errors.Join(err, snap.Close()) }()
	r, err := newRestorer(store, snap, to)
	if err != nil {
		return fmt.Errorf("restore state: %w", err)
	}
	for _, step := range r.steps() {
		step()
		r.flush()
	}
	r.fail(r.batch.Discard())
	if r.err == nil {
		r.fail(store.Sync())
	}
	if r.err != nil {
		return fmt.Errorf("restore state: %w", r.err)
	}
	return nil
}

// RestoreSources returns the sources of the restores that have led to a cluster, newest first.
func RestoreSources(s *metav1.System) []*metav1.Restored {
	if s.GetRestored() == nil {
		return nil
	}
	return append([]*metav1.Restored{s.GetRestored()}, s.GetRestored().GetEarlier()...)
}

// InLineage reports whether clusterID is the ID of s, or of one of its RestoreSources.
func InLineage(s *metav1.System, clusterID string) bool {
	isSource := func(r *metav1.Restored) bool { return r.GetClusterId() == clusterID }
	return clusterID == s.GetClusterId() || slices.ContainsFunc(RestoreSources(s), isSource)
}

// restorer holds the state of one Restore.
type restorer struct {
	rewriter
	to     Restoration
	system *metav1.System
	// old is the restored cluster time and clock the new one. from is the restored index. The new cluster starts at index
	// and term.
	old, clock  int64
	from, index uint64
	term        uint64
	wall        int64
	// version is the cluster version of the newest state. A lower version would not enforce all of its rules and revocations.
	version uint32
	// delegatedRules are the retention rules that project admins keep when the restore raises the version.
	delegatedRules []string
	// upload caches the last upload that was read, because the storage keys of an upload are adjacent.
	uploadID string
	upload   *metav1.Upload
}

func newRestorer(store *kv.Store, snap *kv.Snapshot, to Restoration) (*restorer, error) {
	m, _, err := load(&backingStore{store: store})
	if err != nil {
		return nil, err
	}
	if err := m.snap.Close(); err != nil {
		return nil, err
	}
	switch {
	case m.system.GetClusterId() == "":
		return nil, errors.New("it contains no cluster")
	case m.index > math.MaxInt64 || m.term > math.MaxInt64 || m.clock.GetClusterTime() > math.MaxInt64-restoreTime:
		return nil, fmt.Errorf("index %d, term %d or clock %d cannot be increased", m.index, m.term, m.clock.GetClusterTime())
	case to.ClusterID == "" || to.ClusterID == m.system.GetClusterId() || !isEpoch(to.Epoch) || to.Epoch == m.system.GetEpoch() ||
		to.NodeID == "" || len(to.Configuration) == 0:
		return nil, errors.New("the new cluster needs an id and an epoch of its own, a node and a configuration")
	}
	return &restorer{
		rewriter: rewriter{
			rows:       rows{src: kvSource{snap}},
			store:      store,
			batch:      store.Batch(),
			head:       m.head,
			batchBytes: restoreBatchBytes,
		},
		to:     to,
		system: m.system,
		old:    m.clock.GetClusterTime(),
		clock:  m.clock.GetClusterTime() + restoreTime,
		from:   m.index,
		index:  m.index + restoreIndexes,
		term:   max(m.term, m.system.GetTerm()) + 1,
		wall:   m.clock.GetWallTime(),
	}, nil
}

// steps returns the steps of the restore in order. The first marks the store as unusable, and the last removes that mark
// in the batch that writes the new cluster's identity.
func (r *restorer) steps() []func() {
	return []func(){
		func() { r.set(prefixKey(nil, rangeRestoring), nil) },
		r.renewManifests, r.renewGraces, r.rewriteObjects,
		func() { // after rewriteObjects, which reads the uploads
			for _, prefix := range prefixesRestoredBy(restoreDrop) {
				r.drop(prefix)
			}
		},
		r.renewDepartures, r.dropNodeCursors, r.copyNewestRanges, r.writeRegionStore, r.writeIdentity,
	}
}

// inGrace reports whether a grace period that began at since was running at the restored point.
//
// Such content gets a new grace period (GC-8). A client that was told that it exists may retry an interrupted push, and
// the jump of the clock would otherwise expire it. Expired grace periods stay expired.
func (r *restorer) inGrace(since int64) bool {
	return r.old-since < r.system.GetSettings().GetGrace()
}

func (r *restorer) renewManifests() {
	row := &metav1.Manifest{}
	r.each(rangeManifest, row, func(key []byte) {
		if r.inGrace(row.GetConfirmed()) {
			row.Confirmed = r.clock + max(0, row.GetConfirmed()-r.old) // imported content keeps the rest of AdoptedStay
			r.put(key, row)
		}
	})
}

func (r *restorer) renewGraces() {
	row := &metav1.Grace{}
	r.each(rangeGrace, row, func(key []byte) {
		if r.inGrace(row.GetSince()) {
			row.Since = r.clock
			r.put(key, row)
		}
	})
}

func (r *restorer) renewDepartures() {
	row := &metav1.Departed{}
	r.each(rangeDeparted, row, func(key []byte) {
		if r.inGrace(row.GetSince()) {
			row.Since = r.clock
			r.put(key, row)
		}
	})
}

// dropNodeCursors deletes the event cursors of the old nodes. Leader jobs continue from theirs.
func (r *restorer) dropNodeCursors() {
	r.each(rangeCursor, &metav1.Cursor{}, func(key []byte) {
		if node, _ := cutName(key[1:]); node != "" {
			r.del(key)
		}
	})
}

// rewriteObjects marks the storage keys of open uploads for deletion. Keys that are already marked keep their remaining
// delay, because it covers download URLs that clients hold, which a jump of the clock does not invalidate (GC-6).
//
// An upload's key is marked at the new index, not at the restored one. The key may be live in later states of the old
// cluster, so its deletion must raise the ownership marker above all of those states (GC-9).
func (r *restorer) rewriteObjects() {
	row := &metav1.Object{}
	r.each(rangeObject, row, func(key []byte) {
		switch s := row.GetState().(type) {
		case *metav1.Object_Uploading:
			_, rest := cutName(key[1:])
			name, _ := cutName(rest)
			c := r.abandonedObject(s.Uploading.GetUpload(), name)
			c.Index, c.NotBefore = r.index, r.clock+r.system.GetSettings().GetDeleteDelay()
			r.put(key, &metav1.Object{State: &metav1.Object_Condemned{Condemned: c}})
		case *metav1.Object_Condemned:
			s.Condemned.NotBefore += r.clock - r.old
			r.put(key, row)
		}
	})
}

// abandonedObject returns the size that an upload has stored under a key, and the multipart upload to abort there.
func (r *restorer) abandonedObject(id, key string) *metav1.Condemned {
	if r.upload == nil || r.uploadID != id {
		r.upload, r.uploadID = &metav1.Upload{}, id
		r.read(nameKey(nil, rangeUpload, id), r.upload)
	}
	c := &metav1.Condemned{}
	if key == r.upload.GetMultipartKey() {
		c.Size, c.MultipartIds = partsSize(r.upload.GetParts()), []string{r.upload.GetMultipartId()}
	}
	for _, p := range r.upload.GetPieces() {
		if p.GetKey() == key {
			c.Size = p.GetSize()
		}
	}
	return c
}

// copyNewestRanges copies the key ranges with restoreNewest from the newest state. A restore must not undo a revocation,
// shorten the retention of the audit log, or bring back an outdated certificate.
func (r *restorer) copyNewestRanges() {
	if r.to.Newest == nil {
		return
	}
	m, _, err := load(&backingStore{store: r.to.Newest})
	if err != nil {
		r.fail(err)
		return
	}
	newest := &rows{src: kvSource{m.snap}}
	defer func() { r.fail(errors.Join(newest.err, m.snap.Close())) }()
	if id := m.system.GetClusterId(); id != r.system.GetClusterId() {
		r.fail(fmt.Errorf("the access rules belong to cluster %q, and the state to %s", id, r.system.GetClusterId()))
		return
	}
	for _, prefix := range prefixesRestoredBy(restoreNewest) {
		r.drop(prefix)
		newest.scan(prefixKey(nil, prefix), nil, func(k, value []byte) bool {
			r.set(bytes.Clone(k), bytes.Clone(value))
			return r.err == nil
		})
	}
	r.version = m.system.GetVersion()
	r.system.CopyRevocations = m.system.GetCopyRevocations()
	if settings := r.system.GetSettings(); settings != nil && r.version >= version12 {
		copySafeguards(settings, m.system.GetSettings())
	}
	if previous := r.system.GetVersion(); previous < version12 && r.version >= version12 {
		r.set(renameUpgradeKey(), nil)
		r.delegatedRules = r.earlierDelegatedRules(m.rules, previous)
		r.recordProjectProxies(newest, m.rules)
	}
	r.rewriteTombstones(newest, m.rules)
	r.returnRevocations(newest)
	r.updateCreators(newest)
	r.revokeRemoteLogins(newest)
}

// recordProjectProxies fills rangeProjectProxy for a state from before version 12. The newest state decides for a proxy whose source
// it still allows, because an operator may have taken that proxy over before finalizing.
func (r *restorer) recordProjectProxies(newest *rows, rules *policy.Rules) {
	earlier := earlierProjectProxies(Access{r: &r.rows, rules: rules, system: r.system})
	for _, p := range r.proxiesUnder("") {
		ofProject := slices.ContainsFunc(earlier, func(e *metav1.Proxy) bool { return e.GetRepositories() == p.GetRepositories() })
		later := newest.proxyAt(proxyPrefix(p.GetRepositories()))
		sameSource := later.GetRemote() == p.GetRemote() && later.GetUpstream() == p.GetUpstream()
		isDropped := func(pattern string) bool { return !policy.Covers(later.GetAllow(), pattern) }
		if sameSource && !slices.ContainsFunc(p.GetAllow(), isDropped) {
			ofProject = newest.has(projectProxyKey(p))
		}
		if ofProject {
			r.set(projectProxyKey(p), nil)
		}
	}
}

// rewriteTombstones prevents a restore from bypassing a tag protection (META-10). Clients have seen the tags of the
// newest state, so a tag that the restored state lacks counts as deleted, and pushing other content under its name counts
// as a move. A restored tag has no tombstone, and points to its old digest. A tag in the hidden copy of a rename counts as missing.
func (r *restorer) rewriteTombstones(newest *rows, rules *policy.Rules) {
	r.drop(rangeTombstone)
	eachMissing := func(in byte, fn func(repository, tag string, value []byte)) {
		newest.scan(prefixKey(nil, in), nil, func(k, value []byte) bool {
			repository, rest := cutName(k[1:])
			tag, _ := cutName(rest)
			if (in == rangeTombstone || isMoveProtected(rules, repository, tag)) && !r.servesTag(repository, tag) {
				fn(repository, tag, value)
			}
			return r.err == nil
		})
	}
	eachMissing(rangeTombstone, func(repository, tag string, value []byte) {
		r.set(tombstoneKey(repository, tag), bytes.Clone(value))
	})
	eachMissing(rangeTag, func(repository, tag string, _ []byte) {
		if row := newest.repository(repository); HiddenByRename(row) && row.GetRenaming() != repository {
			return // No client has seen the target of this rename.
		}
		d := newest.tag(repository, tag).GetDigest()
		r.put(tombstoneKey(repository, tag), &metav1.Tombstone{Digest: d, MediaType: newest.manifest(repository, Digest(d)).GetMediaType()})
	})
}

// indexFormerTags does the work of backfillFormerTags at once. Revocations under former tags must apply from the first pull.
func (r *restorer) indexFormerTags(system *metav1.System) {
	if len(system.GetUnindexedHistory()) == 0 {
		return
	}
	system.UnindexedHistory = nil
	entry := &metav1.FormerValue{}
	r.each(rangeHistory, entry, func(key []byte) {
		if valueAt(key).Tag != "" {
			r.set(formerTagKey(key, entry), nil)
		}
	})
}

// writeIdentity writes the new cluster's identity and first index. It is the last step.
func (r *restorer) writeIdentity() {
	row := r.withVersion(r.system, max(r.system.GetVersion(), r.version))
	if r.system.GetVersion() < version10 && row.GetVersion() >= version10 {
		r.put(prefixKey(nil, rangeActivityBackfill), &metav1.ActivityBackfill{Next: prefixKey(nil, rangeRepository)})
	}
	r.indexFormerTags(row)
	earlier := RestoreSources(row)
	row.Restored = &metav1.Restored{
		ClusterId: row.GetClusterId(), Epoch: row.GetEpoch(), Incarnation: row.GetIncarnation(),
		Index: r.from, WallTime: r.wall, RestoredWallTime: r.to.WallTime, Paused: true,
	}
	if len(earlier) > 0 && row.GetVersion() >= version12 {
		earlier[0].Earlier = nil
		row.Restored.Earlier = earlier[:min(len(earlier), maxEarlierRestores)]
	}
	row.ClusterId, row.Epoch, row.Life, row.Incarnation = r.to.ClusterID, r.to.Epoch, r.to.Life, row.GetIncarnation()+1
	row.Term, row.Leader, row.Uploads, row.MemberIncarnation = r.term, "", 0, 0
	row.Recovered = nil
	if s := r.retentionState(); row.GetVersion() >= version6 {
		row.Skipped += restoreTime
		s.DelegatedRules = append(s.DelegatedRules, r.delegatedRules...)
		s.PullsLost = &metav1.Stamp{Index: r.index, ClusterTime: r.clock, WallTime: r.to.WallTime}
		r.put(prefixKey(nil, rangeRetentionState), s)
	}
	r.put(prefixKey(nil, rangeSystem), row)
	r.put(fencingKey(), r.fencingTokens().withSeries(r.from, r.index, r.to.WallTime))
	r.put(prefixKey(nil, rangeClock), &metav1.Clock{ClusterTime: r.clock, WallTime: r.to.WallTime})
	r.put(positionKey(nil, rangeEvent, r.index, 0), &metav1.Event{
		Action: metav1.Action_ACTION_RESTORE_CLUSTER, ClusterTime: r.clock, WallTime: r.to.WallTime,
		Actor: "system:restore", Method: "system", NodeId: r.to.NodeID, Subject: r.system.GetClusterId(),
	})
	r.del(prefixKey(nil, rangeRestoring))
	r.extendHash()
	r.put(prefixKey(nil, rangeApplied), &metav1.Applied{Index: r.index, Term: r.term})
	r.put(prefixKey(nil, rangeChain), &metav1.Chain{Index: r.index, Sha256: r.head[:]})
	r.put(prefixKey(nil, rangeWitness), &metav1.Witness{
		Index:              r.index,
		Term:               r.term,
		Configuration:      r.to.Configuration,
		ConfigurationIndex: r.index,
	})
}
