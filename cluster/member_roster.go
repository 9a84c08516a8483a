package cluster

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// roster provides the member list. The Raft configuration is authoritative, and the address book in the local state adds
// names and addresses. It is safe for concurrent use.
type roster struct {
	log   *slog.Logger
	raft  *raftHandle
	state *meta.State
}

// systemOf returns the row of the state that describes the cluster.
func systemOf(state *meta.State) (*metav1.System, error) {
	v := state.View()
	defer v.Close()
	return v.System()
}

// nodes returns the address book from the local state, which may lag.
func (r *roster) nodes() []*metav1.Node {
	v := r.state.View()
	defer v.Close()
	nodes, err := v.Nodes()
	if err != nil {
		r.log.Warn("the address book cannot be read", "error", err)
	}
	return nodes
}

// node returns one address book row from the local state.
func (r *roster) node(id string) (*metav1.Node, error) {
	v := r.state.View()
	defer v.Close()
	return v.Node(id)
}

// mayAwaitStore reports whether a member may lack the store only because its region has not been added yet.
func (r *roster) mayAwaitStore(id string) bool {
	v := r.state.View()
	defer v.Close()
	m, err := v.Node(id)
	return err == nil && m.GetRegion() != "" && v.RegionStores().Named(m.GetRegion()) == nil
}

// lookupID returns the ID of the member with the given ID or unique name.
func (r *roster) lookupID(name string) (string, error) {
	var found []string
	book := r.nodes()
	for _, s := range r.raft.configuration().Servers {
		id := string(s.ID)
		if id == name {
			return id, nil
		}
		if slices.ContainsFunc(book, func(m *metav1.Node) bool { return m.GetId() == id && m.GetName() == name }) {
			found = append(found, id)
		}
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return "", meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_NODE, "node %q: no member has this id or name", name)
	}
	return "", meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_NODE,
		"node %q: the members %s have this name: specify a node id instead", name, strings.Join(found, " and "))
}

// committedConfiguration returns the last applied configuration and its index. Raft's GetConfiguration cannot provide
// this: it returns the latest configuration, which may be uncommitted, with index 0.
func (r *roster) committedConfiguration() (raft.Configuration, uint64) {
	w := r.state.Witness()
	if len(w.GetConfiguration()) == 0 {
		return raft.Configuration{}, 0
	}
	return raft.DecodeConfiguration(w.GetConfiguration()), w.GetConfigurationIndex()
}

// suffrageOf returns a node's suffrage in a configuration, and whether the node is a member.
func suffrageOf(c raft.Configuration, id string) (raft.ServerSuffrage, bool) {
	for _, s := range c.Servers {
		if string(s.ID) == id {
			return s.Suffrage, true
		}
	}
	return raft.Nonvoter, false
}

// isRemoved reports whether a node is absent from both the committed and the latest configuration. An uncommitted removal
// may still be lost with its leader.
func (r *roster) isRemoved(id string) bool {
	committed, index := r.committedConfiguration()
	return index > 0 && !r.raft.isMember(id) &&
		!slices.ContainsFunc(committed.Servers, func(s raft.Server) bool { return string(s.ID) == id })
}

// version returns the cluster's command version from the local state, or 0 if it has none yet.
func (r *roster) version() uint32 {
	system, err := systemOf(r.state)
	if err != nil {
		return 0
	}
	return system.GetVersion()
}

// isGuest reports whether the recovery that began an incarnation may be a drill: it is not applied yet, or not resumed.
// Below command version 12, the state does not record the resuming.
func (r *roster) isGuest(incarnation uint64) bool {
	system, _ := systemOf(r.state) // A new state has no such row.
	unrecorded := meta.IsGuestLife(system.GetLife()) && system.GetRecovered() == nil
	return memberIncarnation(system) < incarnation || unrecorded || system.GetRecovered().GetPaused()
}

// isOutdated reports whether the local state records that the cluster is paused, because its stores have a newer state.
func (r *roster) isOutdated() bool {
	v := r.state.View()
	defer v.Close()
	cause, _ := v.Outdated()
	return cause != ""
}

// memberHealth queries whether members respond, have contact with the leader and keep up with the log.
type memberHealth struct {
	id        string
	raft      *raftHandle
	applied   func() uint64
	roster    *roster
	elections *elections
	space     func() disk.Figures
	peers     *peers
	absences  absences
	// leaves counts this node's pending and approved requests to leave.
	leaves atomic.Int32
	// checkStore is set by Node.SetStoreCheck, and may be nil.
	checkStore func() error
}

// storeProblem returns an error while this node cannot use the layer store.
func (h *memberHealth) storeProblem() error {
	if h.checkStore == nil {
		return nil
	}
	return h.checkStore()
}

// isLeaving reports whether this node has asked to leave the cluster, and was not rejected.
func (h *memberHealth) isLeaving() bool { return h.leaves.Load() > 0 }

// local returns this node's health.
func (h *memberHealth) local() *clusterv1.HealthResponse {
	r, space := h.raft.current(), h.space()
	term, _ := strconv.ParseUint(r.Stats()["last_log_term"], 10, 64) // Raft always reports a number
	resp := &clusterv1.HealthResponse{LastLog: r.LastIndex(), LastLogTerm: term, Applied: h.applied(), LastContact: -1,
		Elections: h.elections.toWire(time.Now()), DiskSize: space.Size, DiskFree: space.Free, LowOnSpace: space.Level != disk.Roomy,
		Leaving: h.isLeaving(), LacksStore: h.storeProblem() != nil}
	if r.State() == raft.Leader {
		resp.LastContact = 0
	} else if at := r.LastContact(); !at.IsZero() {
		resp.LastContact = int64(time.Since(at))
	}
	return resp
}

// fetch returns the health of a member, which may be this node.
func (h *memberHealth) fetch(ctx context.Context, id string) (*clusterv1.HealthResponse, error) {
	if id == h.id {
		return h.local(), nil
	}
	peer, err := h.peers.client(id)
	if err != nil {
		return nil, err
	}
	req := &clusterv1.HealthRequest{}
	if _, leads := h.raft.isLeader(); leads {
		req.Absences = h.absences.toWire()
	}
	return fetchHealth(ctx, peer, req)
}

// fetchHealth returns a peer's health. It falls back to the Term RPC if the peer does not implement Health.
func fetchHealth(ctx context.Context, peer clusterv1.NodeServiceClient, req *clusterv1.HealthRequest) (*clusterv1.HealthResponse, error) {
	h, err := peer.Health(ctx, req)
	if status.Code(err) != codes.Unimplemented {
		return h, err
	}
	// The peer still runs a release of command version 1. It responds, so assume that it has contact with the leader.
	a, err := peer.Term(ctx, &clusterv1.TermRequest{})
	if err != nil {
		return nil, err
	}
	return &clusterv1.HealthResponse{LastLog: a.GetLastLog(), LastLogTerm: a.GetTerm(), Applied: a.GetApplied()}, nil
}

// members queries all members concurrently, for at most statusTimeout or distantStatusTimeout.
func (h *memberHealth) members(ctx context.Context, leader string) []Member {
	return h.membersWithin(ctx, leader, statusTimeout)
}

// Members lists the members without querying them, so only the fields Node, Voter and Leader are set.
func (n *Node) Members() []Member {
	members, _ := n.health.list(n.LeaderID())
	return members
}

// list returns the result of Node.Members, and this node's region in the address book.
func (h *memberHealth) list(leader string) (members []Member, region string) {
	book := map[string]*metav1.Node{}
	for _, m := range h.roster.nodes() {
		book[m.GetId()] = m
	}
	servers := h.raft.configuration().Servers
	members = make([]Member, len(servers))
	for i, s := range servers {
		m := &members[i]
		m.Node, m.Voter, m.Leader = book[string(s.ID)], s.Suffrage == raft.Voter, string(s.ID) == leader
		if m.Node == nil {
			m.Node = &metav1.Node{Id: string(s.ID)}
		}
	}
	return members, book[h.id].GetRegion()
}

// membersWithin is like members, with another timeout for the members in this node's region.
func (h *memberHealth) membersWithin(ctx context.Context, leader string, nearTimeout time.Duration) []Member {
	members, region := h.list(leader)
	var wg sync.WaitGroup
	for i := range members {
		m, timeout := &members[i], nearTimeout
		if m.GetRegion() != region {
			timeout = distantStatusTimeout
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			h.fillMember(ctx, m)
		})
	}
	wg.Wait()
	return members
}

// fillMember queries a member and stores the response in m.
func (h *memberHealth) fillMember(ctx context.Context, m *Member) {
	began, applied := time.Now(), h.applied()
	resp, err := h.fetch(ctx, m.GetId())
	if err != nil {
		m.Heard, m.Problem = -1, h.describeFailure(m.GetId(), err)
		return
	}
	m.elections = electionsOf(m.GetId(), resp, time.Now())
	m.leaving, m.lacksStore = resp.GetLeaving(), resp.GetLacksStore()
	m.Reachable, m.Applied, m.Heard = true, resp.GetApplied(), time.Duration(resp.GetLastContact())
	m.DiskSize, m.DiskFree, m.LowOnSpace = resp.GetDiskSize(), resp.GetDiskFree(), resp.GetLowOnSpace()
	if m.GetId() != h.id {
		m.Contact = time.Since(began)
	}
	m.Lag = applied - min(applied, m.Applied)
}
