package acme

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const day = 24 * time.Hour

// TestNewLeaderResumesOrderAndRenews covers ACME-1 and ACME-3: a new leader resumes the committed order and its
// challenges.
func TestNewLeaderResumesOrderAndRenews(t *testing.T) {
	s := newHarness(t)
	s.pebble()
	for range 2 { // the first leader is deposed before it stores the challenges, the second before it stores the certificate
		k := s.node()
		k.cfg.Ledger = &deposed{s.Ledger, 2}
		if err := k.step(t.Context()); meta.KindOf(err) != metav1.Kind_KIND_UNAVAILABLE {
			t.Fatalf("got %v and %v", err, k.Check(t.Context()))
		}
	}
	s.lead("")
	first := s.node()
	if _, err := first.Challenge(t.Context(), "a.test"); err == nil {
		t.Error("a challenge outlasts its order")
	}
	if bytes.Contains(first.last.row.GetSealed(), first.last.keys.GetServed().GetKey()) {
		t.Error("the ledger has the key in the clear")
	}
	s.ahead = 59 * day
	s.lead("")
	s.wantOrders(1)
	s.ahead = 61 * day
	s.lead("")
	s.lead("") // by this clock, the new certificate nears expiry too
	s.wantOrders(2)
	second := s.node().Certificate().Leaf
	if bytes.Equal(second.RawSubjectPublicKeyInfo, first.Certificate().Leaf.RawSubjectPublicKeyInfo) {
		t.Error("the renewal has the old key")
	}
	s.Hosts = []string{"a.test", "wrong.test"}
	s.renew()
	s.lead("authorization error for wrong.test")
	s.lead("attempt 2 failed")
	s.wantOrders(3)
	if !s.node().Certificate().Leaf.Equal(second) {
		t.Error("a failure took the certificate away")
	}
}

func TestCertificateSurvivesSecretRotation(t *testing.T) {
	s := newHarness(t)
	s.pebble()
	s.lead("")
	off := s.node()
	off.cfg.Hosts = nil
	s.must(s.trust.Reload([]string{secondSecret, firstSecret}))
	s.must(off.step(t.Context()))
	s.must(s.trust.Reload([]string{secondSecret}))
	s.lead("")

	running := s.node() // the secret is replaced in one step, as after a leak
	s.must(s.trust.Reload([]string{firstSecret}))
	s.must(running.step(t.Context()))
	s.lead("")
	s.wantOrders(1)

	s.must(s.trust.Reload([]string{secondSecret})) // while no node was running
	s.ahead = -time.Hour
	s.lead("cannot be decrypted")
	s.renew()
	s.lead("")
	s.wantOrders(2)
}

// TestRetryDelaySurvivesLeaderChange covers ACME-2: an election does not shorten the delay after a failed order.
func TestRetryDelaySurvivesLeaderChange(t *testing.T) {
	s := newHarness(t)
	var requests, retry atomic.Int64
	s.trustServer(httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.Header().Set("Retry-After", fmt.Sprint(retry.Load()))
		http.Error(w, `{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too\u001bmany\u009borders"}`, http.StatusTooManyRequests)
	})))
	after := func(wait time.Duration, want int) {
		t.Helper()
		s.ahead += wait
		if s.lead("too many orders"); requests.Load() != int64(want) {
			t.Fatalf("after %v: got %d requests, want %d", s.ahead, requests.Load(), want)
		}
	}
	after(0, 1)
	for i, minutes := range []time.Duration{2, 4, 8, 16, 32, 64, 128, 256, 360, 360} {
		after((minutes-1)*time.Minute, i+1)
		after(time.Minute, i+2)
	}
	retry.Store(2 * 86400)
	s.renew()
	after(0, 12)
	after(day, 12)
	after(day, 13)
}

// TestRestoredClusterDelaysOrdering covers ACME-5: a restored cluster waits for an hour, even if the original had a
// pending order or a renewal request.
func TestRestoredClusterDelaysOrdering(t *testing.T) {
	now, c := time.Now(), Config{Directory: "https://ca.test"}
	s := state{
		system:  &metav1.System{ClusterId: "recovery test", Version: meta.NewestVersion, Restored: &metav1.Restored{RestoredWallTime: now.UnixNano()}},
		row:     &metav1.Acme{RequestedIn: "real"},
		secrets: secrets{keys: &metav1.AcmeKeys{Pending: &metav1.AcmeOrder{Directory: c.Directory, ClusterId: "real"}}},
	}
	if s.due(c, now.Add(59*time.Minute)) || !s.due(c, now.Add(61*time.Minute)) || s.resumable(c) {
		t.Error("it does not wait for an hour, and then order for itself")
	}
	if s.row.RequestedIn = "recovery test"; !s.due(c, now) {
		t.Error("it waits although its operator has asked")
	}
}
