package cluster

import (
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// Divergence detection (META-9). Every node knows the hash of its state at its latest indexes and at every 1,000th, and the
// nodes compare these hashes.
// If a majority of the voters agrees on another hash, this node's state is wrong, for example because of a
// corrupt row or faulty hardware. Its log is still correct, because Raft agreed on every entry. The node then takes these
// steps:
//
//	stop serving ─ transfer leadership ─ pull the leader's state ─ replay its own log ─ resume serving
//
// It keeps voting throughout, because a vote depends only on the log.
const (
	// maxHashIndexes limits the number of indexes in one Hashes request.
	maxHashIndexes = 64
	// initialCompareInterval is short, because a diverged state survives a restart. It doubles until a comparison succeeds.
	initialCompareInterval = time.Second
	// reportDivergenceFor is how long CheckState reports a divergence that has ended. A repair may take only seconds.
	reportDivergenceFor = 24 * time.Hour
	divergenceGuide     = `see "A node's state diverged" in deploy/docs/admin/failures.md`
)

// divergence describes how this node's state differs from the majority's.
type divergence struct {
	// index is where the divergence was detected, and majorityHash is the majority's hash at that index.
	index        uint64
	majorityHash string
	// applied is this node's applied index at detection. The node resumes serving when it reaches that index again.
	applied uint64
	// replaced is true once the state was replaced and only the replay remains.
	replaced bool
}

// integrity records whether this node's state is known to have diverged (META-9). It is safe for concurrent use.
type integrity struct {
	id       string
	diverged atomic.Pointer[divergence]
	// difference is the last comparison that found different hashes.
	difference atomic.Pointer[difference]
}

// difference is a comparison that found different hashes. ended is when the hashes agreed again, or zero.
type difference struct {
	comparison
	ended time.Time
}

// record keeps the result of a comparison for CheckState.
func (i *integrity) record(c comparison) {
	last := i.difference.Load()
	switch {
	case len(c.differing) > 0:
		i.difference.Store(&difference{comparison: c})
	case c.result == hashesAgree && last != nil && last.ended.IsZero():
		i.difference.Store(&difference{last.comparison, time.Now()})
	}
}

// CheckState is a health check. It fails if this node has found that the states of the nodes differ, and for a day afterwards.
func (n *Node) CheckState(context.Context) error { return n.integrity.check(reportDivergenceFor) }

// check returns an error while the states of the nodes differ, and for the given time afterwards.
func (i *integrity) check(afterwards time.Duration) error {
	d := i.difference.Load()
	if d == nil {
		return nil
	}
	others := strings.Join(d.differing, ", ")
	var found string
	switch d.result {
	case selfDiverged:
		found = "the state of this node diverged from the majority"
	case othersDiverged:
		found = "the state of node " + others + " diverged from the majority"
	default:
		found = "the states of this node and of node " + others + " diverged, without a majority for either,"
	}
	switch {
	case d.ended.IsZero():
		return fmt.Errorf("%s at or before index %d: %s", found, d.index, divergenceGuide)
	case time.Since(d.ended) < afterwards:
		return fmt.Errorf("%s at or before index %d. The reachable nodes have agreed since %s: %s",
			found, d.index, d.ended.UTC().Format(time.RFC3339), divergenceGuide)
	}
	return nil
}

// checkNotDiverged returns an error while this node's state is known to have diverged.
func (i *integrity) checkNotDiverged() error {
	d := i.diverged.Load()
	if d == nil {
		return nil
	}
	return refusal.Unavailable("the state of node %s diverged from the majority of the voters at or before index %d: "+
		"the node serves no requests until it has automatically replaced its state with the leader's", i.id, d.index)
}

// stateRepair compares this node's state with the voters' and replaces it if it has diverged.
type stateRepair struct {
	id        string
	cfg       *Config
	log       *slog.Logger
	raft      *raftHandle
	applied   func() uint64
	state     *meta.State
	logs      *raftlog.Store
	outgoing  *state.Checkpoints
	leaders   *ledger.Leaders
	peers     *peers
	host      *transport.Host
	transfer  *leadershipTransfer
	installer *installer
	integrity *integrity
}

// run compares hashes periodically and repairs a diverged state.
func (r *stateRepair) run(ctx context.Context) error {
	if r.host == nil {
		return nil // a standalone node never has peers
	}
	health.Watch(ctx, func(context.Context) error { return r.integrity.check(0) })
	wait := min(initialCompareInterval, r.cfg.compareInterval)
	for {
		if r.compare(ctx) {
			wait = r.cfg.compareInterval
		} else {
			wait = min(2*wait, r.cfg.compareInterval)
		}
		var repairErr error
		if r.integrity.diverged.Load() != nil {
			wait = min(initialCompareInterval, r.cfg.compareInterval)
			health.Schedule(ctx, time.Time{}, time.Time{}) // a download may take long, and the divergence is reported meanwhile
			repairErr = r.advanceRepair(ctx)
		}
		if !finishRound(ctx, repairErr, pace.Next(wait)) {
			return nil
		}
	}
}

// compare fetches the voters' hashes, records a divergence, and reports whether a majority agrees on a hash.
func (r *stateRepair) compare(ctx context.Context) bool {
	if r.integrity.diverged.Load() != nil {
		return false
	}
	v := r.compareWithVoters(ctx, r.id, r.state, 0)
	r.integrity.record(v)
	switch v.result {
	case noMajority:
		r.cfg.Metrics.Diverged(false)
		r.log.Error("the states of the voters diverged and no majority agrees, so no node is stopped. "+
			"Compare the states when all voters are reachable; "+
			divergenceGuide, "index", v.index, "hashes", v.shortHashes())
	case othersDiverged:
		r.cfg.Metrics.Diverged(false)
		r.log.Warn("the state of another voter diverged from the majority; that node replaces its state automatically",
			"index", v.index, "odd", v.differing)
	case selfDiverged:
		r.cfg.Metrics.Diverged(true)
		r.log.Error("the state of this node diverged from the majority: the node stops serving and replaces its state",
			"index", v.index, "hashes", v.shortHashes())
		r.integrity.diverged.Store(&divergence{index: v.index, majorityHash: v.majorityHash, applied: r.applied()})
	}
	return v.result != hashesMissing && v.result != noMajority
}

// compareWithVoters compares the hashes of a state, from the index oldest on, with those of the other voters. The state counts as
// the vote of the node with the given ID.
func (r *stateRepair) compareWithVoters(ctx context.Context, id string, s *meta.State, oldest uint64) comparison {
	hashes := map[uint64]string{}
	for _, index := range indexesToCompare(s) {
		if sum, err := s.HashAt(index); err == nil && index >= oldest {
			hashes[index] = string(sum)
		}
	}
	if len(hashes) == 0 {
		return comparison{result: hashesMissing}
	}
	voters := voters(r.raft.configuration())
	return compareHashes(id, hashes, voters, r.fetchHashes(ctx, voters, slices.Collect(maps.Keys(hashes))))
}

// indexesToCompare returns the applied index and increasingly older ones, for nodes that are behind.
func indexesToCompare(s *meta.State) (indexes []uint64) {
	const maxDistance = 1000 // between two recorded hashes
	applied, _ := s.Applied()
	for distance := uint64(0); distance < min(applied, maxDistance); distance = 2*distance + 1 {
		indexes = append(indexes, applied-distance)
	}
	return append(indexes, s.NotedIndexes(maxHashIndexes-len(indexes))...)
}

// fetchHashes returns the other voters' hashes by node ID and index. It omits voters that do not respond.
func (r *stateRepair) fetchHashes(ctx context.Context, voters []string, indexes []uint64) map[string]map[uint64]string {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	responses := map[string]map[uint64]string{}
	for _, v := range voters {
		if v == r.id {
			continue
		}
		wg.Go(func() {
			peer, err := r.peers.client(v)
			if err != nil {
				return
			}
			resp, err := peer.Hashes(ctx, &clusterv1.HashesRequest{Indexes: indexes})
			if err != nil {
				return
			}
			hashes := map[uint64]string{}
			for _, note := range resp.GetNotes() {
				hashes[note.GetIndex()] = string(note.GetSha256())
			}
			mu.Lock()
			defer mu.Unlock()
			responses[v] = hashes
		})
	}
	wg.Wait()
	return responses
}

type comparisonResult int

const (
	// hashesMissing means that no index has hashes from a majority.
	hashesMissing comparisonResult = iota
	// hashesAgree means that this node agrees with a majority, and no responding voter differs.
	hashesAgree
	// noMajority means that the hashes differ and none has a majority, because of a tie or too few responses.
	noMajority
	// othersDiverged means that this node agrees with a majority, but other voters differ.
	othersDiverged
	// selfDiverged means that a majority agrees on a hash that differs from this node's.
	selfDiverged
)

// comparison is the result of comparing the hashes at one index.
type comparison struct {
	result       comparisonResult
	index        uint64
	majorityHash string
	differing    []string
	byNode       map[string]string // node ID → hash
}

func (c comparison) shortHashes() map[string]string {
	short := map[string]string{}
	for id, sum := range c.byNode {
		short[id] = hex.EncodeToString([]byte(sum))[:16]
	}
	return short
}

// compareHashes evaluates the newest index at which a majority of the voters agrees. The hash is a chain, so a difference
// persists at all later indexes. Only voters count, and a voter that did not respond counts as not agreeing. A voter
// that lacks this index is compared at the older ones.
func compareHashes(self string, localHashes map[uint64]string, voters []string, responses map[string]map[uint64]string) comparison {
	indexes := make([]uint64, 0, len(localHashes))
	for index := range localHashes {
		indexes = append(indexes, index)
	}
	slices.Sort(indexes)
	slices.Reverse(indexes)
	newest := comparison{result: hashesMissing}
	for _, index := range indexes {
		v := tallyHashes(self, localHashes[index], index, voters, responses)
		switch {
		case v.majorityHash == "" && len(v.differing) > 0 && newest.result == hashesMissing:
			v.result = noMajority
			newest = v
		case v.majorityHash == "": // too few voters have reached this index
		case v.majorityHash != localHashes[index]:
			v.result = selfDiverged
			return v
		case newest.result == noMajority:
			return newest // the states agreed here, but differ at a later index
		case len(v.differing) > 0:
			v.result = othersDiverged
			return v
		case newest.result == hashesMissing:
			v.result = hashesAgree
			newest = v
		}
	}
	return newest
}

// tallyHashes counts the hashes at one index. In the result, majorityHash is empty if no hash has a majority, and
// differing lists the voters whose hash differs from this node's.
func tallyHashes(self, localHash string, index uint64, voters []string, responses map[string]map[uint64]string) comparison {
	v := comparison{index: index, byNode: map[string]string{self: localHash}}
	votes := map[string]int{}
	for _, id := range voters {
		sum, ok := responses[id][index]
		if id == self {
			sum, ok = localHash, true
		}
		if ok {
			v.byNode[id] = sum
			votes[sum]++
		}
	}
	for id, sum := range v.byNode {
		if votes[sum] > len(voters)/2 {
			v.majorityHash = sum
		}
		if sum != localHash {
			v.differing = append(v.differing, id)
		}
	}
	slices.Sort(v.differing)
	return v
}
