package meta

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeSession       byte = 0x98 // name subject, name id -> Session
	rangeSessionExpiry byte = 0x99 // u64 expiry, name subject, name id -> nothing: sessions in order of expiry
)

// sessionFeature declares the commands, key ranges and events of console sessions.
var sessionFeature = feature{
	commands: []commandSpec{
		command(version9, mayOpenSession, withChange(sessions.open)),
		command(version9, nodesOnly, withChange(sessions.end)),
	},
	ranges: []keyRange{
		{rangeSession, "range 0x98", restoreDrop}, // a restore must not revive a session that has ended
		{rangeSessionExpiry, "range 0x99", restoreDrop},
	},
	actions: actionNames{
		metav1.Action_ACTION_OPEN_SESSION: "session.open",
		metav1.Action_ACTION_END_SESSION:  "session.end",
	},
}

func mayOpenSession(t accounts, _ *metav1.OpenSession) error { return sessions(t).mayOpen() }

// A session is a row rather than a signed cookie, so that a logout invalidates every copy of it on every node. Each login
// deletes a few expired sessions, so no leader job is needed. Using a session writes nothing.

const (
	// MaxSessions limits the sessions of one user. A further login ends an old session.
	MaxSessions   = 100
	sessionsSwept = 4
)

// sessions implements the commands for console sessions.
type sessions struct{ tx *change }

type sessionItem struct {
	subject, id string
	*metav1.Session
}

func sessionKey(k []byte, subject, id string) []byte {
	return addName(nameKey(k, rangeSession, subject), id)
}

func (s sessionItem) expiryKey() []byte {
	return addName(addName(indexKey(nil, rangeSessionExpiry, uint64(s.GetExpires())), s.subject), s.id)
}

// Sessions returns KIND_UNSUPPORTED until the cluster version supports sessions.
func (a Access) Sessions() error { return needsVersion(version9, a.system) }

// Session returns a session, even if it has expired, or nil if there is none.
func (a Access) Session(subject, id string) (*metav1.Session, error) {
	row := lookup[metav1.Session](a.r, sessionKey(a.r.key[:0], subject, id))
	return row, a.r.err
}

// checkSession rejects an identity whose session has ended.
func (a Access) checkSession(id policy.Identity) error {
	if id.Session == "" {
		return nil
	}
	if row, _ := a.Session(id.Subject, id.Session); id.Time >= row.GetExpires() { // the error is kept in rows.err
		return unauthenticated("the session has ended")
	}
	return nil
}

// mayOpen lets only users open a session, and not from within another session, which could then be extended forever.
func (t sessions) mayOpen() error {
	if !strings.HasPrefix(t.tx.rights.Subject(), policy.KindUser) || t.tx.env.GetActor().GetSession() != "" {
		return &policy.DeniedError{Message: "only a user can open a session, with a password, a personal access token or single sign-on"}
	}
	return nil
}

func (t sessions) open(c *metav1.OpenSession) (*metav1.Result, error) {
	actor, given := t.tx.env.GetActor(), c.GetSession()
	switch {
	case actor.GetSubject() == "" || len(given.GetSha256()) != sha256.Size:
		return nil, invalid(metav1.Noun_NOUN_SECRET, "session: expected a user as the actor, and a SHA-256")
	case given.GetExpires() <= t.tx.wall:
		return nil, invalid(metav1.Noun_NOUN_SECRET, "session: has expired by the leader's clock: compare the clocks of the nodes")
	}
	s := sessionItem{actor.GetSubject(), SecretID([sha256.Size]byte(given.GetSha256())), &metav1.Session{
		Sha256: given.GetSha256(), Expires: given.GetExpires(), TokensUntil: given.GetTokensUntil(), Created: t.tx.stamp(),
		Method: actor.GetMethod(), Source: actor.GetSource(), Secret: actor.GetSecret(), Issued: actor.GetIssued(),
	}}
	if t.tx.has(sessionKey(nil, s.subject, s.id)) {
		return nil, conflict(metav1.Noun_NOUN_SECRET, "session %s: was opened before", s.id)
	}
	t.sweep()
	if others := t.list(s.subject); len(others) >= MaxSessions {
		// Prefer a session of the same secret: the holder of one token must not evict the sessions of the user's
		// password.
		t.drop(others[max(0, slices.IndexFunc(others, func(o sessionItem) bool { return o.GetSecret() == s.GetSecret() }))])
	}
	t.tx.put(sessionKey(nil, s.subject, s.id), s.Session)
	t.tx.putEmpty(s.expiryKey())
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_OPEN_SESSION, Subject: "session", Secret: s.id})
	return nil, nil
}

// end deletes a session. It succeeds if the session no longer exists.
func (t sessions) end(c *metav1.EndSession) (*metav1.Result, error) {
	if s := (sessionItem{c.GetSubject(), c.GetId(), &metav1.Session{}}); t.tx.read(sessionKey(nil, s.subject, s.id), s.Session) {
		t.drop(s)
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_END_SESSION, Subject: "session", Secret: s.id})
	}
	return nil, nil
}

// endAll deletes all sessions of a subject. It writes no event, because the calling command writes one.
func (t sessions) endAll(subject string) {
	for _, s := range t.list(subject) {
		t.drop(s)
		t.tx.revokesAccess = true
	}
}

// list returns the sessions of a subject, oldest first.
func (t sessions) list(subject string) []sessionItem { return t.tx.sessionsOf(subject) }

func (r *rows) sessionsOf(subject string) (out []sessionItem) {
	prefix := nameKey(nil, rangeSession, subject)
	r.scan(prefix, nil, func(k, value []byte) bool {
		id, _ := cutName(k[len(prefix):])
		out = append(out, sessionItem{subject, id, &metav1.Session{}})
		return r.decode(k, value, out[len(out)-1].Session)
	})
	slices.SortStableFunc(out, func(a, b sessionItem) int { return cmp.Compare(a.GetCreated().GetIndex(), b.GetCreated().GetIndex()) })
	return out
}

func (t sessions) drop(s sessionItem) {
	t.tx.del(sessionKey(nil, s.subject, s.id))
	t.tx.del(s.expiryKey())
}

func (t sessions) sweep() {
	expired := indexKey(nil, rangeSessionExpiry, uint64(t.tx.wall))
	for range sessionsSwept {
		key := t.tx.first(prefixKey(nil, rangeSessionExpiry), expired)
		if key == nil {
			return
		}
		t.tx.del(append(prefixKey(nil, rangeSession), key[len(expired):]...))
		t.tx.del(key)
	}
}
