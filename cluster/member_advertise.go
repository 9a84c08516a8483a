package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta/field"
)

const (
	// advertiseTimeout is how long a start waits for an address to advertise. At boot, DNS or an interface may not be up
	// yet.
	advertiseTimeout = 30 * time.Second
	// advertiseRetry is the interval between attempts.
	advertiseRetry = time.Second
)

// Reach holds the addresses that this node advertises to other nodes.
type Reach struct {
	// Node is the advertised host:port of Listen. Gossip is the advertised IP address and port of GossipListen, or empty
	// without gossip. Port 0 means that the port is not assigned yet.
	Node, Gossip string
	// How explains, for operators, where the host in Node comes from.
	How string
	// Warnings describe settings that the operator should change.
	Warnings []string
}

// Reach returns the addresses that a node with this configuration would advertise now. It opens no listener and sends
// only DNS queries.
func (c *Config) Reach(ctx context.Context) (Reach, error) {
	var ident identity
	peers := map[string]address{}
	// A new node has neither file. Damaged files are left for the start to report.
	_ = disk.ReadJSON(filepath.Join(c.DataDir, "node.json"), &ident)
	_ = disk.ReadJSON(filepath.Join(c.DataDir, "peers.json"), &peers)
	return c.findAdvertised(ctx, c.Listen, ident.ClusterID != "", peers[ident.NodeID])
}

// awaitAdvertised returns the addresses to advertise for the listener address bound. It waits a limited time for them to
// become available.
func awaitAdvertised(ctx context.Context, cfg *Config, log *slog.Logger, dir *directory, bound net.Addr) (Reach, error) {
	r, err := retryLookup(ctx, advertiseTimeout, advertiseRetry, func() (Reach, error) {
		ident := dir.currentIdentity()
		return cfg.findAdvertised(ctx, bound.String(), ident.ClusterID != "", dir.address(ident.NodeID))
	}, func(err error) {
		log.Warn("waiting for an address at which other nodes can reach this node", "for", advertiseTimeout.String(), "error", err)
	})
	if err != nil {
		return Reach{}, err
	}
	for _, w := range r.Warnings {
		log.Warn(w)
	}
	log.Info("advertising this node's address", "address", r.Node, "gossip", r.Gossip, "because", r.How)
	return r, nil
}

// Placed returns the warnings about this node's advertised addresses as an error, or nil if there are none.
func (n *Node) Placed(context.Context) error { return n.advertiseErr }

// retryLookup repeats lookup while no address is available yet, up to the timeout. It calls warn on the first such
// failure.
func retryLookup(ctx context.Context, timeout, interval time.Duration, lookup func() (Reach, error), warn func(error)) (Reach, error) {
	for until, first := time.Now().Add(timeout), true; ; first = false {
		r, err := lookup()
		if err == nil || !errors.Is(err, gossip.ErrNowhere) || !time.Now().Before(until) {
			return r, err
		}
		if first {
			warn(err)
		}
		if !pace.Sleep(ctx, interval) {
			return Reach{}, fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// findAdvertised determines the addresses to advertise for the listener address listen. member is true if the node
// already belongs to a cluster, and last is its previous address.
func (c *Config) findAdvertised(ctx context.Context, listen string, member bool, last address) (Reach, error) {
	if listen == "" { // standalone, without a network
		return Reach{}, nil
	}
	effective, warnings := *c, []string(nil)
	for _, key := range []struct {
		name  string
		value *string
	}{{"cluster.advertise", &effective.Advertise}, {"cluster.gossip.advertise", &effective.GossipAdvertise}} {
		if *key.value == "" || !gossip.IsUnspecified(*key.value) {
			continue
		}
		err := field.Sentencef(key.name, "is %s, which other nodes cannot connect to: use an address of this host, or remove the setting",
			*key.value)
		if !member { // earlier releases accepted this, and their clusters must keep working
			return Reach{}, err
		}
		warnings = append(warnings, err.Error())
		*key.value = ""
	}
	findLocal := sync.OnceValues(func() (gossip.Found, error) {
		return gossip.FindOwn(ctx, c.Join, c.GossipListen, last.Node, last.Gossip)
	})
	node, err := effective.advertisedNode(listen, findLocal)
	if err != nil && len(warnings) > 0 && len(c.Join) == 0 { // a node without a join list keeps using the configured address
		node, err = gossip.Found{At: c.Advertise, How: "set by cluster.advertise"}, nil
	}
	if err != nil {
		return Reach{}, err
	}
	gossip, err := effective.advertisedGossip(ctx, node.At, findLocal)
	if err != nil {
		return Reach{}, err
	}
	if node.Warning != "" {
		warnings = append(warnings, node.Warning)
	}
	return Reach{Node: node.At, Gossip: gossip, How: node.How, Warnings: warnings}, nil
}

// advertisedNode returns the host:port to advertise for the node listener.
func (c *Config) advertisedNode(listen string, findLocal func() (gossip.Found, error)) (gossip.Found, error) {
	switch {
	case c.Advertise != "":
		return gossip.Found{At: c.Advertise, How: "set by cluster.advertise"}, nil
	case !gossip.IsUnspecified(listen):
		return gossip.Found{At: listen, How: "set by cluster.addr"}, nil
	}
	f, err := findLocal()
	if err != nil {
		return gossip.Found{}, err
	}
	_, port, err := net.SplitHostPort(listen)
	if err != nil {
		return gossip.Found{}, field.Sentencef("cluster.addr", "is %q: %w", listen, err)
	}
	f.At = net.JoinHostPort(f.At, port)
	return f, nil
}

// advertisedGossip returns the gossip address to advertise, by default on the node's host. Memberlist advertises IP
// addresses, not names, and must never choose one itself. It rejects public addresses, and without the ip program it
// picks the largest network, typically a container bridge whose address is the same on every host.
func (c *Config) advertisedGossip(ctx context.Context, node string, findLocal func() (gossip.Found, error)) (string, error) {
	if c.GossipListen == "" {
		return "", nil
	}
	if c.GossipAdvertise != "" {
		host, port, err := net.SplitHostPort(c.GossipAdvertise)
		if err != nil {
			return "", field.Sentencef("cluster.gossip.advertise", "is %q: %w", c.GossipAdvertise, err)
		}
		a, err := lookupNonLoopback(ctx, host)
		if err != nil {
			return "", fmt.Errorf("%w: cluster.gossip.advertise: %w", gossip.ErrNowhere, err)
		}
		return net.JoinHostPort(a.String(), port), nil
	}
	_, port, err := net.SplitHostPort(c.GossipListen)
	if err != nil {
		return "", field.Sentencef("cluster.gossip.addr", "is %q: %w", c.GossipListen, err)
	}
	host, _, err := net.SplitHostPort(node)
	if err != nil {
		return "", field.Sentencef("cluster.advertise", "is %q: %w", node, err)
	}
	a, err := lookupNonLoopback(ctx, host)
	if err == nil {
		err = gossip.OneLink(a)
	}
	localAddrs := gossip.OwnAddresses()
	// If gossip listens on one specific address of this host, it is not reachable at another.
	if !gossip.IsUnspecified(c.GossipListen) && (c.Advertise == "" || (err == nil && gossip.IsOwn(a, localAddrs))) {
		return c.GossipListen, nil
	}
	if _, parseErr := netip.ParseAddr(host); err == nil && (parseErr == nil || !a.IsLoopback()) {
		return net.JoinHostPort(a.String(), port), nil
	}
	// The name gave no usable address, so try the join list. Without a join list, no other node has joined yet.
	f, err := findLocal()
	if i := slices.IndexFunc(localAddrs, netip.Addr.IsGlobalUnicast); err != nil && len(c.Join) == 0 && i >= 0 {
		f, err = gossip.Found{At: localAddrs[i].String()}, nil
	}
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(f.At, port), nil
}

// lookupNonLoopback resolves a host and prefers a non-loopback address. A host's own name often resolves to 127.0.1.1.
func lookupNonLoopback(ctx context.Context, host string) (netip.Addr, error) {
	addrs, err := gossip.LookupHost(ctx, host)
	if err != nil {
		return netip.Addr{}, err
	}
	return addrs[max(0, slices.IndexFunc(addrs, func(a netip.Addr) bool { return !a.IsLoopback() }))], nil
}
