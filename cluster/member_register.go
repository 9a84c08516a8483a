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

// registration maintains this node's row in the address book: its name, addresses and supported versions.
type registration struct {
	id, boot string
	cfg      *Config
	log      *slog.Logger
	dir      *directory
	raft     *raftHandle
	roster   *roster
	// trust and gossip are nil if they are not configured.
	trust     *trust.Trust
	gossip    *gossip.Gossip
	advertise string
	addresses func() (node, gossip string)
	admission *admission
	reader    *stateReader
	ledger    meta.Ledger
}

// row returns the address book row that this node should have.
func (e *registration) row() *metav1.Node {
	self := &metav1.Node{Id: e.id, Name: e.name(), Release: e.cfg.Release, MinVersion: e.cfg.minVersion, MaxVersion: e.cfg.maxVersion, BootId: e.boot}
	self.Address, self.GossipAddress = e.addresses()
	if e.trust != nil {
		self.CertificateName = e.trust.CertificateName()
	}
	return self
}

// gossipMeta returns the metadata that this node publishes through gossip.
func gossipMeta(cfg *Config, address string, ident identity) gossip.PeerMeta {
	return gossip.PeerMeta{Name: cfg.Name, NodeAddr: address, ClusterID: ident.ClusterID, Incarnation: ident.Incarnation,
		MinVersion: cfg.minVersion, MaxVersion: cfg.maxVersion, Release: cfg.Release}
}

func (e *registration) updateGossip() {
	if e.gossip == nil {
		return
	}
	if err := e.gossip.UpdateMeta(gossipMeta(e.cfg, e.advertise, e.dir.currentIdentity())); err != nil {
		e.log.Debug("failed to publish this node's details through gossip", "error", err)
	}
}

// registrationInterval is how often a node verifies its address book row.
const registrationInterval = 15 * time.Second

// announce writes this node's row once writes are possible, and keeps it correct. A copy of the data directory could
// overwrite the row while this node is paused.
func (e *registration) announce(ctx context.Context) error {
	name, every := e.row().GetName(), bootstrapInterval
	for known := false; ; {
		if !known || e.raft.isMember(e.id) { // a removed node must not recreate its row
			self := e.row()
			self.Name = name
			done, err := e.announceOnce(ctx, self)
			if err != nil && ctx.Err() == nil {
				e.log.Debug("this node is not in the address book yet", "error", err)
			}
			name, known, every = self.GetName(), known || done, bootstrapInterval
			if done {
				every = registrationInterval
			}
		}
		if !e.cfg.waitInterval(ctx, every) {
			return nil
		}
	}
}

// announceOnce updates the row if necessary and reports whether it now equals self. If self's name is in use, it is reset
// to the previous name.
func (e *registration) announceOnce(ctx context.Context, self *metav1.Node) (bool, error) {
	if err := e.reader.catchUp(ctx, e.cfg.Hold, 0); err != nil {
		return false, err
	}
	for _, m := range e.roster.nodes() {
		if m.GetId() == e.id && m.GetName() != self.GetName() {
			// Taking a name that is in use would get its holder removed as superseded during the holder's next restart.
			if err := e.admission.checkNameFree(ctx, self); err != nil {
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

// maxNameLength is the length limit of cluster.node.
const maxNameLength = 63

// name returns the node's name. A name identifies a position in the cluster: a new node replaces an unreachable member of
// the same name, and is rejected if that member responds. Hosts created from one image share a host name, though. If the
// name is the host name (Config.HostName) and a node at another address has it too, the address is appended. A wiped node
// gets the same name again.
func (e *registration) name() string {
	name := cmp.Or(e.cfg.Name, e.id)
	if !e.cfg.HostName || e.gossip == nil {
		return name
	}
	for _, m := range e.roster.nodes() {
		if m.GetId() == e.id && strings.HasPrefix(m.GetName(), name+"-") {
			return m.GetName() // keep the suffix, because the other node may just be down
		}
	}
	if !slices.ContainsFunc(e.gossip.Peers(), func(p gossip.Peer) bool { return p.Name == name && p.NodeAddr != e.advertise }) {
		return name
	}
	place := "-" + strings.NewReplacer("[", "", "]", "", ":", "-").Replace(strings.TrimSuffix(e.advertise, ":7947"))
	place = place[:min(len(place), maxNameLength-1)]
	return name[:min(len(name), maxNameLength-len(place))] + place
}
