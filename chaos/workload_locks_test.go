package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// guard is the resource that a lock protects. It rejects a fencing token below the highest that it has seen, as every user
// of the locks must.
type guard struct {
	mu    sync.Mutex
	token uint64
	value string
}

func (g *guard) write(token uint64, value string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if token < g.token {
		return false
	}
	g.token, g.value = token, value
	return true
}

func (g *guard) read() (uint64, string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.token, g.value
}

// lockTTL is the shortest TTL that the registry grants, so that holders overrun it.
const lockTTL = 2 * time.Second

// guardClass marks operations on a guard, which are not part of the availability statistics.
const guardClass = "guard"

func (s *epoch) lockRepo() string { return fmt.Sprintf("lock/s%d", s.number) }

// locks acquires a lock of the epoch, writes to its guard, and usually releases it.
func (v *workloadClient) locks(ctx context.Context, s *epoch, number int) {
	name := s.locks[v.rng.IntN(len(s.locks))]
	a, o := v.lock(ctx, "AcquireLock", check.Operation{Kind: check.LockAcquire, Repo: s.lockRepo(), Key: name, Input: fmt.Sprintf("guest %d", v.id), TTL: lockTTL},
		map[string]any{"name": name, "holder": fmt.Sprintf("guest %d", v.id), "ttl": fmt.Sprintf("%gs", lockTTL.Seconds())})
	if o.Outcome != check.Done {
		return
	}
	token := tokenOf(a)
	if token == 0 {
		v.workload.violation("locks", "%s was granted without a token: %s", name, a.Body)
		return
	}
	for i := range 1 + v.rng.IntN(3) {
		v.useGuard(s, name, token, number*10+i)
		switch v.rng.IntN(6) {
		case 0: // overruns the TTL, like a paused process
			harness.Sleep(ctx, lockTTL+time.Duration(v.rng.IntN(1000))*time.Millisecond)
		case 1, 2:
			_, o := v.lock(ctx, "RenewLock", check.Operation{Kind: check.LockRenew, Repo: s.lockRepo(), Key: name, Token: token, TTL: lockTTL},
				map[string]any{"name": name, "token": strconv.FormatUint(token, 10)})
			if o.Outcome == check.Refused {
				return
			}
		default:
			harness.Sleep(ctx, time.Duration(v.rng.IntN(150))*time.Millisecond)
		}
	}
	if v.rng.IntN(4) > 0 {
		v.lock(ctx, "ReleaseLock", check.Operation{Kind: check.LockRelease, Repo: s.lockRepo(), Key: name, Token: token},
			map[string]any{"name": name, "token": strconv.FormatUint(token, 10)})
	}
}

// lock calls the lock service of a random node.
func (v *workloadClient) lock(ctx context.Context, method string, o check.Operation, message map[string]any) (harness.Response, check.Operation) {
	endpoints := v.workload.testbed.endpoints()
	d := endpoints[v.rng.IntN(len(endpoints))]
	o.Node, o.Class = d.name, check.Lock
	body, err := json.Marshal(message)
	if err != nil {
		panic(err) // strings and numbers always encode
	}
	a, done := v.sendLock(ctx, adminClient(d.socket), o, request{method: http.MethodPost, path: "/pontoon.admin.v1.LockService/" + method,
		header: contentType("application/json"), body: body})
	v.workload.testbed.requests.RecordLock(done)
	v.checkStatus(done, http.StatusOK, http.StatusConflict, http.StatusNotFound, http.StatusBadRequest)
	return a, done
}

// sendLock sends a call and records it in the history, with the token that it returned.
func (v *workloadClient) sendLock(ctx context.Context, client *http.Client, o check.Operation, r request) (harness.Response, check.Operation) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	o.Client, o.Call = v.id, v.workload.history.Now()
	a, err := exchange(ctx, client, "http://socket", r)
	o.Return, o.Status, o.Outcome = v.workload.history.Now(), a.Status, check.Judge(o.Kind, a.Status, err)
	switch {
	case err != nil:
		o.Error = err.Error()
	case a.Status >= 400:
		o.Error = string(a.Body)
	case o.Kind == check.LockAcquire:
		o.Token = tokenOf(a)
	}
	v.workload.history.Add(o)
	return a, o
}

func tokenOf(a harness.Response) uint64 {
	var granted struct {
		Token string `json:"token"`
	}
	if json.Unmarshal(a.Body, &granted) != nil {
		return 0
	}
	token, _ := strconv.ParseUint(granted.Token, 10, 64)
	return token
}

// useGuard writes to the lock's guard and sometimes reads it.
func (v *workloadClient) useGuard(s *epoch, name string, token uint64, number int) {
	g, value := s.guards[name], fmt.Sprintf("guest %d, %d", v.id, number)
	o := check.Operation{Client: v.id, Class: guardClass, Kind: check.GuardWrite, Repo: s.lockRepo(), Key: name, Input: value, Token: token, Call: v.workload.history.Now()}
	o.Outcome, o.Status = check.Refused, http.StatusConflict
	if g.write(token, value) {
		o.Outcome, o.Status = check.Done, http.StatusOK
	}
	v.workload.history.Add(o)
	if v.rng.IntN(2) == 0 {
		o := check.Operation{Client: v.id, Class: guardClass, Kind: check.GuardRead, Repo: s.lockRepo(), Key: name, Outcome: check.Done, Call: v.workload.history.Now()}
		o.Token, o.Output = g.read()
		v.workload.history.Add(o)
	}
}
