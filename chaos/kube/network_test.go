package kube

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// networks counts the networks created so far.
var networks atomic.Int32

// network is a bridge with a DNS server. The test uses the address .1 to act as the kubelet, and .2 to act as an outside
// client.
type network struct {
	t              *testing.T
	bridge, subnet string
	hosts          int
	// names maps each name to its addresses, as []string.
	names sync.Map
}

func newNetwork(t *testing.T) *network {
	number := networks.Add(1)
	n := &network{t: t, bridge: fmt.Sprint("br", number), subnet: fmt.Sprintf("10.244.%d.", number), hosts: 10}
	run(t, "ip link add %s address 02:00:00:00:00:%02x up type bridge", n.bridge, number)
	run(t, "ip addr add %s/24 dev %s", n.machine(), n.bridge)
	run(t, "ip addr add %s/24 dev %s", n.stranger(), n.bridge)
	dns, err := net.ListenPacket("udp", n.machine()+":53")
	must(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { n.serveNames(dns) })
	t.Cleanup(func() { dns.Close(); serving.Wait() })
	return n
}

func (n *network) machine() string  { return n.subnet + "1" }
func (n *network) stranger() string { return n.subnet + "2" }

// plug creates a network namespace with a new address. Its veth link has the namespace's name.
func (n *network) plug() (namespace, addr string) {
	n.hosts++
	namespace, addr = fmt.Sprint(n.bridge, "h", n.hosts), fmt.Sprint(n.subnet, n.hosts)
	run(n.t, "ip netns add %s", namespace)
	run(n.t, "ip link add %s master %s up type veth peer name eth0 netns %[1]s", namespace, n.bridge)
	run(n.t, "ip -n %s addr add %s/24 dev eth0", namespace, addr)
	run(n.t, "ip -n %s link set eth0 up", namespace)
	run(n.t, "ip -n %s link set lo up", namespace)
	return namespace, addr
}

func (n *network) lookup(name string) []string {
	found, _ := n.names.Load(strings.TrimSuffix(name, "."))
	addrs, _ := found.([]string)
	return addrs
}

func (n *network) serveNames(conn net.PacketConn) {
	for packet := make([]byte, 1500); ; {
		size, from, err := conn.ReadFrom(packet)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(packet[:size]) != nil || len(m.Questions) != 1 {
			continue
		}
		q := m.Questions[0]
		m.Response, m.Authoritative, m.RCode, m.Additionals = true, true, dnsmessage.RCodeNameError, nil
		for _, addr := range n.lookup(q.Name.String()) {
			if m.RCode = dnsmessage.RCodeSuccess; q.Type == dnsmessage.TypeA {
				m.Answers = append(m.Answers, dnsmessage.Resource{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 1},
					Body:   &dnsmessage.AResource{A: netip.MustParseAddr(addr).As4()},
				})
			}
		}
		if answer, err := m.Pack(); err == nil {
			conn.WriteTo(answer, from)
		}
	}
}
