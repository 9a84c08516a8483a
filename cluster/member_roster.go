package cluster

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// roster says who the members are: by Raft's configuration, which is the truth, and by the address book in this
// node's own state, which has their names and addresses. Safe for concurrent use.
type roster struct {
	log   *slog.Logger
	raft  *handle
	state *meta.State
}

// systemOf is the row about the cluster in a state.
func systemOf(state *meta.State) (*metav1.System, error) {
	v := state.View()
	defer v.Close()
	return v.System()
}

// nodes is the address book in this node's own state, as far as that came.
func (r *roster) nodes() []*metav1.Node {
	v := r.state.View()
	defer v.Close()
	nodes, err := v.Nodes()
	if err != nil {
		r.log.Warn("the address book cannot be read", "error", err)
	}
	return nodes
}

// node is one entry of the address book in this node's own state.
func (r *roster) node(id string) (*metav1.Node, error) {
	v := r.state.View()
	defer v.Close()
	return v.Node(id)
}

// named finds a member by its id, or by its name if only one has it.
func (r *roster) named(name string) (string, error) {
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
	return "", meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_NODE, "node %q: the members %s have this name: specify a node id instead", name, strings.Join(found, " and "))
}

// agreed is the last configuration that was committed and applied, and its index, which
// Raft tells nobody: GetConfiguration answers one that may yet be lost, with index 0.
func (r *roster) agreed() (raft.Configuration, uint64) {
	w := r.state.Witness()
	if len(w.GetConfiguration()) == 0 {
		return raft.Configuration{}, 0
	}
	return raft.DecodeConfiguration(w.GetConfiguration()), w.GetConfigurationIndex()
}

// memberIn answers a node's suffrage in a configuration, and whether it is in it.
func memberIn(c raft.Configuration, id string) (raft.ServerSuffrage, bool) {
	for _, s := range c.Servers {
		if string(s.ID) == id {
			return s.Suffrage, true
		}
	}
	return raft.Nonvoter, false
}

// expelled says whether a node is neither in the last configuration that was committed
// nor in a later one: a removal that was not committed may yet be lost with its leader.
func (r *roster) expelled(id string) bool {
	agreed, index := r.agreed()
	return index > 0 && !r.raft.configured(id) &&
		!slices.ContainsFunc(agreed.Servers, func(s raft.Server) bool { return string(s.ID) == id })
}

// version is the cluster's command version in this node's state; 0 before there is one.
func (r *roster) version() uint32 {
	system, err := systemOf(r.state)
	if err != nil {
		return 0
	}
	return system.GetVersion()
}

// health asks members how they are: whether they answer, hear the leader, and keep up.
type health struct {
	id        string
	raft      *handle
	applied   func() uint64
	roster    *roster
	elections *elections
	space     func() disk.Figures
	peers     *peers
}

// own is what this node says of itself.
func (h *health) own() *clusterv1.HealthResponse {
	r, space := h.raft.now(), h.space()
	term, _ := strconv.ParseUint(r.Stats()["last_log_term"], 10, 64) // Raft's own figure
	own := &clusterv1.HealthResponse{LastLog: r.LastIndex(), LastLogTerm: term, Applied: h.applied(), LastContact: -1,
		Elections: h.elections.toWire(time.Now()), DiskSize: space.Size, DiskFree: space.Free, LowOnSpace: space.Level != disk.Roomy}
	if r.State() == raft.Leader {
		own.LastContact = 0
	} else if at := r.LastContact(); !at.IsZero() {
		own.LastContact = int64(time.Since(at))
	}
	return own
}

// of asks a member, or this node itself.
func (h *health) of(ctx context.Context, id string) (*clusterv1.HealthResponse, error) {
	if id == h.id {
		return h.own(), nil
	}
	peer, err := h.peers.service(id)
	if err != nil {
		return nil, err
	}
	return healthBy(ctx, peer)
}

// healthBy is what a member of this release, or of the previous one, says of itself.
func healthBy(ctx context.Context, peer clusterv1.NodeServiceClient) (*clusterv1.HealthResponse, error) {
	h, err := peer.Health(ctx, &clusterv1.HealthRequest{})
	if status.Code(err) != codes.Unimplemented {
		return h, err
	}
	// A release of command version 1, which has not been upgraded yet. It answers, so it is not dead, and follows who asks.
	a, err := peer.Term(ctx, &clusterv1.TermRequest{})
	if err != nil {
		return nil, err
	}
	return &clusterv1.HealthResponse{LastLog: a.GetLastLog(), LastLogTerm: a.GetTerm(), Applied: a.GetApplied()}, nil
}

// members asks all of them at once, each for statusTimeout at most.
func (h *health) members(ctx context.Context, leader string) []Member {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	book := map[string]*metav1.Node{}
	for _, m := range h.roster.nodes() {
		book[m.GetId()] = m
	}
	servers := h.raft.configuration().Servers
	members := make([]Member, len(servers))
	var asking sync.WaitGroup
	for i, s := range servers {
		m := &members[i]
		m.Node, m.Voter, m.Leader = book[string(s.ID)], s.Suffrage == raft.Voter, string(s.ID) == leader
		if m.Node == nil {
			m.Node = &metav1.Node{Id: string(s.ID)}
		}
		asking.Go(func() { h.contact(ctx, m) })
	}
	asking.Wait()
	return members
}

// contact fills what a member says of itself.
func (h *health) contact(ctx context.Context, m *Member) {
	began, own := time.Now(), h.applied()
	a, err := h.of(ctx, m.GetId())
	if err != nil {
		m.Heard, m.Problem = -1, h.silence(m.GetId(), err)
		return
	}
	m.elections = electionsOf(m.GetId(), a, time.Now())
	m.Reachable, m.Applied, m.Heard = true, a.GetApplied(), time.Duration(a.GetLastContact())
	m.DiskSize, m.DiskFree, m.LowOnSpace = a.GetDiskSize(), a.GetDiskFree(), a.GetLowOnSpace()
	if m.GetId() != h.id {
		m.Contact = time.Since(began)
	}
	m.Lag = own - min(own, m.Applied)
}
