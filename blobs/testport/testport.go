// Package testport gives tests loopback addresses for servers in other processes, and addresses on which nothing listens.
//
// Listening on port 0 and closing the listener is not reliable for this. The kernel may give the port to another socket. And a
// child process that starts at that moment keeps the listener open until its exec, so a server seems ready before it has started.
package testport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

// The ports are below the kernel's ephemeral range.
const (
	// Lowest is the first port of the range.
	Lowest    = 20000
	blocks    = 120
	blockSize = 100
)

// ports is the set of ports that this process has reserved. A process reserves a block by listening on its first port, so
// concurrent test binaries never share a port, even while a server is down.
var ports struct {
	mu       sync.Mutex
	reserved []net.Listener // held until the process exits
	free     []int          // unused ports of the reserved blocks
}

// Reserve returns a loopback address that is free for TCP and UDP. No other call on this machine returns the same address
// while the process runs.
func Reserve() (string, error) {
	ports.mu.Lock()
	defer ports.mu.Unlock()
	for len(ports.free) > 0 || reserveBlock() {
		port := ports.free[0]
		ports.free = ports.free[1:]
		if canBind(syscall.SOCK_STREAM, port) && canBind(syscall.SOCK_DGRAM, port) {
			return loopback(port), nil
		}
	}
	return "", fmt.Errorf("all ports from %d up are reserved by this run or other runs", Lowest)
}

// Borrow is like Reserve, but the address is reused after the test has ended.
func Borrow(t testing.TB) string {
	t.Helper()
	addr, err := Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ports.mu.Lock()
		defer ports.mu.Unlock()
		ports.free = append(ports.free, int(netip.MustParseAddrPort(addr).Port()))
	})
	return addr
}

// finishPidfdCheck makes package os test for pidfd support now. That test runs once, and starts a child without syscall.ForkLock.
var finishPidfdCheck = sync.OnceFunc(func() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release()
	}
})

// canBind reports whether a socket of the given type can be bound to port.
func canBind(socketType, port int) bool {
	finishPidfdCheck()
	syscall.ForkLock.RLock() // no child process may inherit the socket
	defer syscall.ForkLock.RUnlock()
	fd, err := syscall.Socket(syscall.AF_INET, socketType, 0)
	if err != nil {
		return false
	}
	defer func() { _ = syscall.Close(fd) }() // only a probe
	if socketType == syscall.SOCK_STREAM {
		// Connections in TIME_WAIT do not stop a server either.
		if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
			return false
		}
	}
	return syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port}) == nil
}

// reserveBlock reserves a free block of ports. The caller holds ports.mu.
func reserveBlock() bool {
	for _, block := range rand.Perm(blocks) {
		first := Lowest + block*blockSize
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: first})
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
