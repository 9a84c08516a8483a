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

// standIn is an issuer without a network, which the clock of synctest cannot wait for.
type standIn struct {
	answer atomic.Value
	asked  atomic.Int32
}

func standInFor(e *entry, answer string) *standIn {
	i := &standIn{}
	i.answer.Store(answer)
	e.cache.fetch = func(ctx context.Context) (*keyset.Set, error) {
		i.asked.Add(1)
		switch i.answer.Load() {
		case hangs:
			<-ctx.Done()
			return nil, ctx.Err()
		case dies:
			return nil, errors.New("connection refused")
		}
		return keyset.ParseJWKS([]byte(i.answer.Load().(string)))
	}
	return i
}

func TestAFloodOfForgeriesDoesNotReachTheIssuer(t *testing.T) {
	for answer, refusal := range map[string]string{a.jwks(): "no key", hangs: unavailable, dies: unavailable} {
		synctest.Test(t, func(t *testing.T) {
			s := running(t, Entry{}, Entry{Name: "second", Audience: "second"})
			if len(s.caches) != 1 {
				t.Fatal("two entries of one issuer have two brakes")
			}
			issuer, forged := standInFor(s.entries[0], answer), b.token(nil)
			var flood sync.WaitGroup
			for range 600 {
				flood.Go(func() { judges(t, s, forged, refusal) })
				time.Sleep(100 * time.Millisecond)
			}
			flood.Wait()
			if n := issuer.asked.Load(); n < 4 || n > 7 {
				t.Errorf("%s: %d fetches in a minute", answer, n)
			}
		})
	}
}

func TestKnownKeysOutlastAnOutageForADay(t *testing.T) {
	for _, outage := range []string{hangs, dies, `{"keys":[]}`, "<html>"} {
		synctest.Test(t, func(t *testing.T) {
			s := running(t, Entry{}, Entry{Name: "other", Issuer: home + "/other"})
			issuer, _ := standInFor(s.entries[0], a.jwks()), standInFor(s.entries[1], b.jwks())
			judges(t, s, a.token(nil), "")
			issuer.answer.Store(outage)
			time.Sleep(23 * time.Hour)
			began := time.Now()
			judges(t, s, a.token(nil), "")
			judges(t, s, b.token(object{"iss": home + "/other"}), "")
			if waited := time.Since(began); waited > refreshWait {
				t.Errorf("%s: waited %v", outage, waited)
			}
			time.Sleep(time.Minute)
			judges(t, s, a.token(nil), "")
			says(t, s.Problems()["ci"], "stay valid until 2000-01-02T00:00:00Z")
			time.Sleep(time.Hour)
			judges(t, s, a.token(nil), unavailable)
			issuer.answer.Store(a.jwks())
			time.Sleep(time.Minute)
			says(t, s.Problems()["ci"], "none of its tokens")
			synctest.Wait()
			says(t, s.Problems()["ci"], "")
		})
	}
}

func TestKeysAreFetchedOnlyForTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t, Entry{})
		issuer := standInFor(s.entries[0], a.jwks())
		idle := func(want int32) {
			time.Sleep(time.Hour)
			says(t, s.Problems()["ci"], "")
			if synctest.Wait(); issuer.asked.Load() != want {
				t.Errorf("%d fetches, want %d", issuer.asked.Load(), want)
			}
		}
		idle(0)
		judges(t, s, a.token(nil), "")
		issuer.answer.Store(b.jwks())
		time.Sleep(fetchInterval)
		judges(t, s, b.token(nil), "") // a new key counts at once
		idle(2)
		issuer.answer.Store(a.jwks())
		judges(t, s, b.token(nil), "no key") // OIDC-3
	})
}

func TestSomeTokensWithANewKeyWaitForThePauseToEnd(t *testing.T) { // OIDC-5
	synctest.Test(t, func(t *testing.T) {
		s := running(t, Entry{})
		issuer, began := standInFor(s.entries[0], a.jwks()), time.Now()
		judges(t, s, a.token(nil), "")
		issuer.answer.Store(b.jwks())
		var jobs sync.WaitGroup
		defer jobs.Wait()
		judges(t, s, sign(jose.EdDSA, b.private(), payload(nil), "kid", a), "no key")
		for range maxWaiting {
			jobs.Go(func() { judges(t, s, b.token(nil), "") })
		}
		synctest.Wait()
		judges(t, s, b.token(nil), "no key")
		if judges(t, s, a.token(nil), ""); time.Since(began) != 0 {
			t.Error("others waited too")
		}
		if jobs.Wait(); time.Since(began) != fetchInterval || issuer.asked.Load() != 2 {
			t.Errorf("%d fetches in %v", issuer.asked.Load(), time.Since(began))
		}
	})
}
