package perf

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestMeasurePullsDuringLogins compares the p99 latency of a robot's manifest reads with and without logins on the same
// node. Password hashes have the cost that `pontoon setup` uses, and each login opens a new connection. The sides
// alternate, and each ratio is the median over the rounds. The throttle refills between rounds, so a round computes more
// hashes than a steady flood would.
func TestMeasurePullsDuringLogins(t *testing.T) {
	if !selected(t) {
		return
	}
	const rounds, during, users, absent = 7, 1500 * time.Millisecond, 50, 5
	user := func(i int) harness.Account { return harness.User(fmt.Sprint("u", i%users)) }
	var lines strings.Builder
	for i := range users + absent {
		u := harness.User(fmt.Sprint("u", i))
		hash, err := bcrypt.GenerateFromPassword([]byte(u.Password), bcrypt.DefaultCost)
		harness.Must(t, err)
		fmt.Fprintf(&lines, "%s:%s\n", u.Name, hash)
	}
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{}, "ann", "ben")
	g.MustApplyRules(harness.TeamRules)
	pushToRead(t, harness.NewClient(g.URL()).WithAuth(harness.User("ann").BasicAuth()), harness.TeamRepo)
	n := g.Leader(20 * time.Second)
	base, path := "http://"+n.Addr, "/v2/"+harness.TeamRepo+"/manifests/latest"
	harness.ReplaceFile(t, g.HtpasswdFile(n), lines.String())
	for i := range users {
		harness.Eventually(t, 20*time.Second, "a first login", func() error {
			return harness.NewClient(base).WithAuth(user(i).BasicAuth()).Check(t.Context(), http.StatusOK, http.MethodGet, harness.TokenPath)
		})
	}
	token := harness.NewClient(base).Bearer(t, n.RotateRobot("ci"), harness.TeamRepo)
	puller := harness.NewClient(base).WithAuth(token)
	steady := func() (took []time.Duration) {
		var mu sync.Mutex // guards took
		paced(2*time.Millisecond, during, func(int) {
			began := time.Now()
			if err := puller.Check(t.Context(), http.StatusOK, http.MethodGet, path); err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			took = append(took, time.Since(began))
		})
		return took
	}
	full := func() []time.Duration {
		l := hammer(t, n.Addr, path, harness.MediaManifest, 16, during, "Authorization: "+token)
		if l.errors > 0 {
			t.Error(l)
		}
		return l.latencies
	}
	const guess = time.Minute / 10_000
	for what, pull := range map[string]func() []time.Duration{"500 pulls a second": steady, "16 connections at full speed": full} {
		sides := []*loginLoad{
			{},
			{what: "10,000 wrong passwords a minute for one user", from: "127.0.0.3", every: guess,
				who: func(int) harness.Account { return harness.Account{Name: user(0).Name, Password: rand.Text()} }},
			{what: "the same over 50 users, 5 who never log in and 45 unknown names", from: "127.0.0.4", every: guess,
				who: func(i int) harness.Account {
					return harness.Account{Name: fmt.Sprint("u", i%(2*users)), Password: rand.Text()}
				}},
			{what: "200 right passwords a second of 50 users", from: "127.0.0.5", every: time.Second / 200, who: user, honest: true},
		}
		for round := range rounds {
			for i := range sides {
				sides[(round+i)%len(sides)].round(t, base, during, pull)
			}
		}
		median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
		for _, s := range sides[1:] {
			var ratios []float64
			for i, p99 := range s.p99 {
				ratios = append(ratios, p99/sides[0].p99[i])
			}
			t.Logf("p99 of %s: alone %.2f ms, beside %s %.2f ms: %.2f (rounds from %.2f to %.2f; the goal is below 2); statuses %v",
				what, median(sides[0].p99), s.what, median(s.p99), median(ratios), slices.Min(ratios), slices.Max(ratios), s.statuses)
		}
	}
}

// loginLoad requests tokens at a fixed rate. If who is nil, it requests none.
type loginLoad struct {
	what, from string
	every      time.Duration
	who        func(i int) harness.Account
	honest     bool
	p99        []float64 // pull latency per round, in ms

	mu       sync.Mutex // guards statuses
	statuses map[int]int
}

// round measures pull while logins run. It waits for the last login, so that none spills into the next round.
func (l *loginLoad) round(t *testing.T, base string, during time.Duration, pull func() []time.Duration) {
	var logins sync.WaitGroup
	if l.who != nil {
		client := harness.NewClientFrom(l.from, base)
		logins.Go(func() {
			paced(l.every, during, func(i int) {
				if err := l.logIn(t.Context(), client.WithAuth(l.who(i).BasicAuth())); err != nil {
					t.Errorf("%s: %v", l.what, err)
				}
			})
		})
	}
	took := slices.Sorted(slices.Values(pull()))
	logins.Wait()
	l.p99 = append(l.p99, took[len(took)*99/100].Seconds()*1000)
}

func (l *loginLoad) logIn(ctx context.Context, client *harness.Client) error {
	a, err := client.Do(ctx, http.MethodGet, harness.TokenPath, http.Header{"Connection": {"close"}}, nil)
	if err == nil && l.honest != (a.Status == http.StatusOK) {
		err = &harness.StatusError{Request: "a login", Response: a}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.statuses == nil {
		l.statuses = map[int]int{}
	}
	l.statuses[a.Status]++
	return err
}

// paced starts fn at a fixed rate, however long each call takes, and waits for all.
func paced(every, during time.Duration, fn func(i int)) {
	var calls sync.WaitGroup
	began := time.Now()
	for i := range int(during / every) {
		time.Sleep(time.Until(began.Add(time.Duration(i) * every)))
		calls.Go(func() { fn(i) })
	}
	calls.Wait()
}
