package harness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// DynamicBalancer is the shipped HAProxy configuration with a fixed number of server slots, whose addresses are set at run
// time as an operator's tooling would.
type DynamicBalancer struct {
	t      testing.TB
	addr   string // the address for clients
	socket string
}

var eachServer = regexp.MustCompile(`(?m)^( *server .*)$`)

func newDynamicBalancer(t testing.TB, logs string, count int, tls bool) *DynamicBalancer {
	t.Helper()
	shipped, err := os.ReadFile(ShippedBalancerConfig)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "chaos-") // short, because socket paths are limited in length
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &DynamicBalancer{t: t, addr: FreeAddr(t), socket: filepath.Join(dir, "haproxy.sock")}
	var placeholders []string
	for range count {
		placeholders = append(placeholders, FreeAddr(t))
	}
	config, err := BalancerConfig(string(shipped), s.addr, placeholders, tls)
	if err != nil {
		t.Fatal(err)
	}
	config = eachServer.ReplaceAllString(config, "$1 disabled")
	config = strings.Replace(config, "global\n", "global\n    stats socket "+s.socket+" mode 600 level admin\n", 1)
	startHAProxy(t, logs, config, s.addr)
	WaitForSocket(t, s.socket)
	return s
}

// Enable routes a slot to a node that has just become ready.
func (s *DynamicBalancer) Enable(slot int, addr string) {
	s.t.Helper()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		s.t.Fatal(err)
	}
	s.mustCommand(fmt.Sprintf("set server pontoon/node%d addr %s port %s", slot+1, host, port), "changed|no need to change")
	s.mustCommand(fmt.Sprintf("set server pontoon/node%d state ready", slot+1), `^\s*$`)
}

// disable stops routing to a slot whose node has exited.
func (s *DynamicBalancer) disable(slot int) {
	s.t.Helper()
	s.mustCommand(fmt.Sprintf("set server pontoon/node%d state maint", slot+1), `^\s*$`)
}

// WaitDown waits until HAProxy considers the node in a slot down.
func (s *DynamicBalancer) WaitDown(slot int) {
	s.t.Helper()
	Eventually(s.t, 20*time.Second, fmt.Sprintf("HAProxy to notice that node%d is gone", slot+1), func() error {
		for line := range strings.Lines(s.command("show servers state pontoon")) {
			// be_id be_name srv_id srv_name srv_addr srv_op_state ...; the state is 0 when it is down.
			if fields := strings.Fields(line); len(fields) > 5 && fields[3] == fmt.Sprintf("node%d", slot+1) && fields[5] == "0" {
				return nil
			}
		}
		return errors.New("it is up")
	})
}

func (s *DynamicBalancer) mustCommand(line, want string) {
	s.t.Helper()
	if response := s.command(line); !regexp.MustCompile(want).MatchString(response) {
		s.t.Fatalf("%s: HAProxy responded with %q", line, response)
	}
}

func (s *DynamicBalancer) command(line string) string {
	s.t.Helper()
	conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(context.Background(), "unix", s.socket)
	if err != nil {
		s.t.Fatalf("%s: %v", line, err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		s.t.Fatal(err)
	}
	if _, err := io.WriteString(conn, line+"\n"); err != nil {
		s.t.Fatalf("%s: %v", line, err)
	}
	response, err := io.ReadAll(conn)
	if err != nil {
		s.t.Fatalf("%s: %v", line, err)
	}
	return string(response)
}
