package testnet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// AddLimited is like Add for a namespace whose link carries bitsPerSecond in each direction. It is fast enough for hundreds of
// namespaces. Call SetNeighbors after the last one.
func (s *Network) AddLimited(name string, last int, program string, bitsPerSecond int64) (runs string) {
	s.t.Helper()
	s.Addrs[name] = fmt.Sprintf("%s.%d", s.Subnet, last)
	s.ip("netns", "add", s.Prefix+name)
	s.batch("",
		fmt.Sprintf("link add %s type veth peer name eth0 address %s netns %s", name, macOf(s.Addrs[name]), s.Prefix+name),
		"link set "+name+" addrgenmode none", // no IPv6, whose multicasts would reach every link
		"link set "+name+" master bridge up")
	s.batch(name, "link set lo up", "link set eth0 addrgenmode none", "addr add "+s.Addrs[name]+"/24 dev eth0", "link set eth0 up")
	s.Limit(name, bitsPerSecond)
	return s.writeLauncher(name, program)
}

// Limit sets the rate of a namespace's link. tbf limits only outgoing packets, so both ends of the link get one.
func (s *Network) Limit(name string, bitsPerSecond int64) {
	s.t.Helper()
	burst := max(bitsPerSecond/8/64, 4<<10) // 16 ms of traffic, but at least two packets
	for namespace, link := range map[string]string{s.Prefix: name, s.Prefix + name: "eth0"} {
		s.Run("tc", "-n", namespace, "qdisc", "replace", "dev", link, "root", "tbf",
			"rate", fmt.Sprint(bitsPerSecond, "bit"), "burst", fmt.Sprint(burst), "latency", "50ms")
	}
}

// SetNeighbors gives the namespaces of AddLimited permanent ARP entries for each other. The kernel's limit of dynamic entries,
// 1,024 by default, applies to the sum of all namespaces.
func (s *Network) SetNeighbors() {
	s.t.Helper()
	var lines []string
	for _, addr := range s.Addrs {
		lines = append(lines, fmt.Sprintf("neigh replace %s lladdr %s dev eth0 nud permanent", addr, macOf(addr)))
	}
	for name := range s.Addrs {
		s.batch(name, lines...)
	}
}

func macOf(addr string) string {
	return fmt.Sprintf("02:00:00:00:00:%02x", netip.MustParseAddr(addr).As4()[3])
}

// batch runs commands of ip in a namespace, with one process.
func (s *Network) batch(name string, lines ...string) {
	s.t.Helper()
	file := filepath.Join(s.dir, "ip.batch")
	harness.ReplaceFile(s.t, file, strings.Join(lines, "\n")+"\n")
	s.ip("-n", s.Prefix+name, "-batch", file)
}

// Dialer returns a function that connects from a namespace. The address must not contain a host name.
func (s *Network) Dialer(name string) harness.DialFunc {
	return func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
		err = s.within(name, func() (err error) { conn, err = new(net.Dialer).DialContext(ctx, network, addr); return err })
		return conn, err
	}
}

// Listen returns a TCP listener in a namespace.
func (s *Network) Listen(name, addr string) (l net.Listener) {
	s.t.Helper()
	harness.Must(s.t, s.within(name, func() (err error) { l, err = net.Listen("tcp", addr); return err }))
	return l
}

// within calls f on a thread that is in a namespace. A socket stays in the namespace in which it was created.
func (s *Network) within(name string, f func() error) error {
	target, err := os.Open("/var/run/netns/" + s.Prefix + name)
	if err != nil {
		return err
	}
	defer target.Close()
	runtime.LockOSThread()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err == nil {
		defer own.Close()
		err = unix.Setns(int(target.Fd()), unix.CLONE_NEWNET)
	}
	if err == nil {
		err = f()
		// The thread must return instead of exiting, because its exit would kill the processes that it has started.
		if failure := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); failure != nil {
			return errors.Join(err, fmt.Errorf("leave the namespace %s: %w", name, failure))
		}
	}
	runtime.UnlockOSThread()
	return err
}
