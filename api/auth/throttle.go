package auth

import (
	"net/http"
	"strconv"
	"sync"
	"time"
)

// This file throttles password logins. A password is compared with a hash, or with the cache, only if the rate limits
// allow it (AUTH-8). The main limit is per pair of user name and address, so an attacker affects only clients who share
// both (AUTH-9):
//
//	the pair is within its limit ─┬─ name, address and node are too ──▶ laneNormal
//	   │ no                       └─ one of them has failed often ────▶ laneAddress or laneName, at three times the cost
//	a long password that succeeded from this address before ──────────▶ laneNormal
//	   │ no
//	a connection without a failure, within the reserve limit ─────────▶ laneReserve
//	   │ no
//	rejected immediately
//
// A client who shares both with an attacker differs only by the password. Always admitting that client would mean
// comparing every guess, so the second and third paths are generous but limited. Throttling does not depend on whether a
// name exists (AUTH-2).

// lane is a login's priority class in the verifyQueue. Later lanes are more suspicious and yield to earlier ones.
type lane int

const (
	laneNormal lane = iota
	laneAddress
	laneName
	laneReserve
	numLanes
)

const (
	// suspectCost is the number of the pair's attempts that one password costs in laneAddress and laneName.
	suspectCost = 3
	// longPassword is the length, in bytes, from which a password is assumed to withstand hundreds of guesses per second.
	longPassword = 20
	// provenTTL is how long a correct long password is remembered for an address. It is long enough for a weekly job.
	provenTTL = 8 * 24 * time.Hour

	tooManyFailures = "too many failed logins for this name or from this address"
)

// attempt holds the throttling keys of one password login.
type attempt struct {
	name, address, pair credential
	// guess is the key of the password at this address. reserve is the key of the name in throttle.reserves. Long
	// passwords have their own, because the word lists that attackers try rarely contain them.
	guess, reserve credential
	// connection is the name on this connection. It is ignored if proxied is set, because an HTTP proxy shares
	// connections among clients.
	connection    credential
	long, proxied bool
	// pairOnly defers the charges of the name, address and node to chargeFailure. Otherwise, thousands of robots that wait for
	// their first check would count as failed logins of their address.
	pairOnly bool
}

func newAttempt(r *http.Request, network, user string, c credential, long bool) *attempt {
	return &attempt{
		name: keyOf("", user), address: keyOf(network, ""), pair: keyOf(network, user),
		guess: keyOf(network, string(c[:])), reserve: keyOf(strconv.FormatBool(long), user),
		connection: keyOf(r.RemoteAddr, user), long: long, proxied: Forwarded(r.Header),
	}
}

// throttle limits wrong passwords. It is safe for concurrent use.
type throttle struct {
	mu                            sync.Mutex // guards the fields below
	pairs, names, addresses, node tokenBuckets
	// reserves and provenChecks apply to pairs over their limit. reserves limits their attempts on new connections, and
	// provenChecks limits their lookups in proven.
	reserves, provenChecks tokenBuckets
	// charged holds the guesses already charged, with their lane. Repeating a guess reveals nothing, so it is free.
	charged *ttlCache[lane]
	// failedConns holds connections that have sent a wrong password. proven holds long passwords that were correct.
	failedConns, proven *ttlCache[struct{}]
}

func newThrottle() *throttle {
	return &throttle{
		pairs:        newTokenBuckets(10, 20*time.Second),
		names:        newTokenBuckets(30, 6*time.Second),
		addresses:    newTokenBuckets(20, 3*time.Second),
		node:         newTokenBuckets(40, time.Second),
		reserves:     newTokenBuckets(30, time.Second),
		provenChecks: newTokenBuckets(5000, 2*time.Millisecond),
		charged:      newTTLCache[lane](failedTTL, maxBuckets),
		failedConns:  newTTLCache[struct{}](time.Minute, maxCached),
		proven:       newTTLCache[struct{}](provenTTL, maxBuckets),
	}
}

// admit returns the attempt's lane, or rejects it even if the password is cached as correct. It charges before the
// password is compared, so concurrent guesses get no more attempts than sequential ones.
func (t *throttle) admit(at *attempt, cached bool) (lane, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	in := t.laneOf(at)
	switch {
	case t.charged.has(at.guess):
		return in, nil
	case t.isProven(at):
		return laneNormal, nil
	case in != laneReserve:
	case !at.proxied && t.failedConns.has(at.connection):
		t.failedConns.add(at.connection, struct{}{})
		return in, throttled(max(time.Second, t.pairs.wait(at.pair)), tooManyFailures)
	case t.reserves.wait(at.reserve) > 0:
		return in, throttled(t.reserves.interval, tooManyFailures)
	}
	if !cached {
		t.charge(at, in, 1)
		t.charged.add(at.guess, in)
		t.failedConns.add(at.connection, struct{}{})
	}
	return in, nil
}

// chargeFailure completes the charges of a pairOnly attempt whose password is wrong, and returns its lane after the wait.
func (t *throttle) chargeFailure(at *attempt, in lane) lane {
	t.mu.Lock()
	defer t.mu.Unlock()
	in = max(in, t.sharedLane(at))
	t.chargeShared(at, in, 1)
	return in
}

func (t *throttle) laneOf(at *attempt) lane {
	if t.pairs.wait(at.pair) > 0 {
		return laneReserve
	}
	return t.sharedLane(at)
}

// sharedLane returns the lane that follows from the limits of the name, address and node.
func (t *throttle) sharedLane(at *attempt) lane {
	switch {
	case t.names.wait(at.name) > 0:
		return laneName
	case t.addresses.wait(at.address) > 0 || t.node.wait(credential{}) > 0:
		return laneAddress
	}
	return laneNormal
}

// isProven reports whether this long password has succeeded from this address. A miss is charged to provenChecks.
func (t *throttle) isProven(at *attempt) bool {
	if !at.long || t.provenChecks.wait(at.pair) > 0 {
		return false
	}
	if t.proven.has(at.guess) {
		return true
	}
	t.provenChecks.charge(at.pair, 1)
	return false
}

// charge charges n attempts in a lane.
func (t *throttle) charge(at *attempt, in lane, n int) {
	switch in {
	case laneReserve:
		t.reserves.charge(at.reserve, n)
	case laneNormal:
		t.pairs.charge(at.pair, n)
	default:
		t.pairs.charge(at.pair, n*suspectCost)
	}
	if !at.pairOnly {
		t.chargeShared(at, in, n)
	}
}

// chargeShared charges the name, address and node. The node's limit counts only laneNormal, so one attacker cannot make all
// logins suspicious.
func (t *throttle) chargeShared(at *attempt, in lane, n int) {
	if in == laneReserve {
		return
	}
	if in == laneNormal {
		t.node.charge(credential{}, n)
	}
	t.names.charge(at.name, n)
	t.addresses.charge(at.address, n)
}

// refund returns what a correct password was charged, and no more, so that valid logins do not earn an attacker attempts.
func (t *throttle) refund(at *attempt) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in, ok := t.charged.get(at.guess); ok {
		t.charge(at, in, -1)
		t.charged.remove(at.guess)
		t.failedConns.remove(at.connection)
	}
	if at.long {
		t.proven.add(at.guess, struct{}{})
	}
}
