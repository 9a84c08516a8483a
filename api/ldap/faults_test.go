package ldap

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

// fault is called for each request on the nth connection. It reports whether it has handled the request.
type fault func(nth int64, request []byte, client net.Conn) bool

type proxy struct {
	addr     string
	accepted atomic.Int64
}

func newProxy(t *testing.T, to string, f fault) *proxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	p := &proxy{addr: l.Addr().String()}
	var all sync.WaitGroup
	t.Cleanup(func() { l.Close(); all.Wait() })
	all.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			nth := p.accepted.Add(1)
			all.Go(func() {
				defer client.Close()
				server, err := net.Dial("tcp", to)
				if err != nil {
					return
				}
				defer server.Close()
				all.Go(func() { io.Copy(client, server); client.Close() })
				request := make([]byte, 1<<16)
				for n, err := client.Read(request); err == nil; n, err = client.Read(request) {
					if f == nil || !f(nth, request[:n], client) {
						server.Write(request[:n])
					}
				}
			})
		}
	})
	return p
}

// on returns a fault that calls act for the requests that contain words.
func on(words string, act func(id byte, client net.Conn)) fault {
	return func(_ int64, request []byte, client net.Conn) bool {
		if !bytes.Contains(request, []byte(words)) {
			return false
		}
		act(request[bytes.Index(request, []byte{2, 1})+2], client)
		return true
	}
}

func hang(byte, net.Conn)           {}
func disconnect(_ byte, c net.Conn) { c.Close() }

// The response tags of RFC 4511.
const bindDone, searchDone, extendedDone = 0x61, 0x65, 0x78

func respond(kind, code byte) func(byte, net.Conn) {
	return func(id byte, c net.Conn) { c.Write([]byte{0x30, 12, 2, 1, id, kind, 7, 10, 1, code, 4, 0, 4, 0}) }
}

func withTimeout(d time.Duration) func(*Config) { return func(c *Config) { c.Timeout = d } }

// eventually retries try until it succeeds. Operations with a short timeout can fail on a busy machine.
func eventually(t *testing.T, try func() error) {
	t.Helper()
	err := try()
	for end := time.Now().Add(30 * time.Second); err != nil && time.Now().Before(end); err = try() {
		time.Sleep(10 * time.Millisecond)
	}
	must(t, err)
}

func login(t *testing.T, d *Directory) error {
	_, err := d.Login(t.Context(), "ann", "ann-password")
	return err
}

func TestFailoverOnBrokenServer(t *testing.T) {
	t.Parallel()
	s := slapd.Start(t, company())
	flood := func(_ byte, c net.Conn) {
		c.Write(append([]byte{4, 0x84, 0x70, 0, 0, 0}, make([]byte, 2*maxResponse)...))
	}
	var emptied bool
	for cause, f := range map[string]fault{
		"bind as auth.ldap.binddn": on(slapd.Service, disconnect),
		"bind as uid=ann":          on("ann-password", disconnect),
		"Busy":                     on("ann-password", respond(bindDone, 51)),
		"Time Limit":               on("entryUUID", respond(searchDone, 3)),
		"search ou=groups":         on("cn=staff", disconnect),
		"longer than 4MiB":         on("entryUUID", flood),
		"nothing in ou=groups":     on(slapd.Groups, respond(searchDone, 0)),
		"nothing in ou=people": func(nth int64, request []byte, c net.Conn) bool { // The directory becomes empty right after the check that it has entries.
			emptied = emptied || bytes.Contains(request, []byte("entryUUID"))
			return emptied && on(slapd.People, respond(searchDone, 0))(nth, request, c)
		},
	} {
		d := open(t, s, plain, walking, withURLs("ldap://"+newProxy(t, s.Addr, f).addr, "ldap://"+s.Addr))
		p, err := d.Login(t.Context(), "ann", "ann-password")
		if reason := d.Check(t.Context()); err != nil || len(p.Groups) != 5 || d.Failing() != 1 || !strings.Contains(reason.Error(), cause) {
			t.Errorf("%s: got %v, %v, because of %v", cause, p, err, reason)
		}
	}
}

func TestOneDeadlineCoversEachStep(t *testing.T) {
	t.Parallel()
	s := slapd.Start(t, company())
	const startTLS, hello = "1.3.6.1.4.1.1466.20037", "\x16\x03\x01"
	var all sync.WaitGroup
	for step, way := range map[string]struct {
		scheme string
		plain  bool
		f      fault
	}{
		"LDAPS":          {"ldaps", false, on("", hang)},
		"StartTLS":       {"ldap", false, on(startTLS, hang)},
		"no StartTLS":    {"ldap", false, on(startTLS, respond(extendedDone, 2))},
		"another answer": {"ldap", false, on(startTLS, func(id byte, c net.Conn) { respond(extendedDone, 0)(id+1, c) })},
		"handshake":      {"ldap", false, on(hello, hang)},
		"bind":           {"ldap", true, on("ann-password", hang)},
		"groups":         {"ldap", true, on("cn=staff", hang)},
	} {
		d := open(t, s, walking, withTimeout(500*time.Millisecond), withURLs(way.scheme+"://"+newProxy(t, s.Addr, way.f).addr), func(c *Config) { c.Plain = way.plain })
		all.Go(func() {
			if err := login(t, d); !errors.Is(err, auth.ErrUnavailable) {
				t.Errorf("%s: got %v", step, err)
			}
		})
	}
	all.Wait()
	stuck := newProxy(t, s.Addr, on("", hang))
	eventually(t, func() error {
		return login(t, open(t, s, withTimeout(time.Second), withURLs("ldap://"+stuck.addr, "ldap://"+s.Addr)))
	})
}

func TestOnlyServerFailuresTripCircuitBreaker(t *testing.T) { // LDAP-2
	t.Parallel()
	s := slapd.Start(t, company())
	p := newProxy(t, s.Addr, on("poison", disconnect))
	d := open(t, s, plain, withURLs("ldap://"+p.addr))
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for range 2 * tripAfter {
		d.Login(t.Context(), "poison", "x")
		d.Login(t.Context(), "ann", "poison")
	}
	for range 2 * tripAfter {
		d.Lookup(gone, "ann")
	}
	wantPerson(t, d, "ann", nil)

	s.Kill()
	before := p.accepted.Load()
	for range 10 {
		wantPerson(t, d, "ann", auth.ErrUnavailable)
	}
	if got := p.accepted.Load() - before; got != tripAfter {
		t.Errorf("a dead server was dialled %d times", got)
	}
}

func TestRecoveryIsDetectedWithoutLogin(t *testing.T) {
	t.Parallel()
	s := slapd.Start(t, "")
	d := open(t, s, withTimeout(500*time.Millisecond))
	wantUnavailable(t, d, "ann", s.Addr)
	var run sync.WaitGroup
	t.Cleanup(run.Wait)
	run.Go(func() { d.Run(t.Context()) })
	s.Serve(company())
	eventually(t, func() error { return d.Check(t.Context()) })
}

func TestConnectionsAreReusedAndReplacedWhenDropped(t *testing.T) {
	t.Parallel()
	s := slapd.Start(t, company())
	var dropped atomic.Int64
	p := newProxy(t, s.Addr, func(nth int64, _ []byte, _ net.Conn) bool { return nth <= dropped.Load() })
	d := open(t, s, withURLs("ldap://"+p.addr))
	wantPerson(t, d, "nobody", auth.ErrAbsent)
	if wantPerson(t, d, "ann", nil); p.accepted.Load() != 1 {
		t.Errorf("got %d connections", p.accepted.Load())
	}
	s.Serve(company())
	wantPerson(t, d, "ann", nil)
	eventually(t, func() error { // Simulates a firewall that drops idle connections.
		d := open(t, s, withTimeout(time.Second), withURLs("ldap://"+p.addr))
		first := login(t, d)
		dropped.Store(p.accepted.Load())
		return errors.Join(first, login(t, d))
	})
}

func TestCallsAreBounded(t *testing.T) {
	t.Parallel()
	s := slapd.Start(t, company())
	waiting := make(chan struct{}, maxCalls)
	d := open(t, s, plain, withURLs("ldap://"+newProxy(t, s.Addr, on("slow", func(byte, net.Conn) { waiting <- struct{}{} })).addr))
	var all sync.WaitGroup
	t.Cleanup(all.Wait)
	for range maxCalls {
		must(t, login(t, d))
		all.Go(func() { d.Lookup(t.Context(), "slow") })
		<-waiting
	}
	wantPerson(t, d, "ann", auth.ErrUnavailable)
}

func TestNoReferralIsFollowed(t *testing.T) { // LDAP-4
	t.Parallel()
	other := newProxy(t, slapd.Start(t, slapd.Person("far")).Addr, nil)
	far := "ou=far," + slapd.People
	s := slapd.Start(t, company()+"dn: "+far+"\nobjectClass: referral\nobjectClass: extensibleObject\nref: ldap://"+other.addr+"/"+slapd.People+"\n\n")
	wantPerson(t, open(t, s), "ann", nil)
	wantPerson(t, open(t, s), "far", auth.ErrAbsent)
	wantUnavailable(t, open(t, s, func(c *Config) { c.Users.Base = far }), "far", "Referral")
	if other.accepted.Load() != 0 {
		t.Error("the other server was asked")
	}
}
