package auth

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// unverifiedLogin returns a login of which only the method is known.
func unverifiedLogin(method string) *login { return &login{Identity: policy.Identity{Method: method}} }

// failed reports whether err rejects the credentials, as opposed to the requested access.
func (l *login) failed(err error) bool {
	if err == nil || l == nil || l.Subject == policy.Anonymous || l.needsNewToken || errors.Is(err, ErrCodeRequired) {
		return false
	}
	kind := meta.KindOf(err)
	return kind == metav1.Kind_KIND_UNAUTHENTICATED || kind == metav1.Kind_KIND_QUOTA ||
		(kind == metav1.Kind_KIND_DENIED && meta.NounOf(err) == metav1.Noun_NOUN_SECRET)
}

// reportLogin updates the consecutive failure counts, and calls Config.OnFailure for a failed login.
func (a *Authenticator) reportLogin(r *http.Request, l *login, err error) {
	switch {
	case l.failed(err):
		id := a.loggableIdentity(l)
		a.streaks.increment(id.Subject)
		if a.cfg.OnFailure != nil {
			a.cfg.OnFailure(r.Context(), id)
		}
	case err == nil && l.Scopes == nil && l.Method != methodAnonymous:
		a.streaks.reset(l.Subject)
	}
}

// loggableIdentity returns the login's identity without any name or secret ID that does not exist.
func (a *Authenticator) loggableIdentity(l *login) policy.Identity {
	name, isUser := strings.CutPrefix(l.Subject, policy.KindUser)
	exists := l.row != nil || l.Scopes != nil || (isUser && a.users.snapshot().lines[name] != "")
	if a.cfg.Ledger != nil {
		_ = a.viewLocal(func(v *meta.View) error { // on error, no robot is named
			rules := v.Access().Rules()
			name, exists = nameOf(l.Subject, rules), exists || rules.Robot(l.Subject) != nil || v.Access().Account(l.Subject) != nil
			exists = v.Access().User(l.Subject) != nil || exists
			return nil
		})
	}
	id := policy.Identity{Method: l.Method, Workload: l.Workload}
	if exists {
		id.Name, id.Subject = name, l.Subject
	}
	if l.row != nil {
		id.Secret = l.Secret
	}
	return id
}

// streakTTL is how long a streak is kept after its last failure, so that alerts resolve.
const streakTTL = 15 * time.Minute

// streaks counts each subject's consecutive failed logins. All unknown names share the empty subject.
type streaks struct {
	mu     sync.Mutex // makes updates of a count atomic
	counts *ttlCache[int]
}

func (s *streaks) increment(subject string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := keyOf("", subject)
	n, ok := s.counts.get(key)
	if !ok {
		n = 0
	}
	s.counts.add(key, n+1)
}

func (s *streaks) reset(subject string) {
	if key := keyOf("", subject); s.counts.has(key) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.counts.remove(key)
	}
}

// FailedInARow returns the highest current number of consecutive failed logins for one name. All unknown names count as
// one name.
func (a *Authenticator) FailedInARow() int { return slices.Max(append(a.streaks.counts.values(), 0)) }
