package cluster

import (
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/transport"
)

// peerReport is a node's description of itself and of its cluster's members. Gossip carries it in every state exchange, also before
// Raft has started. Nodes of different releases read the JSON form.
type peerReport struct {
	ID      string `json:"id"`
	Boot    string `json:"boot"`
	Address string `json:"address"`
	// ClusterID is empty if the node is in no cluster.
	ClusterID   string `json:"cluster,omitempty"`
	Incarnation uint64 `json:"incarnation,omitempty"`
	Life        string `json:"life,omitempty"`
	// Provisional is identity.Provisional.
	Provisional bool `json:"provisional,omitempty"`
	// Outdated is true while the cluster is paused, because its stores have a newer state.
	Outdated bool `json:"outdated,omitempty"`
	// Comparing is true until the node has checked that for the first time.
	Comparing bool `json:"comparing,omitempty"`
	// Timelines is roster.timelines, if the node is outdated or comparing.
	Timelines []logPoint `json:"timelines,omitempty"`
	// Guest is roster.isGuest.
	Guest bool `json:"guest,omitempty"`

	// Started is when the process passed its check at startup, in Unix nanoseconds. It is 0 during that check.
	Started int64 `json:"started,omitempty"`
	// Confirmed is true once the process has had a quorum, and Serving while it has one. A sole voter has one as soon as it starts.
	Confirmed bool `json:"confirmed,omitempty"`
	Serving   bool `json:"serving,omitempty"`

	Applied   uint64 `json:"applied,omitempty"`
	LastIndex uint64 `json:"last,omitempty"`
	// ConfigIndex is the index of the last applied Raft configuration, and Members are its members by ID.
	ConfigIndex uint64                    `json:"config,omitempty"`
	Members     map[string]memberProgress `json:"members,omitempty"`
	// SoleIndex is the index of the node's latest configuration if the node is its only voter, and otherwise 0.
	SoleIndex uint64 `json:"sole,omitempty"`
}

// memberProgress is a member's boot ID in the address book, and the highest committed index that this boot is known to have.
type memberProgress struct {
	Boot    string `json:"boot,omitempty"`
	Applied uint64 `json:"applied,omitempty"`
	// Saved is the index that the reporting node knew before its own restart.
	Saved uint64 `json:"saved,omitempty"`
}

// reportsBuffer is the capacity of reporter.received.
const reportsBuffer = 64

// reporter creates this node's report, and receives those of other nodes. It is safe for concurrent use.
type reporter struct {
	id, boot string
	// address and transport are set before gossip opens. transport is nil without a listener.
	address   string
	transport *transport.Raft
	dir       *directory
	raft      *raftHandle
	roster    *roster
	fresh     *freshness
	applied   func() uint64
	// initial describes the log before Raft has started.
	initial logSummary
	// changed is the last client change in that log.
	changed logPoint
	// saved is the progress that the previous process has saved.
	saved    map[string]uint64
	received chan peerReport
	// rejected is set when the node stops because of a report. Its own reports must not stop another node afterwards.
	rejected atomic.Bool
	// comparing is peerReport.Comparing.
	comparing atomic.Bool

	mu      sync.Mutex // guards the fields below
	started int64
	// progress holds the members' highest applied indexes by boot ID. It does not include saved, so that all nodes together can
	// return to disk snapshots that were taken moments apart.
	progress map[string]uint64
}

// SetComparing tells the peers whether this node has yet to compare the cluster with its stores. Until it has, it may belong to a
// quorum of old copies, so no peer gives up its data directory for it.
func (n *Node) SetComparing(comparing bool) { n.reporter.comparing.Store(comparing) }

// markStarted records that the node has passed its check at startup.
func (r *reporter) markStarted() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.started = time.Now().UnixNano()
}

// report returns this node's current report.
func (r *reporter) report() peerReport {
	comparing := r.comparing.Load() // The pause is recorded before this is cleared.
	ident := r.dir.currentIdentity()
	system, _ := systemOf(r.roster.state) // A new state has no such row.
	committed, configIndex := r.roster.committedConfiguration()
	report := peerReport{
		ID: r.id, Boot: r.boot, Address: r.address, ClusterID: ident.ClusterID, Incarnation: ident.Incarnation, Life: system.GetLife(),
		Provisional: ident.Provisional, Applied: r.applied(), ConfigIndex: configIndex, Members: map[string]memberProgress{},
		Outdated: r.roster.isOutdated(), Comparing: comparing, Guest: r.roster.isGuest(ident.Incarnation),
	}
	if system != nil && memberIncarnation(system) < ident.Incarnation {
		report.Life = r.boot // A recovery is not applied yet, and its life differs from that of any other recovery.
	}
	if report.Outdated || comparing {
		report.Timelines = r.roster.timelines()
	}
	log := r.currentLog(committed, configIndex)
	report.LastIndex = max(log.lastIndex, report.Applied)
	sole := isSoleVoter(log.configuration, r.id)
	if sole {
		report.SoleIndex = log.configIndex
	}
	boots := r.registeredBoots()

	r.mu.Lock()
	defer r.mu.Unlock()
	r.progress[r.boot] = report.Applied
	if r.transport != nil { // Gossip alone would lag by seconds.
		for id, index := range r.transport.TakeStored() {
			if boot := boots[id]; boot != "" {
				r.progress[boot] = max(r.progress[boot], index)
			}
		}
	}
	for _, s := range committed.Servers {
		boot := boots[string(s.ID)]
		report.Members[string(s.ID)] = memberProgress{Boot: boot, Applied: r.progress[boot], Saved: r.saved[boot]}
	}
	report.Started = r.started
	_, confirmed := r.fresh.age()
	report.Serving = r.fresh.within(maxReadyAge) || (sole && r.started != 0)
	report.Confirmed = confirmed || report.Serving
	return report
}

// currentLog describes the log without reading the disk. Raft does not expose the index of its latest configuration, so that index
// is 0 until the configuration is applied.
func (r *reporter) currentLog(committed raft.Configuration, committedIndex uint64) logSummary {
	running := r.raft.current()
	if running == nil {
		return r.initial
	}
	log := logSummary{lastIndex: running.LastIndex(), configuration: r.raft.configuration()}
	if slices.Equal(log.configuration.Servers, committed.Servers) {
		log.configIndex = max(committedIndex, r.initial.configIndex)
	}
	return log
}

// registeredBoots returns the boot IDs in the address book by node ID.
func (r *reporter) registeredBoots() map[string]string {
	boots := map[string]string{}
	for _, m := range r.roster.nodes() {
		boots[m.GetId()] = m.GetBootId()
	}
	return boots
}

// recordProgress merges the members' progress from another report. It keeps only registered boots, so a copy cannot raise the
// progress of its original.
func (r *reporter) recordProgress(from peerReport) {
	boots := r.registeredBoots()
	r.mu.Lock()
	defer r.mu.Unlock()
	next := map[string]uint64{}
	for id, boot := range boots {
		next[boot] = r.progress[boot]
		if reported := from.Members[id]; reported.Boot == boot {
			next[boot] = max(next[boot], reported.Applied)
		}
	}
	r.progress = next
}

// encode implements gossip.Config.Report.
func (r *reporter) encode() []byte {
	if r.rejected.Load() {
		return []byte("{}")
	}
	encoded, _ := json.Marshal(r.report()) // Strings and numbers always encode.
	return encoded
}

// receive implements gossip.Config.Receive.
func (r *reporter) receive(encoded []byte) {
	var report peerReport
	if json.Unmarshal(encoded, &report) != nil || report.ID == "" || report.Boot == r.boot {
		return
	}
	select {
	case r.received <- report:
	default: // Gossip repeats the exchange.
	}
}

// isSoleVoter reports whether the node is the only voter of a configuration.
func isSoleVoter(c raft.Configuration, id string) bool {
	isOtherVoter := func(s raft.Server) bool { return s.Suffrage == raft.Voter && string(s.ID) != id }
	return len(c.Servers) > 0 && !slices.ContainsFunc(c.Servers, isOtherVoter)
}
