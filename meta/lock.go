package meta

import (
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeLock byte = 0x22 // name lock -> Lock

// lockFeature declares the commands, key ranges and events of locks.
var lockFeature = feature{
	commands: []commandSpec{
		command(version1, adminOfAll, withChange(locks.acquireLock)),
		command(version1, adminOfAll, withChange(locks.renewLock)),
		command(version1, adminOfAll, withChange(locks.releaseLock)),
		command(version1, nodesOnly, withChange(locks.expireLocks), idempotent),
	},
	ranges: []keyRange{{rangeLock, "lock", restoreDrop}},
	actions: actionNames{
		metav1.Action_ACTION_ACQUIRE_LOCK: "lock.acquire",
		metav1.Action_ACTION_RELEASE_LOCK: "lock.release",
	},
}

// A lock's row remains after its release until it expires. It remembers the log index of the grant (lock_tokens.go), so
// that a log entry that acquires, releases and acquires again does not grant the same token twice (CLUSTER-4).
//
//	(none) ── acquire ──► held ── release ──► released ── expire ──► (none)
//	                       ▲ │                    │
//	                       └─┘ renew              └── acquire, at a later index ──► held
//
// A held lock that has expired can be acquired, but not renewed or released.

// Limits of a lock's time to live, in nanoseconds.
const (
	minTTL = second
	maxTTL = 24 * hour
)

// FetchLocks is the name prefix of the locks with which nodes coordinate the fetches of a pull-through cache. Any pull
// can cause such a lock, so they write no events and their rows are deleted on release.
const FetchLocks = "proxy/"

// locks implements the commands for locks.
type locks struct{ tx *change }

func (r *rows) lock(name string) *metav1.Lock {
	row := &metav1.Lock{}
	if !r.read(nameKey(r.key[:0], rangeLock, name), row) {
		return nil
	}
	return row
}

// isHeld reports whether the lock is held at the cluster time clock.
func isHeld(l *metav1.Lock, clock int64) bool {
	return l != nil && l.GetHolder() != "" && clock < l.GetExpires()
}

func (t locks) isFetchLock(name string) bool {
	return strings.HasPrefix(name, FetchLocks) && t.tx.system.GetVersion() >= version8
}

func (t locks) emitEvent(action metav1.Action, name string) {
	if !t.isFetchLock(name) {
		t.tx.event(&metav1.Event{Action: action, Subject: name})
	}
}

func (t locks) acquireLock(c *metav1.AcquireLock) (*metav1.Result, error) {
	if err := checkName(metav1.Noun_NOUN_LOCK, "lock", c.GetName()); err != nil {
		return nil, err
	}
	if err := checkName(metav1.Noun_NOUN_LOCK, "lock holder", c.GetHolder()); err != nil {
		return nil, err
	}
	if err := checkTTL(c.GetTtl()); err != nil {
		return nil, err
	}
	old := t.tx.lock(c.GetName())
	if isHeld(old, t.tx.clock) {
		return nil, conflict(metav1.Noun_NOUN_LOCK, "lock %s: held by %s for %d s more",
			c.GetName(), old.GetHolder(), (old.GetExpires()-t.tx.clock+second-1)/second)
	}
	if old.GetToken() == t.tx.index {
		return nil, conflict(metav1.Noun_NOUN_LOCK, "lock %s: was acquired and released at the same log index; try again", c.GetName())
	}
	row := &metav1.Lock{Holder: c.GetHolder(), Token: t.tx.index, Expires: t.tx.clock + c.GetTtl(), Ttl: c.GetTtl(), Acquired: t.tx.stamp()}
	t.tx.put(nameKey(nil, rangeLock, c.GetName()), row)
	t.emitEvent(metav1.Action_ACTION_ACQUIRE_LOCK, c.GetName())
	return lockResult(row), nil
}

func (t locks) renewLock(c *metav1.RenewLock) (*metav1.Result, error) {
	if err := checkTTL(c.GetTtl()); err != nil {
		return nil, err
	}
	row, err := t.heldLock(c.GetName(), c.GetToken())
	if err != nil {
		return nil, err
	}
	row.Ttl, row.Expires = c.GetTtl(), t.tx.clock+c.GetTtl()
	t.tx.put(nameKey(nil, rangeLock, c.GetName()), row)
	return lockResult(row), nil
}

func (t locks) releaseLock(c *metav1.ReleaseLock) (*metav1.Result, error) {
	token := c.GetToken()
	if c.GetForce() {
		old := t.tx.lock(c.GetName())
		if !isHeld(old, t.tx.clock) {
			return nil, unknown(metav1.Noun_NOUN_LOCK, "lock %s: is not held", clip(c.GetName()))
		}
		token = old.GetToken()
	}
	row, err := t.heldLock(c.GetName(), token)
	if err != nil {
		return nil, err
	}
	row.Holder = ""
	if key := nameKey(nil, rangeLock, c.GetName()); t.isFetchLock(c.GetName()) && token < t.tx.index {
		t.tx.del(key)
	} else {
		t.tx.put(key, row)
	}
	t.emitEvent(metav1.Action_ACTION_RELEASE_LOCK, c.GetName())
	return lockResult(row), nil
}

// heldLock returns the lock if it is held with the given token, and otherwise KIND_CONFLICT.
func (t locks) heldLock(name string, token uint64) (*metav1.Lock, error) {
	row := t.tx.lock(name)
	if !isHeld(row, t.tx.clock) || row.GetToken() != token {
		return nil, notHeld(name, token)
	}
	return row, nil
}

func notHeld(name string, token uint64) error {
	return conflict(metav1.Noun_NOUN_LOCK, "lock %s: token %d does not hold it", clip(name), token)
}

func (t locks) expireLocks(c *metav1.ExpireLocks) (*metav1.Result, error) {
	if err := checkLength("locks", len(c.GetNames())); err != nil {
		return nil, err
	}
	var n int64
	for _, name := range c.GetNames() {
		row := t.tx.lock(name)
		if row == nil || t.tx.clock < row.GetExpires() {
			continue
		}
		n++
		t.tx.del(nameKey(nil, rangeLock, name))
		if row.GetHolder() != "" {
			t.emitEvent(metav1.Action_ACTION_RELEASE_LOCK, name)
		}
	}
	return countResult(n, false), nil
}

func checkTTL(ttl int64) error {
	if ttl < minTTL || ttl > maxTTL {
		return invalid(metav1.Noun_NOUN_LOCK, "lock ttl: got %d ns, expected 1 s to 24 h", ttl)
	}
	return nil
}

func lockResult(l *metav1.Lock) *metav1.Result {
	return &metav1.Result{Value: &metav1.Result_Lock{Lock: &metav1.LockResult{Token: l.GetToken(), Expires: l.GetExpires()}}}
}

// Lock returns a held lock. It returns KIND_UNKNOWN for a released or expired lock.
func (v *View) Lock(name string) (*metav1.Lock, error) {
	row := v.lock(name)
	return lookupResult(v, row, isHeld(row, v.ClusterTime()), metav1.Noun_NOUN_LOCK, "lock %s: is not held", clip(name))
}

// LockItem is a lock with its name.
type LockItem struct {
	Name string
	*metav1.Lock
}

// Locks lists at most n held locks whose names sort after the given one.
func (v *View) Locks(after string, n int) (rows []LockItem, more bool, err error) {
	return locksOf(v, after, n, func(l *metav1.Lock) bool { return isHeld(l, v.ClusterTime()) })
}

// ExpiredLocks lists the names of at most n locks that ExpireLocks would delete.
func (v *View) ExpiredLocks(n int) (names []string, err error) {
	rows, _, err := locksOf(v, "", n, func(l *metav1.Lock) bool { return v.ClusterTime() >= l.GetExpires() })
	for _, row := range rows {
		names = append(names, row.Name)
	}
	return names, err
}

func locksOf(v *View, after string, n int, want func(*metav1.Lock) bool) ([]LockItem, bool, error) {
	prefix := prefixKey(nil, rangeLock)
	return list(&v.rows, prefix, afterName(prefix, after), n, func(rest, value []byte) (LockItem, bool) {
		it := LockItem{Lock: &metav1.Lock{}}
		it.Name, _ = cutName(rest)
		return it, v.decode(rest, value, it.Lock) && want(it.Lock)
	})
}
