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

// row returns the address book row that this node should have, without the region: a joining node does not know
// whether the cluster's command version allows that field.
func (r *registration) row() *metav1.Node {
	self := &metav1.Node{
		Id:         r.id,
		Name:       r.name(),
		Release:    r.cfg.Release,
		MinVersion: r.cfg.minVersion,
		MaxVersion: r.cfg.maxVersion,
		BootId:     r.boot,
	}
	self.Address, self.GossipAddress = r.addresses()
	if r.trust != nil {
		self.CertificateName = r.trust.CertificateName()
	}
	return self
}

// gossipMeta returns the metadata that this node publishes through gossip.
func gossipMeta(cfg *Config, address string, ident identity) gossip.PeerMeta {
	return gossip.PeerMeta{Name: cfg.Name, NodeAddr: address, ClusterID: ident.ClusterID, Incarnation: ident.Incarnation,
		MinVersion: cfg.minVersion, MaxVersion: cfg.maxVersion, Release: cfg.Release}
}

func (r *registration) updateGossip() {
	if r.gossip == nil {
		return
	}
	if err := r.gossip.UpdateMeta(gossipMeta(r.cfg, r.advertise, r.dir.currentIdentity())); err != nil {
		r.log.Debug("failed to publish this node's details through gossip", "error", err)
	}
}

// registrationInterval is how often a node verifies its address book row.
const registrationInterval = 15 * time.Second

// announce writes this node's row once writes are possible, and keeps it correct. A copy of the data directory could
// overwrite the row while this node is paused.
func (r *registration) announce(ctx context.Context) error {
	name, interval := r.row().GetName(), bootstrapInterval
	for registered := false; ; {
		if !registered || r.raft.isMember(r.id) { // a removed node must not recreate its row
			self := r.row()
			self.Name = name
			done, err := r.announceOnce(ctx, self)
			if err != nil && ctx.Err() == nil {
				r.log.Debug("this node is not in the address book yet", "error", err)
			}
			name, registered, interval = self.GetName(), registered || done, bootstrapInterval
			if done {
				interval = registrationInterval
			}
		}
		if !r.cfg.waitInterval(ctx, interval) {
			return nil
		}
	}
}

// announceOnce updates the row if necessary and reports whether it now equals self. If self's name is in use, it is reset
// to the previous name.
func (r *registration) announceOnce(ctx context.Context, self *metav1.Node) (bool, error) {
	if err := r.reader.catchUp(ctx, r.cfg.Hold, 0); err != nil {
		return false, err
	}
	if r.roster.version() >= versionOfRegions {
		self.Region = r.cfg.Region
	}
	for _, m := range r.roster.nodes() {
		if m.GetId() == r.id && m.GetName() != self.GetName() {
			// Taking a name that is in use would get its holder removed as superseded during the holder's next restart.
			if err := r.admission.checkNameFree(ctx, self); err != nil {
				r.log.Warn("this node keeps its previous name", "name", m.GetName(), "error", err)
				self.Name = m.GetName()
			}
		}
		if proto.Equal(m, self) {
			return true, nil
		}
	}
	put := &metav1.Command{Kind: &metav1.Command_PutNode{PutNode: &metav1.PutNode{Node: self}}}
	_, err := r.ledger.Propose(ctx, systemCommand(r.id, put))
	return err == nil, err
}

// maxNameLength is the length limit of cluster.node.
const maxNameLength = 63

// name returns the node's name. A name identifies a position in the cluster: a new node replaces an unreachable member of
// the same name, and is rejected if that member responds. Hosts created from one image share a host name, though. If the
// name is the host name (Config.HostName) and a node at another address has it too, the address is appended. A wiped node
// gets the same name again.
func (r *registration) name() string {
	name := cmp.Or(r.cfg.Name, r.id)
	if !r.cfg.HostName || r.gossip == nil {
		return name
	}
	for _, m := range r.roster.nodes() {
		if m.GetId() == r.id && strings.HasPrefix(m.GetName(), name+"-") {
			return m.GetName() // keep the suffix, because the other node may just be down
		}
	}
	if !slices.ContainsFunc(r.gossip.Peers(), func(p gossip.Peer) bool { return p.Name == name && p.NodeAddr != r.advertise }) {
		return name
	}
	suffix := "-" + strings.NewReplacer("[", "", "]", "", ":", "-").Replace(strings.TrimSuffix(r.advertise, ":7947"))
	suffix = suffix[:min(len(suffix), maxNameLength-1)]
	return name[:min(len(name), maxNameLength-len(suffix))] + suffix
}
