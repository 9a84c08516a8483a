package egress

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// fakeNetwork simulates a network, so that no test opens a socket.
type fakeNetwork struct {
	names  map[string]string
	dialed []string
	// response is the raw HTTP response to every request. If it is empty, connections are refused.
	response string
}

func (n *fakeNetwork) dialer(allow, deny string) *Dialer {
	return New(Config{
		Allow: parseFields(allow, netip.MustParsePrefix), Deny: parseFields(deny, netip.MustParsePrefix),
		Own: func(context.Context) ([]string, error) { return []string{"10.0.0.1", "node.test"}, nil },
		Interfaces: func() ([]net.Addr, error) {
			return []net.Addr{&net.IPNet{IP: net.IPv4(10, 0, 0, 3), Mask: net.CIDRMask(8, 32)}}, nil
		},
		Resolve: func(_ context.Context, _, host string) ([]netip.Addr, error) {
			if n.names[host] == "" {
				return nil, &net.DNSError{IsNotFound: true}
			}
			return parseFields(n.names[host], netip.MustParseAddr), nil
		},
		Dial: func(_ context.Context, _, address string) (net.Conn, error) {
			if n.dialed = append(n.dialed, address); n.response == "" {
				return nil, syscall.ECONNREFUSED
			}
			near, far := net.Pipe()
			go func() {
				defer far.Close()
				http.ReadRequest(bufio.NewReader(far))
				io.WriteString(far, n.response)
			}()
			return near, nil
		},
	})
}

func parseFields[T any](words string, parse func(string) T) (out []T) {
	for word := range strings.FieldsSeq(words) {
		out = append(out, parse(word))
	}
	return out
}

func TestMostSpecificRangeWins(t *testing.T) {
	for _, c := range []struct{ allow, deny, open, closed string }{
		{"", "", "192.0.2.1 10.0.0.4 2001:db8::1 64:ff9b::c000:201", "127.0.0.1 127.9.9.9 0.0.0.0 :: ::1 ::ffff:127.0.0.1 169.254.1.1 fe80::1%eth0 " +
			"64:ff9b::7f00:1 2002:7f00:1:: fd00:ec2::1 224.0.0.1 10.0.0.1 10.0.0.2 ::ffff:10.0.0.2 10.0.0.3"},
		{"0.0.0.0/0 10.0.0.0/24", "", "10.0.0.4", "127.0.0.1 169.254.1.1 10.0.0.1"},
		{"127.0.0.0/8 10.0.0.2/32", "", "127.0.0.2 10.0.0.2", "::1 10.0.0.1"},
		{"10.1.0.0/16 10.2.0.0/16", "0.0.0.0/0 10.1.1.0/24 10.2.0.0/16", "10.1.0.1", "192.0.2.1 10.1.1.1 10.2.0.1"},
	} {
		for _, address := range strings.Fields(c.open + " " + c.closed) {
			for _, host := range []string{address, "receiver.test"} {
				n := &fakeNetwork{names: map[string]string{"receiver.test": address, "node.test": "10.0.0.2"}}
				_, err := n.dialer(c.allow, c.deny).DialContext(t.Context(), "tcp", net.JoinHostPort(host, "80"))
				if usable := slices.Contains(strings.Fields(c.open), address); errors.Is(err, ErrForbidden) == usable || (n.dialed != nil) != usable {
					t.Errorf("allow %q, deny %q: %s as %s: dialed %v, %v", c.allow, c.deny, address, host, n.dialed, err)
				}
			}
		}
	}
}

func TestNamesAreResolvedAndCheckedPerConnection(t *testing.T) {
	n := &fakeNetwork{names: map[string]string{"node.test": "10.0.0.2"}}
	d := n.dialer("", "")
	for _, now := range []string{"192.0.2.1 127.0.0.1 192.0.2.2", "127.0.0.1", "10.0.0.2"} {
		n.names["receiver.test"] = now
		d.DialContext(t.Context(), "tcp", "receiver.test:80")
		delete(n.names, "node.test")
	}
	if got := fmt.Sprint(n.dialed); got != "[192.0.2.1:80 192.0.2.2:80]" {
		t.Errorf("dialed %s", got)
	}
}

func TestRedirectTargetIsChecked(t *testing.T) {
	n := &fakeNetwork{names: map[string]string{"inner.test": "127.0.0.1"}, response: "HTTP/1.1 307 Go\r\nLocation: http://inner.test/\r\n\r\n"}
	res, err := (&http.Client{Transport: n.dialer("", "").Transport()}).Get("http://192.0.2.1/")
	if err == nil {
		res.Body.Close()
	}
	if !errors.Is(err, ErrForbidden) || len(n.dialed) != 1 {
		t.Errorf("dialed %v, %v", n.dialed, err)
	}
}

func TestMemberNamesAreResolvedConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, began := (&fakeNetwork{}).dialer("", ""), time.Now()
		d.cfg.Own = func(context.Context) ([]string, error) {
			return strings.Fields("a.test b.test c.test d.test e.test"), nil
		}
		d.cfg.Resolve = func(ctx context.Context, _, _ string) ([]netip.Addr, error) { <-ctx.Done(); return nil, ctx.Err() }
		if _, err := d.Addresses(t.Context(), "192.0.2.1"); err != nil || time.Since(began) > tryTimeout {
			t.Errorf("took %v, %v", time.Since(began), err)
		}
	})
}
