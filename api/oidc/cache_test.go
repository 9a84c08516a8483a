package oidc

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/pontoon-registry/pontoon/api/keyset"
)

const (
	hangs, dies = "hangs", "dies"
	unavailable = "is unavailable"
)

// fakeIssuer is an issuer that uses no network, because synctest cannot wait for network I/O.
type fakeIssuer struct {
	response atomic.Value
	fetches  atomic.Int32
}

func newFakeIssuer(e *entry, response string) *fakeIssuer {
	i := &fakeIssuer{}
	i.response.Store(response)
	e.cache.fetch = func(ctx context.Context) (*keyset.Set, error) {
		i.fetches.Add(1)
		switch i.response.Load() {
		case hangs:
			<-ctx.Done()
			return nil, ctx.Err()
		case dies:
			return nil, errors.New("connection refused")
		}
		return keyset.ParseJWKS([]byte(i.response.Load().(string)))
	}
	return i
}

func TestForgedTokensDoNotFloodIssuer(t *testing.T) {
	for response, message := range map[string]string{a.jwks(): "no key", hangs: unavailable, dies: unavailable} {
		synctest.Test(t, func(t *testing.T) {
			s := startIssuers(t, Entry{}, Entry{Name: "second", Audience: "second"})
			if len(s.caches) != 1 {
				t.Fatal("two entries of one issuer have two brakes")
			}
			issuer, forged := newFakeIssuer(s.entries[0], response), b.token(nil)
			var flood sync.WaitGroup
			for range 600 {
				flood.Go(func() { wantVerify(t, s, forged, message) })
				time.Sleep(100 * time.Millisecond)
			}
			flood.Wait()
			if n := issuer.fetches.Load(); n < 4 || n > 7 {
				t.Errorf("%s: %d fetches in a minute", response, n)
			}
		})
	}
}

func TestCachedKeysSurviveOutageForADay(t *testing.T) {
	for _, outage := range []string{hangs, dies, `{"keys":[]}`, "<html>"} {
		synctest.Test(t, func(t *testing.T) {
			s := startIssuers(t, Entry{}, Entry{Name: "other", Issuer: issuerURL + "/other"})
			issuer, _ := newFakeIssuer(s.entries[0], a.jwks()), newFakeIssuer(s.entries[1], b.jwks())
			wantVerify(t, s, a.token(nil), "")
			issuer.response.Store(outage)
			time.Sleep(23 * time.Hour)
			began := time.Now()
			wantVerify(t, s, a.token(nil), "")
			wantVerify(t, s, b.token(object{"iss": issuerURL + "/other"}), "")
			if waited := time.Since(began); waited > refreshWait {
				t.Errorf("%s: waited %v", outage, waited)
			}
			time.Sleep(time.Minute)
			wantVerify(t, s, a.token(nil), "")
			wantError(t, s.Problems()["ci"], "stay valid until 2000-01-02T00:00:00Z")
			time.Sleep(time.Hour)
			wantVerify(t, s, a.token(nil), unavailable)
			issuer.response.Store(a.jwks())
			time.Sleep(time.Minute)
			wantError(t, s.Problems()["ci"], "none of its tokens")
			synctest.Wait()
			wantError(t, s.Problems()["ci"], "")
		})
	}
}

func TestKeysAreFetchedOnlyForTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startIssuers(t, Entry{})
		issuer := newFakeIssuer(s.entries[0], a.jwks())
		idle := func(want int32) {
			time.Sleep(time.Hour)
			wantError(t, s.Problems()["ci"], "")
			if synctest.Wait(); issuer.fetches.Load() != want {
				t.Errorf("%d fetches, want %d", issuer.fetches.Load(), want)
			}
		}
		idle(0)
		wantVerify(t, s, a.token(nil), "")
		issuer.response.Store(b.jwks())
		time.Sleep(fetchInterval)
		wantVerify(t, s, b.token(nil), "") // A new key is accepted immediately.
		idle(2)
		issuer.response.Store(a.jwks())
		wantVerify(t, s, b.token(nil), "no key") // OIDC-3
	})
}

func TestTokensWithNewKeyWaitForNextFetch(t *testing.T) { // OIDC-5
	synctest.Test(t, func(t *testing.T) {
		s := startIssuers(t, Entry{})
		issuer, began := newFakeIssuer(s.entries[0], a.jwks()), time.Now()
		wantVerify(t, s, a.token(nil), "")
		issuer.response.Store(b.jwks())
		var jobs sync.WaitGroup
		defer jobs.Wait()
		wantVerify(t, s, sign(jose.EdDSA, b.private(), payload(nil), "kid", a), "no key")
		for range maxWaiting {
			jobs.Go(func() { wantVerify(t, s, b.token(nil), "") })
		}
		synctest.Wait()
		wantVerify(t, s, b.token(nil), "no key")
		if wantVerify(t, s, a.token(nil), ""); time.Since(began) != 0 {
			t.Error("others waited too")
		}
		if jobs.Wait(); time.Since(began) != fetchInterval || issuer.fetches.Load() != 2 {
			t.Errorf("%d fetches in %v", issuer.fetches.Load(), time.Since(began))
		}
	})
}
