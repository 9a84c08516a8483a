package gossip

import (
	"context"
	"errors"
	"log"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// Response is the state that one node returned to Ask.
type Response struct {
	// Report is the result of the node's Config.Report. It is empty if the node's release has no reports.
	Report []byte
	// Peer is the member that advertises the dialed address, or else any live member that the node knows.
	Peer Peer
}

// Ask exchanges reports with the nodes at the entries ("host" or "host:port"), without joining their pool. It omits the nodes that
// do not respond within 2 s. It needs the fields Label, Keys, IsNodeID and Log, and opens no listener.
func Ask(ctx context.Context, cfg Config, entries []string) []Response {
	g := &Gossip{cfg: cfg}
	return g.ask(ctx, cfg.Keys, entries)
}

// Ask is like the function Ask, with this node's current keys. If an entry is this node's address, it responds too.
func (g *Gossip) Ask(ctx context.Context, entries []string) []Response {
	return g.ask(ctx, g.Keys(), entries)
}

func (g *Gossip) ask(ctx context.Context, keys [][]byte, entries []string) []Response {
	var mu sync.Mutex
	var responses []Response
	var wg sync.WaitGroup
	askAddress := func(at netip.AddrPort) {
		response, err := g.exchangeWith(ctx, keys, at)
		if err != nil {
			g.cfg.Log.Debug("a node did not send its report", "address", at, "error", err)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		responses = append(responses, response)
	}
	for _, entry := range entries {
		wg.Go(func() {
			addresses, _, _ := g.resolveEntries(ctx, []string{entry}) // Run reports an entry that does not resolve.
			for _, a := range addresses[:min(len(addresses), maxJoinAddresses)] {
				wg.Go(func() { askAddress(a.addr) })
			}
		})
	}
	wg.Wait()
	return responses
}

// exchangeWith runs one state exchange from a temporary member list. That list stays empty, so the other node gains no member.
func (g *Gossip) exchangeWith(ctx context.Context, keys [][]byte, at netip.AddrPort) (Response, error) {
	if len(keys) == 0 {
		return Response{}, errors.New("gossip: Keys are required")
	}
	keyring, err := memberlist.NewKeyring(keys, keys[0])
	if err != nil {
		return Response{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()
	x := &exchange{delegate: delegate{g}, at: at}
	mc := memberlist.DefaultLANConfig()
	mc.Name, mc.Label, mc.Keyring = "visitor", g.cfg.Label, keyring
	mc.Delegate, mc.Alive = x, x
	mc.Transport = dialOnly(func(addr string) (net.Conn, error) { return g.dial(ctx, addr) })
	mc.Logger = log.New(debugLog{g.cfg.Log}, "", 0)
	mc.EnableCompression = false
	mc.GossipInterval, mc.ProbeInterval, mc.PushPullInterval = 0, 0, 0
	list, err := memberlist.Create(mc)
	if err != nil {
		return Response{}, err
	}
	_, err = list.Join([]string{at.String()})
	return x.response, errors.Join(err, list.Shutdown())
}

// dial opens a connection that is closed when ctx ends.
func (g *Gossip) dial(ctx context.Context, addr string) (conn net.Conn, err error) {
	if g.network != nil {
		conn, err = g.network.DialTimeout(addr, streamTimeout)
	} else {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // memberlist has usually closed it already
	return conn, nil
}

// exchange collects a Response from memberlist's callbacks, which all run in the caller of Join.
type exchange struct {
	delegate
	at       netip.AddrPort
	response Response
}

// NotifyAlive rejects every member, including the temporary list's own.
func (x *exchange) NotifyAlive(n *memberlist.Node) error {
	peer, err := x.g.parsePeer(n)
	if err == nil && (peer.GossipAddr == x.at || x.response.Peer.ID == "") {
		x.response.Peer = peer
	}
	return errors.New("this list keeps no members")
}

func (x *exchange) MergeRemoteState(report []byte, _ bool) { x.response.Report = slices.Clone(report) }

// dialOnly is a memberlist.Transport that only opens streams.
type dialOnly func(addr string) (net.Conn, error)

func (d dialOnly) DialTimeout(addr string, _ time.Duration) (net.Conn, error) { return d(addr) }

func (dialOnly) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return net.IPv4(127, 0, 0, 1), 0, nil
}

func (dialOnly) WriteTo([]byte, string) (time.Time, error) { return time.Time{}, errors.ErrUnsupported }
func (dialOnly) PacketCh() <-chan *memberlist.Packet       { return nil }
func (dialOnly) StreamCh() <-chan net.Conn                 { return nil }
func (dialOnly) Shutdown() error                           { return nil }
