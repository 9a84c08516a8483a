package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Standing describes the log and state in the data directory of a stopped node. After the loss of a quorum, recover from
// the node with the highest LastTerm and, among those, the highest LastIndex. By Raft's ordering, that log holds every
// acknowledged entry that survives on any node.
type Standing struct {
	NodeID, ClusterID string
	// Incarnation is raised by each recovery. Nodes of an earlier incarnation are rejected.
	Incarnation uint64
	// LastTerm and LastIndex identify the last log entry. Applied is the state's index.
	LastTerm, LastIndex, Applied uint64
	// Voters are the voters of the latest configuration, which may be uncommitted.
	Voters []string
}

// Recovery is the opened data directory of a stopped node. The caller must call Close.
type Recovery struct {
	Standing
	// KeepVersion makes Recover leave an upgrade unfinalized, if the cluster's command version can record a recovery.
	// Otherwise Recover finalizes without the upgrade check.
	KeepVersion bool
	// TakeOwnership lets the cluster take over the stores of its earlier incarnations, and start without a pause.
	TakeOwnership bool
	// Taken is the highest incarnation that already has backups, or 0. Recover chooses a higher one.
	Taken uint64
	// Finalized is set if Recover has raised the command version.
	Finalized bool
	// DiscardedFrom and DiscardedThrough are the range of uncommitted entries that Replay has overwritten, or 0.
	DiscardedFrom, DiscardedThrough uint64
	// Kept lists the directories in which Replay has saved the previous state and log.
	Kept []string
	storage
	roster *roster
	term   uint64
}

// OpenRecovery opens a data directory for inspection or recovery. It fails if the node is running, or if a start would
// reject the directory. It accepts a rejected copy, which may be the last disk.
func OpenRecovery(dataDir string) (_ *Recovery, err error) {
	cfg, log := Config{DataDir: dataDir}, slog.New(slog.DiscardHandler)
	cfg.setDefaults()
	r := &Recovery{}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.Close())
		}
	}()
	if _, err := os.Stat(filepath.Join(dataDir, "node.json")); err != nil {
		return nil, fmt.Errorf("check for a node in %s: %w", dataDir, err) // opening the directory would create a node
	}
	if r.dir, err = lockDirectory(dataDir); err != nil {
		return nil, err
	}
	if err := r.dir.checkUsable(); err != nil && !r.dir.currentIdentity().Departed.isCopy() {
		return nil, err
	}
	if ident := r.dir.currentIdentity(); ident.ClusterID == "" {
		return nil, fmt.Errorf("node %s belongs to no cluster yet: there is nothing to recover in %s", ident.NodeID, dataDir)
	}
	if err := r.openStorage(&cfg, log, nil, func(error) {}, nil); err != nil { // each write returns its own error
		return nil, err
	}
	r.roster = &roster{log: log, state: r.state}
	return r, r.loadStanding()
}

// Close closes and unlocks the data directory.
func (r *Recovery) Close() error { return r.closeStorage() }

// loadStanding fills in r.Standing.
func (r *Recovery) loadStanding() error {
	ident := r.dir.currentIdentity()
	r.Standing = Standing{NodeID: ident.NodeID, ClusterID: ident.ClusterID, Incarnation: ident.Incarnation, Applied: r.applied()}
	last, err := r.logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read the end of the log: %w", err)
	}
	if last == 0 {
		return fmt.Errorf("node %s has no log: it has just joined and holds no data; recover on another node", r.NodeID)
	}
	var entry raft.Log
	if err := r.logs.GetLog(last, &entry); err != nil {
		return fmt.Errorf("read entry %d: %w", last, err)
	}
	r.LastIndex, r.LastTerm = last, entry.Term
	if r.term, err = r.logs.GetUint64([]byte(raftlog.TermKey)); err != nil {
		return fmt.Errorf("read current term: %w", err)
	}
	log, err := r.summarizeLog()
	r.Voters = voters(log.configuration)
	return err
}

// Recover makes the node the only voter of a new incarnation of the cluster. Every entry in its log becomes committed,
// whether or not it was acknowledged. Entries that only other nodes had are lost, and those nodes are rejected from then
// on because of their old incarnation. The order of the steps makes a crash harmless, and Recover can be repeated:
//
//	raise the stable term ─► raise the incarnation in node.json ─► append configuration and commands in one write
//
// The new entries have a term in which no node of the new incarnation is ever the leader, because this node campaigns
// above it. Nothing is rewritten, so the log, state and witness still pass the check at startup (raftlog.Mend).
func (r *Recovery) Recover(wall time.Time) error {
	term := max(r.term, r.LastTerm) + 1
	if err := r.logs.SetUint64([]byte(raftlog.TermKey), term); err != nil {
		return fmt.Errorf("raise the term: %w", err)
	}
	system, err := systemOf(r.state)
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return fmt.Errorf("read cluster: %w", err)
	}
	ident, err := r.dir.updateIdentity(func(i *identity) bool {
		i.Incarnation = max(i.Incarnation, system.GetIncarnation(), r.Taken) + 1
		i.Departed, i.YieldedTo = nil, ""
		return true
	})
	if err != nil {
		return err
	}
	log, err := r.summarizeLog()
	if err != nil {
		return err
	}
	clock, _, err := clusterClock(r.state)
	if err != nil {
		return err
	}
	version := system.GetVersion()
	if version == 0 {
		if version, err = r.initialVersion(); err != nil {
			return err
		}
	}
	keep := r.KeepVersion && version >= versionOfLife
	r.Finalized = version < CommandVersion && !keep
	entry, err := ledger.EncodeEntry(clock, wall.UnixNano(), r.commands(system, log.configuration, ident.Incarnation, wall)...)
	if err != nil {
		return fmt.Errorf("encode commands: %w", err)
	}
	err = r.logs.StoreLogs([]*raft.Log{
		{Index: r.LastIndex + 1, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(soleVoter(r.NodeID))},
		{Index: r.LastIndex + 2, Term: term, Type: raft.LogCommand, Data: entry},
	})
	if err != nil {
		return err
	}
	return r.loadStanding()
}

// initialVersion returns the command version with which the unapplied log creates the cluster, or 0.
func (r *Recovery) initialVersion() (uint32, error) {
	for index := r.Applied + 1; index <= r.LastIndex; index++ {
		_, entry, err := r.readEntry(index)
		if err != nil {
			return 0, err
		}
		for _, c := range entry.GetCommands() {
			if version := c.GetInitCluster().GetVersion(); version != 0 {
				return version, nil
			}
		}
	}
	return 0, nil
}

// commands returns the commands that remove the other nodes and start the new incarnation. They may raise the command
// version, because no node with an older release remains.
func (r *Recovery) commands(system *metav1.System, config raft.Configuration, incarnation uint64, wall time.Time) []*metav1.Command {
	var all []*metav1.Command
	self, others := &metav1.Node{Id: r.NodeID}, map[string]bool{}
	for _, m := range r.roster.nodes() {
		others[m.GetId()] = true
		if m.GetId() == r.NodeID {
			self = proto.CloneOf(m)
		}
	}
	for _, s := range config.Servers { // some members' rows may be in entries that are not applied yet
		others[string(s.ID)] = true
	}
	delete(others, r.NodeID)
	for _, id := range slices.Sorted(maps.Keys(others)) {
		all = append(all, &metav1.Command{Kind: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{Id: id}}})
	}
	if r.Finalized {
		// The node's row may predate an upgrade, and would then prevent the version change.
		self.MinVersion, self.MaxVersion = OldestVersion, CommandVersion
		all = append(all, &metav1.Command{Kind: &metav1.Command_PutNode{PutNode: &metav1.PutNode{Node: self}}})
		all = append(all, &metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: CommandVersion}}})
	}
	all = append(all, &metav1.Command{Kind: &metav1.Command_RaiseIncarnation{RaiseIncarnation: &metav1.RaiseIncarnation{
		Incarnation: incarnation, NodeId: r.NodeID, Life: nextLife(system.GetLife(), !r.TakeOwnership, wall),
	}}})
	for _, c := range all {
		c.Envelope = job.Envelope("system:recover", r.NodeID)
	}
	return all
}

// versionOfLife is the first command version that records the life of an incarnation.
const versionOfLife = 3

// memberIncarnation returns the incarnation that the members of a cluster have in their identities.
func memberIncarnation(system *metav1.System) uint64 {
	return cmp.Or(system.GetMemberIncarnation(), system.GetIncarnation())
}

// maxLifeElements keeps the result of nextLife within its limit of 255 bytes.
const maxLifeElements = 7

// nextLife returns the life (the lineage of recoveries) of a new incarnation: the previous life followed by a random
// element. If two directories are recovered separately, neither life descends from the other, so only one of them can
// take over the store's ownership marker (GC-9).
func nextLife(before string, guest bool, wall time.Time) string {
	var elements []string
	if before != "" {
		elements = strings.Split(before, ".")
	}
	element := meta.DateLife(randomID()[:18], wall.UnixNano())
	if guest {
		element = meta.GuestLifePrefix + element[len(meta.GuestLifePrefix):]
	}
	elements = append(elements, element)
	return strings.Join(elements[max(0, len(elements)-maxLifeElements):], ".")
}
