package cluster

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/gossip"
)

// TestAdvertiseAddressesFollowFromConfig checks the derived advertise addresses, as far as loopback addresses allow.
func TestAdvertiseAddressesFollowFromConfig(t *testing.T) {
	t.Parallel()
	here := []string{"127.0.0.1:7946", "127.0.0.1:7956"}
	for name, c := range map[string]struct {
		cfg          Config
		node, gossip string
		err          string
	}{
		"by the join list":            {cfg: Config{Listen: ":7947", GossipListen: ":7946", Join: here}, node: "127.0.0.1:7947", gossip: "127.0.0.1:7946"},
		"names are looked up":         {cfg: Config{Listen: "[::]:7947", GossipListen: "0.0.0.0:7946", Join: []string{"localhost"}}, node: "127.0.0.1:7947", gossip: "127.0.0.1:7946"},
		"where it listens":            {cfg: Config{Listen: "127.0.0.2:7947", GossipListen: "127.0.0.3:7946", Join: here}, node: "127.0.0.2:7947", gossip: "127.0.0.3:7946"},
		"gossip follows the listener": {cfg: Config{Listen: "127.0.0.2:7947", GossipListen: ":7946", Join: here}, node: "127.0.0.2:7947", gossip: "127.0.0.2:7946"},
		"gossip follows advertise": {cfg: Config{Listen: ":7947", Advertise: "203.0.113.7:17947", GossipListen: "[::]:7946", Join: here},
			node: "203.0.113.7:17947", gossip: "203.0.113.7:7946"},
		"gossip follows it from behind a translated address": {cfg: Config{Listen: ":7947", Advertise: "203.0.113.7:7947", GossipListen: "127.0.0.3:7946", Join: here},
			node: "203.0.113.7:7947", gossip: "203.0.113.7:7946"},
		"gossip is not where it does not listen": {cfg: Config{Listen: ":7947", Advertise: "127.0.0.2:7947", GossipListen: "127.0.0.3:7946", Join: here},
			node: "127.0.0.2:7947", gossip: "127.0.0.3:7946"},
		"gossip says otherwise": {cfg: Config{Listen: ":7947", Advertise: "203.0.113.7:7947", GossipListen: ":7946", GossipAdvertise: "203.0.113.8:17946", Join: here},
			node: "203.0.113.7:7947", gossip: "203.0.113.8:17946"},
		"a name that is loopback here": {cfg: Config{Listen: ":7947", Advertise: "localhost:7947", GossipListen: ":7946", Join: here},
			node: "localhost:7947", gossip: "127.0.0.1:7946"},
		"addresses of one link are none": {cfg: Config{Listen: ":7947", GossipListen: ":7946", Join: []string{"fe80::7%lo", "fe80::8%lo"}},
			err: "fe80::7 is a link-local address"},
		"gossip is not told an address of one link": {cfg: Config{Listen: ":7947", Advertise: "[fe80::7%lo]:7947", GossipListen: ":7946", Join: here},
			node: "[fe80::7%lo]:7947", gossip: "127.0.0.1:7946"},
		"no gossip": {cfg: Config{Listen: "127.0.0.1:7947"}, node: "127.0.0.1:7947"},
		"alone":     {},
		"every address is none": {cfg: Config{Listen: ":7947", Advertise: "0.0.0.0:7947", GossipListen: ":7946", Join: here},
			err: "cluster.advertise is 0.0.0.0:7947"},
		"every address is none of gossip": {cfg: Config{Listen: ":7947", GossipListen: ":7946", GossipAdvertise: "[::]:7946", Join: here},
			err: "cluster.gossip.advertise is [::]:7946"},
	} {
		c.cfg.DataDir = t.TempDir()
		r, err := c.cfg.Reach(t.Context())
		if r.Node != c.node || r.Gossip != c.gossip || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: got %+v, %v; want %q, %q, %q", name, r, err, c.node, c.gossip, c.err)
		}
	}
}

// TestMemberWithWildcardAdvertiseOnlyWarns verifies that an existing member that advertises a wildcard address only gets a
// warning. Earlier releases accepted that configuration.
func TestMemberWithWildcardAdvertiseOnlyWarns(t *testing.T) {
	t.Parallel()
	cfg := Config{DataDir: t.TempDir(), Listen: ":7947", Advertise: ":7947", GossipListen: ":7946", GossipAdvertise: "0.0.0.0:7946", Join: []string{"127.0.0.1"}}
	if err := disk.WriteJSON(cfg.DataDir+"/node.json", identity{Format: 1, NodeID: "n", ClusterID: "c"}); err != nil {
		t.Fatal(err)
	}
	r, err := cfg.Reach(t.Context())
	if err != nil || r.Node != "127.0.0.1:7947" || r.Gossip != "127.0.0.1:7946" || len(r.Warnings) != 2 {
		t.Errorf("got %+v, %v", r, err)
	}
	cfg.Join = nil
	if r, err = cfg.Reach(t.Context()); err != nil || r.Node == "" || len(r.Warnings) != 2 {
		t.Errorf("alone: got %+v, %v", r, err)
	}
}

// TestMemberKeepsAddressDuringDNSOutage verifies that a member keeps its previous gossip address while DNS fails, even if it
// advertises a host name.
func TestMemberKeepsAddressDuringDNSOutage(t *testing.T) {
	t.Parallel()
	own := gossip.OwnAddresses()
	i := slices.IndexFunc(own, netip.Addr.IsGlobalUnicast)
	if i < 0 {
		t.Log("NOT RUN: this machine has no address but loopback")
		return
	}
	const unknown = "no..name" // invalid, so no DNS server is queried
	here := own[i].String()
	cfg := Config{DataDir: t.TempDir(), Listen: ":7947", GossipListen: ":7946", Join: []string{unknown}}
	peers := map[string]address{"n": {Node: unknown + ":7947", Gossip: net.JoinHostPort(here, "7946")}}
	if err := errors.Join(disk.WriteJSON(cfg.DataDir+"/node.json", identity{Format: 1, NodeID: "n", ClusterID: "c"}), disk.WriteJSON(cfg.DataDir+"/peers.json", peers)); err != nil {
		t.Fatal(err)
	}
	for _, advertise := range []string{"", unknown + ":7947"} {
		cfg.Advertise = advertise
		r, err := cfg.Reach(t.Context())
		if err != nil || r.Gossip != net.JoinHostPort(here, "7946") {
			t.Errorf("with cluster.advertise %q: got %+v, %v", advertise, r, err)
		}
	}
}

// TestAStartWaitsForAnAddress verifies that startup waits a limited time for an address and warns only once.
func TestAStartWaitsForAnAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began, warnings := time.Now(), 0
		look := func() (Reach, error) {
			if time.Since(began) < 5*time.Second {
				return Reach{}, gossip.ErrNowhere
			}
			return Reach{Node: "there"}, nil
		}
		tell := func(error) { warnings++ }
		if r, err := retryLookup(t.Context(), advertiseTimeout, advertiseRetry, look, tell); err != nil || r.Node != "there" || warnings != 1 {
			t.Errorf("got %+v, %v, said %d times", r, err, warnings)
		}
		began = time.Now()
		never := func() (Reach, error) { return Reach{}, gossip.ErrNowhere }
		if _, err := retryLookup(t.Context(), advertiseTimeout, advertiseRetry, never, tell); !errors.Is(err, gossip.ErrNowhere) || time.Since(began) != advertiseTimeout {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
		wrong, began := errors.New("wrong for good"), time.Now()
		if _, err := retryLookup(t.Context(), advertiseTimeout, advertiseRetry, func() (Reach, error) { return Reach{}, wrong }, tell); !errors.Is(err, wrong) || time.Since(began) != 0 {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
		ctx, cancel := context.WithCancel(t.Context())
		if _, err := retryLookup(ctx, advertiseTimeout, advertiseRetry, never, func(error) { cancel() }); !errors.Is(err, context.Canceled) {
			t.Errorf("asked to stop: got %v", err)
		}
	})
}
