package testport

import (
	"errors"
	"net"
	"net/netip"
	"os/exec"
	"sync"
	"syscall"
	"testing"
)

func TestAddressesStayFreeWhileProcessesStart(t *testing.T) {
	var starters sync.WaitGroup
	t.Cleanup(starters.Wait)
	for range 4 {
		starters.Go(func() {
			for t.Context().Err() == nil {
				if err := exec.Command("true").Run(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	seen := map[string]bool{}
	for range 3 * blockSize {
		addr := Borrow(t)
		if seen[addr] {
			t.Fatalf("%s was returned twice", addr)
		}
		seen[addr] = true
		if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("dial %s: got %v, want a refused connection", addr, err)
		}
		if !canBind(syscall.SOCK_DGRAM, int(netip.MustParseAddrPort(addr).Port())) {
			t.Fatalf("%s is not free for UDP", addr)
		}
	}
}

func TestPortInUseIsSkipped(t *testing.T) {
	used := Borrow(t)
	l, err := net.Listen("tcp", used)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ports.free = append([]int{int(netip.MustParseAddrPort(used).Port())}, ports.free...)
	if Borrow(t) == used {
		t.Errorf("%s was returned while a server listens on it", used)
	}
}
