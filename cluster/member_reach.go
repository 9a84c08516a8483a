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
)

const (
	// reachFor is how long a start waits for an address of this host that others reach: at boot DNS or an interface may come late.
	reachFor = 30 * time.Second
	// reachEvery is how often it looks meanwhile.
	reachEvery = time.Second
)

// Reach is where other nodes are told that this one is.
type Reach struct {
	// Node is the host:port of Listen. Gossip is that of GossipListen, an address and no name; empty without one, port 0: the one it gets.
	Node, Gossip string
	// How says for people where the host of Node is from.
	How string
	// Warnings name what an operator should set otherwise.
	Warnings []string
}

// Reach finds out where a node of this configuration would tell others that it is, as it is now. Nothing is opened, and nothing
// sent but questions to DNS.
func (c *Config) Reach(ctx context.Context) (Reach, error) {
	var who identity
	peers := map[string]address{}
	// Without them it is a new node. What is wrong with files that are there is for the start to say.
	_ = disk.ReadJSON(filepath.Join(c.DataDir, "node.json"), &who)
	_ = disk.ReadJSON(filepath.Join(c.DataDir, "peers.json"), &peers)
	return c.reach(ctx, c.Listen, who.ClusterID != "", peers[who.NodeID])
}

// awaitReach is what a node that listens there tells others. It waits, for a while, until there is an address to tell.
func awaitReach(ctx context.Context, cfg *Config, log *slog.Logger, dir *directory, bound net.Addr) (Reach, error) {
	r, err := await(ctx, reachFor, reachEvery, func() (Reach, error) {
		who := dir.who()
		return cfg.reach(ctx, bound.String(), who.ClusterID != "", dir.address(who.NodeID))
	}, func(err error) {
		log.Warn("waiting for an address at which other nodes can reach this node", "for", reachFor.String(), "error", err)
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

// Placed answers what an operator should set otherwise about where this node is; nil: nothing.
func (n *Node) Placed(context.Context) error { return n.misplaced }

// await repeats look while it finds nothing but might, and tells the first time.
func await(ctx context.Context, most, every time.Duration, look func() (Reach, error), tell func(error)) (Reach, error) {
	for until, first := time.Now().Add(most), true; ; first = false {
		r, err := look()
		if err == nil || !errors.Is(err, gossip.ErrNowhere) || !time.Now().Before(until) {
			return r, err
		}
		if first {
			tell(err)
		}
		if !pace.Sleep(ctx, every) {
			return Reach{}, fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// reach looks once, for a node that listens there. Member is one of a cluster, and last where it was then.
func (c *Config) reach(ctx context.Context, listen string, member bool, last address) (Reach, error) {
	if listen == "" { // alone, without a network
		return Reach{}, nil
	}
	said, warnings := *c, []string(nil)
	for _, key := range []struct {
		name  string
		value *string
	}{{"cluster.advertise", &said.Advertise}, {"cluster.gossip.advertise", &said.GossipAdvertise}} {
		if *key.value == "" || !gossip.IsUnspecified(*key.value) {
			continue
		}
		text := fmt.Sprintf("%s is %s, which other nodes cannot connect to: use an address of this host, or remove the setting", key.name, *key.value)
		if !member { // releases before this one took it, and their clusters go on
			return Reach{}, errors.New(text)
		}
		warnings = append(warnings, text)
		*key.value = ""
	}
	own := sync.OnceValues(func() (gossip.Found, error) {
		return gossip.FindOwn(ctx, c.Join, c.GossipListen, last.Node, last.Gossip)
	})
	node, err := said.reachNode(listen, own)
	if err != nil && len(warnings) > 0 && len(c.Join) == 0 { // alone, as ever
		node, err = gossip.Found{At: c.Advertise, How: "set by cluster.advertise"}, nil
	}
	if err != nil {
		return Reach{}, err
	}
	gossip, err := said.reachGossip(ctx, node.At, own)
	if err != nil {
		return Reach{}, err
	}
	if node.Warning != "" {
		warnings = append(warnings, node.Warning)
	}
	return Reach{Node: node.At, Gossip: gossip, How: node.How, Warnings: warnings}, nil
}

// reachNode answers the host:port of the node.
func (c *Config) reachNode(listen string, own func() (gossip.Found, error)) (gossip.Found, error) {
	switch {
	case c.Advertise != "":
		return gossip.Found{At: c.Advertise, How: "set by cluster.advertise"}, nil
	case !gossip.IsUnspecified(listen):
		return gossip.Found{At: listen, How: "set by cluster.addr"}, nil
	}
	f, err := own()
	if err != nil {
		return gossip.Found{}, err
	}
	_, port, err := net.SplitHostPort(listen)
	if err != nil {
		return gossip.Found{}, fmt.Errorf("cluster.addr is %q: %w", listen, err)
	}
	f.At = net.JoinHostPort(f.At, port)
	return f, nil
}

// reachGossip answers the address of gossip, by default at the host of the node. Memberlist tells addresses, not names, and is never
// left to guess one: it refuses public ones, and where it cannot ask the program ip it takes that of the largest network, which is
// a container bridge's, the same on every host.
func (c *Config) reachGossip(ctx context.Context, node string, own func() (gossip.Found, error)) (string, error) {
	if c.GossipListen == "" {
		return "", nil
	}
	if c.GossipAdvertise != "" {
		host, port, err := net.SplitHostPort(c.GossipAdvertise)
		if err != nil {
			return "", fmt.Errorf("cluster.gossip.advertise is %q: %w", c.GossipAdvertise, err)
		}
		a, err := seenByOthers(ctx, host)
		if err != nil {
			return "", fmt.Errorf("%w: cluster.gossip.advertise: %w", gossip.ErrNowhere, err)
		}
		return net.JoinHostPort(a.String(), port), nil
	}
	_, port, err := net.SplitHostPort(c.GossipListen)
	if err != nil {
		return "", fmt.Errorf("cluster.gossip.addr is %q: %w", c.GossipListen, err)
	}
	host, _, err := net.SplitHostPort(node)
	if err != nil {
		return "", fmt.Errorf("cluster.advertise is %q: %w", node, err)
	}
	a, err := seenByOthers(ctx, host)
	if err == nil {
		err = gossip.OneLink(a)
	}
	mine := gossip.OwnAddresses()
	// Gossip that listens on one address of this host is not at another one.
	if !gossip.IsUnspecified(c.GossipListen) && (c.Advertise == "" || err == nil && gossip.IsOwn(a, mine)) {
		return c.GossipListen, nil
	}
	if _, literal := netip.ParseAddr(host); err == nil && (literal == nil || !a.IsLoopback()) {
		return net.JoinHostPort(a.String(), port), nil
	}
	// The join list may tell what the name does not. Where there is none, nobody has joined yet.
	f, err := own()
	if i := slices.IndexFunc(mine, netip.Addr.IsGlobalUnicast); err != nil && len(c.Join) == 0 && i >= 0 {
		f, err = gossip.Found{At: mine[i].String()}, nil
	}
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(f.At, port), nil
}

// seenByOthers answers the address of a host as other nodes know it: to itself its name is often 127.0.1.1.
func seenByOthers(ctx context.Context, host string) (netip.Addr, error) {
	addrs, err := gossip.LookupHost(ctx, host)
	if err != nil {
		return netip.Addr{}, err
	}
	return addrs[max(0, slices.IndexFunc(addrs, func(a netip.Addr) bool { return !a.IsLoopback() }))], nil
}
