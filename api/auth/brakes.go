package auth

import (
	"net/http"
	"strconv"
	"sync"
	"time"
)

// A password is compared, with a hash or with what is remembered, only if it has a turn (AUTH-8). Turns belong to a pair of name
// and address, so a guesser uses up nobody's but those of who shares both (AUTH-9):
//
//	the pair has a turn ── name, address and node are calm ───▶ laneCalm
//	   │ no             └─ one of them has failed often ──────▶ laneAddress or laneName, at three times the price
//	a long password that was right from here before ──────────▶ laneCalm
//	   │ no
//	a connection that has not failed, and a spare turn ───────▶ laneSpare
//	   │ no
//	refused at once
//
// Who shares both with a guesser differs from them only by the password. Letting them in always would mean comparing every
// guess, so the second and third way are wide but have their bounds. Nothing here knows which names exist (AUTH-2).

// lane is how suspect a login is. Each yields to those before it at the judge.
type lane int

const (
	laneCalm lane = iota
	laneAddress
	laneName
	laneSpare
	lanes
)

const (
	// suspectPrice is how many of its pair's turns a password costs in laneAddress and laneName.
	suspectPrice = 3
	// longPassword is the length in bytes from which a password is taken to withstand hundreds of guesses a second.
	longPassword = 20
	// provenTTL is how long a long password stays known at an address: a weekly job finds it.
	provenTTL = 8 * 24 * time.Hour

	tooManyFailures = "too many failed logins for this name or from this address"
)

// attempt is one login by password, as the keys that the brakes count by.
type attempt struct {
	name, address, pair credential
	// guess is the password at this address. spare is the name, apart for long passwords, which word lists hardly have.
	guess, spare credential
	// connection is the name on this connection. It says nothing if proxied: an HTTP proxy mixes its clients.
	connection    credential
	long, proxied bool
}

func newAttempt(r *http.Request, network, user string, c credential, long bool) *attempt {
	return &attempt{
		name: keyOf("", user), address: keyOf(network, ""), pair: keyOf(network, user),
		guess: keyOf(network, string(c[:])), spare: keyOf(strconv.FormatBool(long), user),
		connection: keyOf(r.RemoteAddr, user), long: long, proxied: Forwarded(r.Header),
	}
}

// brakes count wrong passwords. Safe for concurrent use.
type brakes struct {
	mu                            sync.Mutex // guards all below
	pairs, names, addresses, node meter
	// spares and looks are for pairs without a turn: the turns of new connections, and the comparisons with proven.
	spares, looks meter
	// paid are guesses that had their turn, and in which lane: to repeat one tells nothing new, and is free.
	paid *memory[lane]
	// spoiled are connections that have guessed; proven are long passwords that were right.
	spoiled, proven *memory[struct{}]
}

func newBrakes() *brakes {
	return &brakes{
		pairs: newMeter(10, 20*time.Second), names: newMeter(30, 6*time.Second), addresses: newMeter(20, 3*time.Second),
		node: newMeter(40, time.Second), spares: newMeter(30, time.Second), looks: newMeter(5000, 2*time.Millisecond),
		paid:    newMemory[lane](failedTTL, maxMetered),
		spoiled: newMemory[struct{}](time.Minute, maxRemembered), proven: newMemory[struct{}](provenTTL, maxMetered),
	}
}

// enter answers the lane of an attempt, or refuses it, also if it is remembered as right. It charges before the password is
// compared, so that guesses side by side get no more turns than guesses in a row.
func (b *brakes) enter(at *attempt, remembered bool) (lane, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in := b.laneOf(at)
	switch {
	case b.paid.has(at.guess):
		return in, nil
	case b.isProven(at):
		return laneCalm, nil
	case in != laneSpare:
	case !at.proxied && b.spoiled.has(at.connection):
		b.spoiled.add(at.connection, struct{}{})
		return in, braked(max(time.Second, b.pairs.wait(at.pair)), tooManyFailures)
	case b.spares.wait(at.spare) > 0:
		return in, braked(b.spares.every, tooManyFailures)
	}
	if !remembered {
		b.charge(at, in, 1)
		b.paid.add(at.guess, in)
		b.spoiled.add(at.connection, struct{}{})
	}
	return in, nil
}

func (b *brakes) laneOf(at *attempt) lane {
	switch {
	case b.pairs.wait(at.pair) > 0:
		return laneSpare
	case b.names.wait(at.name) > 0:
		return laneName
	case b.addresses.wait(at.address) > 0 || b.node.wait(credential{}) > 0:
		return laneAddress
	}
	return laneCalm
}

// isProven says whether a long password was right from this address. A no costs a look.
func (b *brakes) isProven(at *attempt) bool {
	if !at.long || b.looks.wait(at.pair) > 0 {
		return false
	}
	if b.proven.has(at.guess) {
		return true
	}
	b.looks.charge(at.pair, 1)
	return false
}

// charge takes the price of n attempts in a lane. The node counts only the calm one, so that one guesser cannot make all suspect.
func (b *brakes) charge(at *attempt, in lane, n int) {
	switch in {
	case laneSpare:
		b.spares.charge(at.spare, n)
		return
	case laneCalm:
		b.pairs.charge(at.pair, n)
		b.node.charge(credential{}, n)
	default:
		b.pairs.charge(at.pair, n*suspectPrice)
	}
	b.names.charge(at.name, n)
	b.addresses.charge(at.address, n)
}

// acquit gives back what a right password has paid, and no more: its logins must not buy a guesser turns.
func (b *brakes) acquit(at *attempt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if in, ok := b.paid.get(at.guess); ok {
		b.charge(at, in, -1)
		b.paid.forget(at.guess)
		b.spoiled.forget(at.connection)
	}
	if at.long {
		b.proven.add(at.guess, struct{}{})
	}
}
