package auth

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"testing"
	"time"
)

const failureWindow = 30 * time.Minute

// countingDirectory counts failed binds as Active Directory does (MS-SAMR 3.1.5.14.6): the count resets after a successful bind,
// or after a window without a failure.
type countingDirectory struct {
	*fakeProviders
	failed, most int
	last         time.Time
	// oldPassword is a password that the directory no longer accepts.
	oldPassword string
}

func (c *countingDirectory) Login(ctx context.Context, username, password string) (Person, error) {
	time.Sleep(10 * time.Millisecond) // simulated time: lets concurrent logins overlap
	if password == c.oldPassword {
		password = ""
	}
	p, err := c.fakeProviders.Login(ctx, username, password)
	c.change(func() {
		if err == nil || time.Since(c.last) >= failureWindow {
			c.failed = 0
		}
		if err != nil && !errors.Is(err, ErrAbsent) {
			c.failed, c.last = c.failed+1, time.Now()
			c.most = max(c.most, c.failed)
		}
	})
	return p, err
}

// withBindLimit runs a test with three nodes that allow four failed binds. carla has a second name.
func withBindLimit(t *testing.T, test func([]*testNode, *ledger, *countingDirectory)) {
	withProviders(t, func(first *testNode, l *ledger, w *fakeProviders) {
		w.people["c.smith"] = w.people["carla"]
		nodes, server := []*testNode{first, l.newNode(first.t, "n2"), l.newNode(first.t, "n3")}, &countingDirectory{fakeProviders: w}
		for _, d := range nodes {
			d.cfg.Elsewhere = Elsewhere{Directory: server, MaxFailures: 4, FailureWindow: failureWindow}
		}
		test(nodes, l, server)
	})
}

// wantLoginFrom checks the result of a login from the address 192.0.2.HOST.
func (d *testNode) wantLoginFrom(host int, user, password string, words ...string) {
	d.t.Helper()
	r := newRequest("GET", "/v2/", as(user, password))
	r.RemoteAddr = fmt.Sprintf("192.0.2.%d:1", host)
	d.wantResult(r, nil, words...)
}

func TestFailedBindsAreLimitedAcrossNodesNamesAndRoutes(t *testing.T) {
	withBindLimit(t, func(nodes []*testNode, _ *ledger, server *countingDirectory) {
		names := []string{"carla", "CARLA", " carla", "c.smith"}
		for round := range 4 { // Slow, steady guessing must not exceed the limit either.
			var guesses sync.WaitGroup
			for i := range 24 {
				d, name, guess := nodes[i%3], names[i%4], fmt.Sprint("guess", round, i)
				guesses.Go(func() { d.wantLoginFrom(i, name, guess) })
				guesses.Go(func() {
					d.requestToken(post(url.Values{"grant_type": {"password"}, "username": {name}, "password": {guess + "!"}}.Encode()))
				})
			}
			guesses.Wait()
			time.Sleep(failureWindow * 2 / 3)
		}
		if server.most != 4 {
			t.Errorf("the directory counted up to %d failures, expected 4", server.most)
		}
		nodes[0].wantLoginFrom(99, "dan", "d", "yes")
		time.Sleep(failureWindow)
		nodes[0].wantLoginFrom(1, "carla", "c", "yes")
	})
}

func TestGuessesLeaveAnAttemptForTheAccountsOwner(t *testing.T) {
	withBindLimit(t, func(nodes []*testNode, _ *ledger, _ *countingDirectory) {
		guess := func(host int, name string, results ...string) {
			t.Helper()
			for i, result := range results {
				nodes[0].wantLoginFrom(host, name, fmt.Sprint("guess", host, i), result)
			}
		}
		const wrong, limit = "is wrong", "could lock its directory account"
		guess(1, "carla", wrong, wrong, wrong, limit)
		guess(1, "nobody", wrong, wrong, wrong, limit) // AUTH-2
		nodes[1].wantLoginFrom(2, "carla", "c", "yes")

		// That login has reset the count. The last attempt is now reserved for the node that knows the password.
		guess(3, "carla", wrong, wrong, wrong, limit)
		guess(4, "carla", wrong, limit)
		time.Sleep(2 * time.Minute)
		nodes[2].wantLoginFrom(2, "carla", "c", limit)
		nodes[1].wantLoginFrom(2, "carla", "c", "yes")
		nodes[2].wantLoginFrom(2, "carla", "c", "yes")
	})
}

func TestAnOutdatedPasswordLeavesAttemptsForTheNewOne(t *testing.T) {
	withBindLimit(t, func(nodes []*testNode, _ *ledger, server *countingDirectory) {
		for _, d := range nodes {
			d.wantLoginFrom(1, "carla", "c", "yes")
		}
		server.oldPassword = "c"
		for i := range 12 {
			time.Sleep(2 * time.Minute)
			nodes[i%3].wantLoginFrom(1, "carla", "c")
			nodes[i%3].wantLoginFrom(1, "dan", "outdated")
		}
		if server.most > 5 { // three for carla and two for dan
			t.Errorf("the directory counted %d failures", server.most)
		}
		nodes[0].wantLoginFrom(1, "dan", "d", "yes")
	})
}

func TestConcurrentLoginsWithTheRightPasswordAllSucceed(t *testing.T) {
	withBindLimit(t, func(nodes []*testNode, _ *ledger, _ *countingDirectory) {
		var logins sync.WaitGroup
		for i := range 9 {
			logins.Go(func() { nodes[i%3].wantLoginFrom(1, []string{"carla", "Carla", "c.smith"}[i/3], "c", "yes") })
		}
		logins.Wait()
	})
}

func TestFailedBindsAreCountedLocallyWithoutQuorum(t *testing.T) {
	withBindLimit(t, func(nodes []*testNode, l *ledger, server *countingDirectory) {
		nodes[0].wantLoginFrom(1, "carla", "c", "yes")
		nodes[0].wantLoginFrom(2, "carla", "guess", "is wrong")
		l.noQuorum = true
		for i := range 6 {
			nodes[1].wantLoginFrom(3, "carla", fmt.Sprint("guess", i))
		}
		if server.most != 3 {
			t.Errorf("the directory counted %d failures, expected 3", server.most)
		}
		nodes[1].wantLoginFrom(1, "carla", "c", "yes")
	})
}
