package meta

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func openSessionOf(c *metav1.Command, a args) {
	sum := sha256.Sum256([]byte(a.str("session")))
	v := a.s.state.View()
	defer v.Close()
	c.Kind = &metav1.Command_OpenSession{OpenSession: &metav1.OpenSession{Session: &metav1.Session{Sha256: sum[:], Expires: v.WallTime() + hour}}}
}

func endSessionOf(c *metav1.Command, a args) {
	c.Kind = &metav1.Command_EndSession{EndSession: &metav1.EndSession{Subject: a.str("of"), Id: a.secret("session")}}
}

// sessionLog returns a log in which sessions are used, and end in every possible way.
func sessionLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=9
term n=1
open-session as=user:ann session=a1
open-session as=user:ann session=a2
open-session as=user:ann cookie=a1 session=a3
issue to=user:ann secret=t1 as=user:ann cookie=a1
end-session of=user:ann session=a1
issue to=user:ann secret=t2 as=user:ann cookie=a1
open-session as=user:ben session=b
disable who=user:ben
open-session as=user:carla session=c
revoke of=user:carla
tick by=2h
open-session as=user:ann with=t1 session=a4
`)
}

// sessionFixture is a cluster in which sessions are opened.
type sessionFixture struct {
	*Solo
	t      *testing.T
	now    int64
	opened int
}

func newLobby(t *testing.T) *sessionFixture {
	l := &sessionFixture{t: t, now: hour}
	store, err := kv.OpenMemory()
	if err == nil {
		l.Solo, err = NewSolo(store, func() int64 { return l.now })
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close(); store.Close() })
	return l
}

// as applies a command as id and returns the kind of its rejection.
func (l *sessionFixture) as(id policy.Identity, c *metav1.Command) metav1.Kind {
	id.Time = l.now
	c.Envelope = &metav1.Envelope{Actor: ActorOf(id)}
	if _, err := l.Propose(l.t.Context(), c); err != nil {
		return KindOf(err)
	}
	return metav1.Kind_KIND_UNSPECIFIED
}

func (l *sessionFixture) sum() [sha256.Size]byte {
	l.opened++
	return sha256.Sum256(fmt.Append(nil, l.opened))
}

// open opens a one-hour session and returns the identity in that session.
func (l *sessionFixture) open(id policy.Identity, want metav1.Kind) policy.Identity {
	l.t.Helper()
	sum := l.sum()
	open := &metav1.OpenSession{Session: &metav1.Session{Sha256: sum[:], Expires: l.now + hour}}
	if got := l.as(id, &metav1.Command{Kind: &metav1.Command_OpenSession{OpenSession: open}}); got != want {
		l.t.Fatalf("a session of %q: got %s, expected %s", id.Subject, got, want)
	}
	id.Session = SecretID(sum)
	return id
}

// issue creates a personal token for ann as the actor by, and returns the identity that logs in with it.
func (l *sessionFixture) issue(by policy.Identity, want metav1.Kind) policy.Identity {
	l.t.Helper()
	sum := l.sum()
	issue := &metav1.IssueSecret{Subject: "user:ann", Secret: &metav1.Secret{Sha256: sum[:]}}
	if got := l.as(by, &metav1.Command{Kind: &metav1.Command_IssueSecret{IssueSecret: issue}}); got != want {
		l.t.Fatalf("a token by %+v: got %s, expected %s", by, got, want)
	}
	return policy.Identity{Subject: "user:ann", Method: "personal", Secret: SecretID(sum), Issued: l.index}
}

func (l *sessionFixture) counts(id policy.Identity) bool {
	id.Time = l.now
	return l.View(l.t.Context(), Read{}, func(v *View) error { return v.Access().Judge(id) }) == nil
}

func (l *sessionFixture) holds(want int) {
	l.t.Helper()
	v := l.State().View()
	defer v.Close()
	for _, r := range []byte{rangeSession, rangeSessionExpiry} {
		n := 0
		if v.scan(prefixKey(nil, r), nil, func(_, _ []byte) bool { n++; return true }); n != want {
			l.t.Errorf("range %#x has %d rows, expected %d", r, n, want)
		}
	}
}

const sessionTaken = metav1.Kind_KIND_UNSPECIFIED

func byPassword(user string) policy.Identity {
	return policy.Identity{Subject: policy.KindUser + user, Method: "htpasswd"}
}

func TestApplyChecksTheActorsSession(t *testing.T) {
	l := newLobby(t)
	ann, other := l.open(byPassword("ann"), sessionTaken), l.open(byPassword("ann"), sessionTaken)
	l.issue(ann, sessionTaken)
	end := func() *metav1.Command {
		return &metav1.Command{Kind: &metav1.Command_EndSession{EndSession: &metav1.EndSession{Subject: ann.Subject, Id: ann.Session}}}
	}
	if got := l.as(byPassword("ben"), end()); got != metav1.Kind_KIND_DENIED {
		t.Errorf("ben ends ann's session: got %s", got)
	}
	for range 2 {
		if got := l.as(policy.Identity{}, end()); got != sessionTaken {
			t.Errorf("a node ends a session: got %s", got)
		}
	}
	l.holds(1)
	l.issue(ann, metav1.Kind_KIND_UNAUTHENTICATED)
	l.issue(other, sessionTaken)
	l.now += hour
	l.issue(other, metav1.Kind_KIND_UNAUTHENTICATED)
}

func TestOnlyAUsersOwnLoginOpensASession(t *testing.T) {
	l := newLobby(t)
	l.open(l.open(byPassword("ann"), sessionTaken), metav1.Kind_KIND_DENIED)
	l.open(policy.Identity{Subject: policy.Anonymous}, metav1.Kind_KIND_UNAUTHENTICATED)
	l.open(policy.Identity{Subject: policy.Passerby}, metav1.Kind_KIND_DENIED)
	l.open(policy.Identity{}, metav1.Kind_KIND_INVALID)
	l.holds(1)
}

func TestSessionFromATokenCannotCreateTokens(t *testing.T) {
	l := newLobby(t)
	vouched := policy.Identity{Subject: "user:ann", Method: policy.MethodOIDC}
	l.issue(vouched, metav1.Kind_KIND_DENIED)
	token := l.issue(l.open(vouched, sessionTaken), sessionTaken)
	l.issue(l.open(token, sessionTaken), metav1.Kind_KIND_DENIED)
	token.Method = policy.MethodOIDC // like the token of `pontoon login`
	l.issue(l.open(token, sessionTaken), metav1.Kind_KIND_DENIED)
}

func TestSessionLimitEvictsOnlyTheSameTokensSessions(t *testing.T) {
	l := newLobby(t)
	first, ben := l.open(byPassword("ann"), sessionTaken), l.open(byPassword("ben"), sessionTaken)
	token := l.issue(first, sessionTaken)
	oldest, last := l.open(token, sessionTaken), token
	for range MaxSessions {
		last = l.open(token, sessionTaken)
	}
	l.holds(MaxSessions + 1)
	if !l.counts(first) || !l.counts(ben) || !l.counts(last) || l.counts(oldest) {
		t.Error("another session than the token's oldest has gone")
	}
	l.now += hour + 1
	const enough = MaxSessions/sessionsSwept + 1
	for range enough {
		l.open(byPassword("carla"), sessionTaken)
	}
	l.holds(enough)
}
