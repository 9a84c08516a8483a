package cluster

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ownEntry is this node's own entry in the address book: its name, where it is, and what it understands.
type ownEntry struct {
	id, boot string
	cfg      *Config
	log      *slog.Logger
	dir      *directory
	raft     *handle
	roster   *roster
	// trust and gossip are nil on a node without them.
	trust     *trust.Trust
	gossip    *gossip.Gossip
	advertise string
	addresses func() (node, gossip string)
	admission *admission
	reading   *reading
	ledger    meta.Ledger
}

// row is this node as the address book should have it.
func (e *ownEntry) row() *metav1.Node {
	self := &metav1.Node{Id: e.id, Name: e.name(), Release: e.cfg.Release, MinVersion: e.cfg.oldest, MaxVersion: e.cfg.newest, BootId: e.boot}
	self.Address, self.GossipAddress = e.addresses()
	if e.trust != nil {
		self.CertificateName = e.trust.CertificateName()
	}
	return self
}

// gossipMeta is what this node says of itself by gossip.
func gossipMeta(cfg *Config, address string, who identity) gossip.PeerMeta {
	return gossip.PeerMeta{Name: cfg.Name, NodeAddr: address, ClusterID: who.ClusterID, Incarnation: who.Incarnation,
		MinVersion: cfg.oldest, MaxVersion: cfg.newest, Release: cfg.Release}
}

func (e *ownEntry) tellGossip() {
	if e.gossip == nil {
		return
	}
	if err := e.gossip.UpdateMeta(gossipMeta(e.cfg, e.advertise, e.dir.who())); err != nil {
		e.log.Debug("failed to publish this node's details through gossip", "error", err)
	}
}

// ownEvery is how often a node looks whether its own entry in the address book is right yet.
const ownEvery = 15 * time.Second

// announce keeps this node's own entry in the address book as it is now, once the node can write: also where somebody
// else wrote it, as a copy of the directory does that runs while this node is paused.
func (e *ownEntry) announce(ctx context.Context) error {
	name, every := e.row().GetName(), formEvery
	for known := false; ; {
		if !known || e.raft.configured(e.id) { // who was removed does not come back this way
			self := e.row()
			self.Name = name
			done, err := e.announceOnce(ctx, self)
			if err != nil && ctx.Err() == nil {
				e.log.Debug("this node is not in the address book yet", "error", err)
			}
			name, known, every = self.GetName(), known || done, formEvery
			if done {
				every = ownEvery
			}
		}
		if !e.cfg.lookAgain(ctx, every) {
			return nil
		}
	}
}

// announceOnce is done when the entry is self. Where the name is taken, self keeps the one that the book has.
func (e *ownEntry) announceOnce(ctx context.Context, self *metav1.Node) (bool, error) {
	if err := e.reading.catchUp(ctx, e.cfg.Hold, 0); err != nil {
		return false, err
	}
	for _, m := range e.roster.nodes() {
		if m.GetId() == e.id && m.GetName() != self.GetName() {
			// A name is a place (pilot.superseded): who takes one that is held has its holder removed at its next restart.
			if err := e.admission.nameIsFree(ctx, self); err != nil {
				e.log.Warn("this node keeps its previous name", "name", m.GetName(), "error", err)
				self.Name = m.GetName()
			}
		}
		if proto.Equal(m, self) {
			return true, nil
		}
	}
	_, err := e.ledger.Propose(ctx, systemCommand(e.id, &metav1.Command{Kind: &metav1.Command_PutNode{PutNode: &metav1.PutNode{Node: self}}}))
	return err == nil, err
}

// maxLabel bounds a name, as cluster.node is.
const maxLabel = 63

// name is what people call this node, and its place in the cluster: who comes under the name of a silent member replaces it
// (pilot.superseded), and that of one which answers is refused. Hosts made from one image have one name, though. So where it is
// the host's (Config.HostName) and a node elsewhere has it too, the address is added, which a wiped node has again.
func (e *ownEntry) name() string {
	name := cmp.Or(e.cfg.Name, e.id)
	if !e.cfg.HostName || e.gossip == nil {
		return name
	}
	for _, m := range e.roster.nodes() {
		if m.GetId() == e.id && strings.HasPrefix(m.GetName(), name+"-") {
			return m.GetName() // told apart before; others may be out of sight now
		}
	}
	if !slices.ContainsFunc(e.gossip.Peers(), func(p gossip.Peer) bool { return p.Name == name && p.NodeAddr != e.advertise }) {
		return name
	}
	place := "-" + strings.NewReplacer("[", "", "]", "", ":", "-").Replace(strings.TrimSuffix(e.advertise, ":7947"))
	place = place[:min(len(place), maxLabel-1)]
	return name[:min(len(name), maxLabel-len(place))] + place
}
