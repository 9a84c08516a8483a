package harness

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"testing"
)

// The ports of FreeAddr are below the kernel's ephemeral range, so only another listener can take one between the check and
// its use.
const (
	// LowestPort is the first port of the range.
	LowestPort = 20000
	portBlocks = 24
	blockSize  = 500
)

// ports is the set of ports that this process has reserved. A process reserves a block by listening on its first port, so
// concurrent test binaries never share a port, even while a node is down.
var ports struct {
	mu       sync.Mutex
	reserved []net.Listener // held until the process exits
	free     []int          // unused ports of the reserved blocks
}

// FreeAddr returns a loopback address that is free for TCP and UDP. No other call on this machine returns the same address
// while the test binary runs.
func FreeAddr(t testing.TB) string {
	t.Helper()
	ports.mu.Lock()
	defer ports.mu.Unlock()
	for {
		for len(ports.free) > 0 {
			addr := loopback(ports.free[0])
			ports.free = ports.free[1:]
			tcp, err := net.Listen("tcp", addr)
			if err != nil {
				continue
			}
			udp, err := net.ListenPacket("udp", addr)
			tcp.Close()
			if err != nil {
				continue
			}
			udp.Close()
			return addr
		}
		if !reservePorts() {
			t.Fatalf("all ports from %d up are reserved by this run or other runs", LowestPort)
		}
	}
}

// BorrowAddr is FreeAddr for tests that start thousands of nodes. The address is reused after the test has ended.
func BorrowAddr(t testing.TB) string {
	t.Helper()
	addr := FreeAddr(t)
	t.Cleanup(func() {
		ports.mu.Lock()
		defer ports.mu.Unlock()
		ports.free = append(ports.free, int(netip.MustParseAddrPort(addr).Port()))
	})
	return addr
}

// reservePorts reserves a free block of ports. The caller holds ports.mu.
func reservePorts() bool {
	for _, block := range rand.Perm(portBlocks) {
		first := LowestPort + block*blockSize
		l, err := net.Listen("tcp", loopback(first))
		if err != nil {
			continue
		}
		ports.reserved = append(ports.reserved, l)
		for _, i := range rand.Perm(blockSize - 1) {
			ports.free = append(ports.free, first+1+i)
		}
		return true
	}
	return false
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
