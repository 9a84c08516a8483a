package testnet

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/testport"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	// Subnet is the prefix of the example addresses in the shipped configuration files.
	Subnet = "192.0.2"
	// FrontAddr is the address of the load balancer in those files.
	FrontAddr = Subnet + ".10"
)

// Network is a private network: a bridge in one network namespace, a namespace for each node, and optionally a link to the
// test process. Tests can drop packets on it and give nodes any address.
//
//	test, S3 server, HAProxy       10.x.y.1 ──┐
//	node1  namespace              10.x.y.11 ──┼── bridge, in a namespace
//	node2  namespace              10.x.y.12 ──┤
//	node3  namespace              10.x.y.13 ──┘
type Network struct {
	t      testing.TB
	Prefix string // prefix of the names of all namespaces
	Subnet string // first three octets, such as 10.200.3
	dir    string
	link   string            // interface of the test process; empty: none, so the subnet may overlap the machine's
	Addrs  map[string]string // by namespace
}

// Supported reports whether this machine allows network namespaces with iptables rules in them. A container may forbid
// that even to root.
func Supported(t testing.TB) bool {
	t.Helper()
	if os.Geteuid() != 0 {
		return false
	}
	cmd := exec.Command(harness.RequireProgram(t, "iptables"), "-w", "-A", "INPUT", "-p", "udp", "-m", "statistic", "--mode", "random", "--probability", "0.5", "-j", "DROP")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS} // a new namespace, so that the rule affects nothing else
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Logf("a namespace in which packets are dropped: %v: %s", err, out)
	}
	return err == nil
}

// NewIsolated returns a network that is not connected to the test process.
func NewIsolated(t testing.TB, subnet string) *Network {
	t.Helper()
	s := &Network{t: t, Prefix: uniqueName(t), dir: t.TempDir(), Subnet: subnet, Addrs: map[string]string{}}
	t.Cleanup(func() { // registered first, so it runs after the processes have exited
		for name := range s.Addrs {
			s.ip("netns", "del", s.Prefix+name)
		}
		s.ip("netns", "del", s.Prefix)
	})
	s.ip("netns", "add", s.Prefix)
	s.RunIn("", "ip", "link", "add", "bridge", "type", "bridge")
	s.RunIn("", "ip", "link", "set", "bridge", "up")
	return s
}

// NewConnected returns a network that the test process is connected to, on a subnet of its own.
func NewConnected(t testing.TB) *Network {
	t.Helper()
	// No two test binaries get the same port, so a subnet that is derived from one is unique on this machine.
	port := int(netip.MustParseAddrPort(harness.FreeAddr(t)).Port()) - testport.Lowest
	s := NewIsolated(t, fmt.Sprintf("10.%d.%d", 200+port/250, port%250))
	s.link = s.Prefix + "t"
	s.ip("link", "add", s.link, "type", "veth", "peer", "name", "test", "netns", s.Prefix)
	s.ip("addr", "add", s.TestAddr()+"/24", "dev", s.link)
	s.ip("link", "set", s.link, "up")
	s.RunIn("", "ip", "link", "set", "test", "master", "bridge", "up")
	return s
}

// uniqueName returns a prefix for namespace names. Its port makes it unique among running tests, and its random part
// avoids the leftovers of killed ones.
func uniqueName(t testing.TB) string {
	return fmt.Sprintf("pn%d%03x", netip.MustParseAddrPort(harness.FreeAddr(t)).Port(), rand.IntN(1<<12))
}

// TestAddr returns the address of the test process.
func (s *Network) TestAddr() string { return s.Subnet + ".1" }

// Add creates a namespace with an address, and returns the path of a script that runs the program in it.
func (s *Network) Add(name string, last int, program string) (runs string) {
	s.t.Helper()
	s.Plug(name)
	s.SetAddr(name, last)
	return s.writeLauncher(name, program)
}

// writeLauncher returns the path of a new script that runs the program in a namespace.
func (s *Network) writeLauncher(name, program string) (runs string) {
	s.t.Helper()
	runs = filepath.Join(s.dir, name)
	script := fmt.Sprintf("#!/bin/sh\nexec %s netns exec %s %s \"$@\"\n", harness.RequireProgram(s.t, "ip"), s.Prefix+name, program)
	if err := os.WriteFile(runs, []byte(script), 0o755); err != nil {
		s.t.Fatal(err)
	}
	return runs
}

// Plug creates a namespace on the bridge, without an address.
func (s *Network) Plug(name string) {
	s.t.Helper()
	s.Addrs[name] = ""
	s.ip("netns", "add", s.Prefix+name)
	s.RunIn("", "ip", "link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", s.Prefix+name)
	s.RunIn("", "ip", "link", "set", name, "master", "bridge", "up")
	s.RunIn(name, "ip", "link", "set", "lo", "up")
	s.RunIn(name, "ip", "link", "set", "eth0", "up")
}

// SetAddr replaces a namespace's address with the one that ends in last, and flushes all ARP caches.
func (s *Network) SetAddr(name string, last int) {
	s.t.Helper()
	s.Addrs[name] = s.Subnet + "." + strconv.Itoa(last)
	s.RunIn(name, "ip", "addr", "flush", "dev", "eth0")
	s.RunIn(name, "ip", "addr", "add", s.Addrs[name]+"/24", "dev", "eth0")
	if s.link != "" {
		s.ip("neigh", "flush", "dev", s.link)
	}
	for other := range s.Addrs {
		s.RunIn(other, "ip", "neigh", "flush", "dev", "eth0")
	}
}

// DropIncoming drops the packets into a namespace that match the iptables arguments. The returned function removes the
// rule and returns the number of dropped packets.
func (s *Network) DropIncoming(name string, match ...string) (heal func() int) {
	s.t.Helper()
	return s.DropInChain("INPUT", name, match...)
}

// DropInChain is DropIncoming for the given iptables chain.
func (s *Network) DropInChain(chain, name string, match ...string) (heal func() int) {
	s.t.Helper()
	rule := append(append([]string{chain}, match...), "-j", "DROP")
	s.RunIn(name, append([]string{"iptables", "-w", "-A"}, rule...)...)
	return func() int {
		s.t.Helper()
		packets := 0
		for line := range strings.Lines(s.RunIn(name, "iptables", "-w", "-L", chain, "-v", "-x", "-n")) {
			if fields := strings.Fields(line); len(fields) > 3 && fields[2] == "DROP" {
				n, err := strconv.Atoi(fields[0])
				if err != nil {
					s.t.Errorf("iptables: %q: %v", line, err)
				}
				packets += n
			}
		}
		s.RunIn(name, append([]string{"iptables", "-w", "-D"}, rule...)...)
		return packets
	}
}

func (s *Network) ip(args ...string) { s.t.Helper(); s.Run(append([]string{"ip"}, args...)...) }

// RunIn runs a program in a namespace and returns its output. The empty name is the namespace of the bridge.
func (s *Network) RunIn(name string, args ...string) string {
	s.t.Helper()
	return s.Run(append([]string{"ip", "netns", "exec", s.Prefix + name}, args...)...)
}

// Run runs a program outside the namespaces and returns its output. A failure fails the test.
func (s *Network) Run(args ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, harness.RequireProgram(s.t, args[0]), args[1:]...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%v: %v: %s", args, errors.Join(err, ctx.Err()), out)
	}
	return string(out)
}
