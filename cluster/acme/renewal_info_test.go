package acme

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestClosedAccountIsReplaced covers ACME-7.
func TestClosedAccountIsReplaced(t *testing.T) {
	s := newHarness(t)
	s.pebble()
	s.lead("")
	old := s.node().last.keys.GetAccountKey()
	client, err := s.client(old)
	s.must(err)
	s.must(client.DeactivateReg(t.Context()))

	s.KeyID = "unknown"
	s.renew()
	s.lead("may need a new eab.keyid")
	if !bytes.Equal(old, s.node().last.keys.GetAccountKey()) {
		t.Error("the key was discarded although no new account exists")
	}
	s.KeyID = "ops"
	s.renew()
	s.lead("")
	s.wantOrders(2)
	if bytes.Equal(old, s.node().last.keys.GetAccountKey()) {
		t.Error("the new key was not stored")
	}
}

// exampleID is the identifier of the certificate in RFC 9773, section 4.1. Its serial number needs a leading zero byte.
const exampleID = "aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE"

// serve stores a certificate that has exampleID and is valid from now on.
func (s *harness) serve(validity time.Duration) {
	der, err := newKey()
	s.must(err)
	key, err := parseKey(der)
	s.must(err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(0x87654321), DNSNames: s.Hosts, NotBefore: time.Now(), NotAfter: time.Now().Add(validity),
		AuthorityKeyId: []byte("\x69\x88\x5b\x6b\x87\x46\x40\x41\xe1\xb3\x7b\x84\x7b\xa0\xae\x2c\xde\x01\xc8\xd4"),
	}
	leaf, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	s.must(err)
	served := &metav1.AcmeOrder{Directory: s.Directory, Hosts: s.Hosts, Key: der, Chain: [][]byte{leaf}}
	k := s.node()
	a := &attempt{Keeper: k, row: &metav1.Acme{Revision: k.last.row.GetRevision()}, keys: &metav1.AcmeKeys{Served: served}}
	s.must(a.save(s.Context(), ""))
}

// wantRenewalBetween checks that a new leader considers a renewal due at one age of the certificate, but not at an earlier.
func (s *harness) wantRenewalBetween(notYet, due time.Duration) {
	s.Helper()
	state := s.node().last
	if early, late := state.due(s.Config, time.Now().Add(notYet)), state.due(s.Config, time.Now().Add(due)); early || !late {
		s.Errorf("due after %v: %v; after %v: %v", notYet, early, due, late)
	}
}

func TestShortLivedCertificateIsRenewedAtHalfItsLifetime(t *testing.T) {
	s := newHarness(t)
	s.serve(160 * time.Hour)
	s.wantRenewalBetween(79*time.Hour, 81*time.Hour)
	s.serve(45 * day)
	s.wantRenewalBetween(29*day, 31*day)
}

// TestRenewalFollowsTheSuggestedWindow covers ACME-6. Pebble 2.4 has no renewal information, so the server follows
// RFC 9773, sections 3 and 4.
func TestRenewalFollowsTheSuggestedWindow(t *testing.T) {
	type response struct {
		status           int
		retryAfter, body string
	}
	var next atomic.Pointer[response]
	var requests atomic.Int32
	s, mux := newHarness(t), http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, `{"renewalInfo": "https://%s/info/"}`, r.Host)
	})
	mux.HandleFunc("GET /info/"+exampleID, func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.Header().Set("Retry-After", next.Load().retryAfter)
		w.WriteHeader(next.Load().status)
		_, _ = io.WriteString(w, next.Load().body)
	})
	s.trustServer(httptest.NewTLSServer(mux))
	s.serve(90 * day)
	suggest := func(start, end time.Duration) string {
		return fmt.Sprintf(`{"suggestedWindow": {"start": %q, "end": %q}}`, formatTime(time.Now().Add(start)), formatTime(time.Now().Add(end)))
	}
	leader, now := s.node(), time.Now()
	leader.now = func() time.Time { return now }
	for i, c := range []struct {
		response
		wait, notYet, due time.Duration
	}{
		{response{404, "", ""}, 6 * time.Hour, 59 * day, 61 * day},
		{response{200, "7200", suggest(20*day, 21*day)}, 2 * time.Hour, 19 * day, 22 * day},
		{response{503, "", ""}, time.Minute, 19 * day, 22 * day},
		{response{503, "", ""}, 2 * time.Minute, 19 * day, 22 * day},
		{response{200, "1", suggest(9*day, 8*day)}, time.Minute, 19 * day, 22 * day},
		{response{200, "9999999", suggest(70*day, 71*day)}, day, 69 * day, 72 * day},
		{response{200, "", suggest(100*day, 101*day)}, 6 * time.Hour, 74 * day, 76 * day},
	} {
		next.Store(&c.response)
		s.must(leader.step(t.Context()))
		now = now.Add(c.wait - time.Second)
		s.must(leader.step(t.Context()))
		if now = now.Add(time.Second); requests.Load() != int32(i+1) {
			t.Fatalf("response %d: got %d requests in total", i, requests.Load())
		}
		s.wantRenewalBetween(c.notYet, c.due)
	}
	next.Store(&response{200, "", suggest(-2*day, -day)})
	s.must(leader.step(t.Context()))
	if state := s.node().last; !state.due(s.Config, now) || !state.suggestsEarlyRenewal(now) {
		t.Error("a window in the past does not cause an early renewal")
	}
}
