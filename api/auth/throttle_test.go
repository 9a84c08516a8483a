package auth

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	addrA, addrB  = "192.0.2.1", "192.0.2.2"
	buildPassword = "twenty bytes or even more"
)

// throttleRig is a node in simulated time. The passwords of ann and ben are their names, and that of build is
// longPassword.
type throttleRig struct {
	*testNode
	ledger  *ledger
	counter atomic.Int64
}

func withThrottleRig(t *testing.T, test func(*testing.T, *throttleRig)) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedger(t, someRules)
		path := file(t, entry(t, "ann", "ann")+entry(t, "ben", "ben")+entry(t, "build", buildPassword))
		test(t, &throttleRig{testNode: l.newNodeWithFile(t, "n1", path), ledger: l})
	})
}

func requestFrom(peer, authorization string) *http.Request {
	return &http.Request{Method: "GET", Header: http.Header{"Authorization": {authorization}}, RemoteAddr: peer}
}

// connect returns the remote address of a new connection.
func (s *throttleRig) connect(address string) string {
	return fmt.Sprintf("%s:%d", address, 1+s.counter.Add(1)%60000)
}

// logInOn returns the result and the duration of a login on a connection.
func (s *throttleRig) logInOn(peer, user, password string) string {
	began := time.Now()
	_, err := s.Authorize(requestFrom(peer, basic(user, password)))
	return fmt.Sprint(resultOf(err), " ", time.Since(began))
}

func (s *throttleRig) expect(want, address, user, password string) {
	s.t.Helper()
	if got := s.logInOn(s.connect(address), user, password); got != want {
		s.t.Errorf("%s from %s: got %s, expected %s", user, address, got, want)
	}
}

func (s *throttleRig) wrongPassword() string { return strconv.FormatInt(s.counter.Add(1), 10) }

// flood starts n attempts and calls meanwhile, all at the same simulated instant. It returns how often each result
// occurred.
func (s *throttleRig) flood(n int, attempt func(int) string, meanwhile func()) map[string]int {
	results, counts := make(chan string), map[string]int{}
	for i := range n {
		go func() { results <- attempt(i) }()
	}
	synctest.Wait()
	meanwhile()
	for range n {
		counts[<-results]++
	}
	return counts
}

func TestThrottleIsSameForKnownAndUnknownUsers(t *testing.T) {
	for _, user := range []string{"ann", "nobody"} {
		withThrottleRig(t, func(t *testing.T, s *throttleRig) {
			got := s.flood(100, func(i int) string {
				return s.logInOn(s.connect(fmt.Sprintf("[2001:db8::%x]", i)), user, s.wrongPassword())
			}, func() {
				s.expect("failed 0s", "[2001:db8:0:1::1]", user, "of another /64")
			})
			if want := map[string]int{"failed 0s": 10, "braked 3s": 30, "braked 0s": 60}; !maps.Equal(got, want) {
				t.Errorf("%s: got %v, expected %v", user, got, want)
			}
		})
	}
}

func TestFloodCannotProbeCacheOrBlockOthers(t *testing.T) {
	withThrottleRig(t, func(t *testing.T, s *throttleRig) {
		personal, token := s.ledger.issue("user:ann", ""), s.bearer(basic("ann", "ann"))
		wrong, _ := policy.NewSecret("user:ann", [32]byte{})
		s.flood(50, func(int) string { return s.logInOn(s.connect(addrA), "ann", s.wrongPassword()) }, func() {
			s.expect("ok 0s", addrB, "ann", "ann")
			s.expect("braked 0s", addrA, "ann", "ann")
			s.expect("ok 0s", addrA, "ben", "ben")
			for range 100 {
				s.expect("failed 0s", addrA, "ann", wrong)
			}
			s.expect("ok 0s", addrA, "ann", personal)
			s.wantPull(token, "yes")
		})
		s.expect("ok 0s", addrA, "ann", "ann")
	})
}

func TestGuessingFromSameAddressDoesNotLockOutUser(t *testing.T) {
	for name, peer := range map[string]func(*throttleRig) string{
		"on one connection":      func(*throttleRig) string { return addrA + ":65000" },
		"on one after the other": func(s *throttleRig) string { return s.connect(addrA) },
	} {
		withThrottleRig(t, func(t *testing.T, s *throttleRig) {
			for range 2 { // first with an empty cache, then with an expired entry
				for began := time.Now(); time.Since(began) < 70*time.Second; {
					time.Sleep(100 * time.Millisecond)
					s.logInOn(peer(s), "ann", s.wrongPassword())
				}
				if got := s.logInOn(s.connect(addrA), "ann", "ann"); got != "ok 0s" {
					t.Errorf("%s: %s", name, got)
				}
			}
		})
	}
}

func TestThrottledConnectionWaitsUnlessProxied(t *testing.T) {
	withThrottleRig(t, func(t *testing.T, s *throttleRig) {
		r := newRequest("GET", TokenPath, basic("ann", "ann"))
		for range 10 {
			s.expect("ok 0s", addrA, "ann", "ann") // A successful login does not restore attempts.
			s.logInOn(r.RemoteAddr, "ann", s.wrongPassword())
		}
		if _, w := s.requestToken(r); w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") != "20" {
			t.Errorf("%d %v", w.Code, w.Header())
		}
		proxied := r.Clone(t.Context())
		proxied.Header.Set("X-Forwarded-For", addrA)
		s.wantResult(proxied, nil, "yes")
		time.Sleep(20 * time.Second)
		s.wantResult(r, nil, "yes")
	})
}

func TestLongPasswordBypassesThrottleUpToLimit(t *testing.T) {
	withThrottleRig(t, func(_ *testing.T, s *throttleRig) {
		guess := func(prefix string) func(int) string {
			return func(int) string { return s.logInOn(s.connect(addrA), "build", prefix+s.wrongPassword()) }
		}
		s.flood(50, guess(""), func() { s.expect("ok 0s", addrA, "build", buildPassword) }) // The login is not cached, as after a restart.
		time.Sleep(time.Hour)
		s.flood(50, guess(buildPassword), func() {
			s.expect("ok 0s", addrA, "build", buildPassword)
			for i := range 5000 {
				guess(buildPassword)(i)
			}
			s.expect("braked 0s", addrA, "build", buildPassword)
		})
	})
}

func TestRepeatedWrongPasswordIsNotThrottled(t *testing.T) {
	withThrottleRig(t, func(t *testing.T, s *throttleRig) {
		s.occupy(func(release func()) {
			if got := s.flood(100, func(int) string { return s.logInOn(s.connect(addrA), "ann", "old") }, release); got["failed 0s"] != 100 {
				t.Error(got)
			}
		})
		for i := range 100 {
			s.expect("failed 0s", fmt.Sprint("198.51.100.", i), "ann", "old")
		}
		s.expect("failed 0s", addrA, "ann", "mistyped")
	})
}

// occupy takes all slots of the verifyQueue until fn releases them.
func (s *throttleRig) occupy(fn func(release func())) {
	cores := s.users.queue.gates[laneNormal]
	for range cap(cores) {
		cores <- struct{}{}
	}
	fn(func() {
		for range cap(cores) {
			<-cores
		}
	})
}

func TestThrottleByNameAddressAndNode(t *testing.T) {
	for name, c := range map[string]struct {
		guess func(s *throttleRig, i int) (address, user string)
		calm  int
	}{
		"address": {func(s *throttleRig, _ int) (string, string) { return addrA, s.wrongPassword() }, 20},
		"name":    {func(_ *throttleRig, i int) (string, string) { return fmt.Sprint("198.51.100.", i), "ann" }, 30},
		"node":    {func(s *throttleRig, i int) (string, string) { return fmt.Sprint("198.51.100.", i), s.wrongPassword() }, 40},
	} {
		withThrottleRig(t, func(t *testing.T, s *throttleRig) {
			got := s.flood(60, func(i int) string {
				address, user := c.guess(s, i)
				return s.logInOn(s.connect(address), user, s.wrongPassword())
			}, func() { s.expect("ok 0s", addrA, "ann", "ann") })
			if got["failed 0s"] != c.calm || got["braked 3s"] != 60-c.calm {
				t.Errorf("%s: %v", name, got)
			}
		})
	}
}

func TestUnknownUsersFromThrottledAddressAreNotQueued(t *testing.T) {
	withThrottleRig(t, func(t *testing.T, s *throttleRig) {
		s.occupy(func(release func()) {
			s.flood(100, func(int) string { return s.logInOn(s.connect(addrA), s.wrongPassword(), "x") }, func() {
				if n := len(s.users.queue.waiting[laneAddress]); n > 0 {
					t.Errorf("%d wait", n)
				}
				release()
			})
		})
	})
}

func TestThrottledGuessesForKnownLoginAreRarelyQueued(t *testing.T) {
	withThrottleRig(t, func(t *testing.T, s *throttleRig) {
		s.expect("ok 0s", addrB, "ann", "ann")
		s.occupy(func(release func()) {
			s.flood(40, func(int) string { return s.logInOn(s.connect(addrA), "ann", s.wrongPassword()) }, func() {
				if n := len(s.users.queue.waiting[laneReserve]); n > 10 {
					t.Errorf("%d of 30 wait", n)
				}
				release()
			})
		})
	})
}

func TestWrongGuessDelaysOnlyItsLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, began := newVerifyQueue(2, 3*time.Second), time.Now()
		go j.run(laneReserve, func() bool { time.Sleep(50 * time.Millisecond); return false })
		synctest.Wait()
		var got []int64
		for _, in := range []lane{laneName, laneReserve} {
			_, _ = j.run(in, func() bool { return true })
			got = append(got, time.Since(began).Milliseconds())
		}
		if !slices.Equal(got, []int64{50, 500}) {
			t.Errorf("the next had their turns after %v ms", got)
		}
	})
}

func TestSprayingDoesNotEvictThrottledClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, guesser := newTokenBuckets(10, time.Minute), keyOf(addrA, "ann")
		m.debts.limit = 100
		m.charge(guesser, 10)
		for i := range 5000 {
			m.charge(keyOf(addrA, strconv.Itoa(i)), suspectCost)
		}
		if m.wait(guesser) != time.Minute || len(m.debts.entries) != 100 {
			t.Errorf("the guesser waits %v, among %d", m.wait(guesser), len(m.debts.entries))
		}
	})
}

func TestHashingUsesHalfTheCoresAndPrefersNormalLogins(t *testing.T) {
	const cost = 100 * time.Millisecond
	for _, cores := range []int{1, 2, 8} {
		synctest.Test(t, func(t *testing.T) {
			j, began, hash := newVerifyQueue(cores, time.Minute), time.Now(), func() bool { time.Sleep(cost); return true }
			var suspects sync.WaitGroup
			for range 39 {
				suspects.Go(func() { _, _ = j.run(laneReserve, hash) })
			}
			synctest.Wait()
			if _, err := j.run(laneNormal, hash); err != nil || time.Since(began) > 4*cost {
				t.Errorf("%d cores: a calm login took %v: %v", cores, time.Since(began), err)
			}
			suspects.Wait()
			if share := float64(40*cost) / float64(time.Since(began)) / float64(cores); share != 0.5 {
				t.Errorf("hashes took %.2f of %d cores", share, cores)
			}
		})
	}
}

func TestActiveLoginStaysCached(t *testing.T) {
	withThrottleRig(t, func(_ *testing.T, s *throttleRig) {
		s.expect("ok 0s", addrA, "ann", "ann")
		s.occupy(func(func()) {
			for range 200 {
				time.Sleep(time.Second)
				s.expect("ok 0s", addrA, "ann", "ann")
			}
		})
	})
}

func TestFailureStreakEndsOnSuccessOrExpiry(t *testing.T) {
	withThrottleRig(t, func(t *testing.T, s *throttleRig) {
		var got []int
		for _, login := range [][2]string{{"ann", "x"}, {"ann", "x"}, {"ben", "ben"}, {"ben", "x"}, {"ann", "ann"}, {"a", "x"}, {"b", "x"}} {
			s.logInOn(s.connect(addrA), login[0], login[1])
			got = append(got, s.FailedInARow())
		}
		time.Sleep(streakTTL)
		s.logInOn(s.connect(addrA), "c", "x")
		if got, want := append(got, s.FailedInARow()), []int{1, 2, 2, 2, 1, 1, 2, 1}; !slices.Equal(got, want) {
			t.Errorf("got %v, expected %v", got, want)
		}
	})
}

func TestRateLimitBySubjectOrAddress(t *testing.T) {
	withThrottleRig(t, func(t *testing.T, s *throttleRig) {
		if s.Limiter() != nil {
			t.Error("there is a limit by default")
		}
		s.cfg.RequestsPerMinute, s.cfg.RequestBurst = 6, 3
		limit := s.Limiter()
		passes := func(subject, address string) (n int) {
			for range 10 {
				if limit(requestFrom(s.connect(address), ""), policy.Identity{Subject: subject}) == nil {
					n++
				}
			}
			return n
		}
		got := []int{passes("user:ann", addrA), passes("user:ann", addrB), passes("robot:ann", addrA),
			passes(policy.Anonymous, addrA), passes("", addrA), passes(policy.Anonymous, addrB)}
		time.Sleep(20 * time.Second)
		if got, want := append(got, passes("user:ann", addrA)), []int{3, 0, 3, 3, 0, 3, 2}; !slices.Equal(got, want) {
			t.Errorf("got %v, expected %v", got, want)
		}
	})
}
