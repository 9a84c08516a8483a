package auth

import (
	"net/http"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// claimed is a login of which only the method is known.
func claimed(method string) *login { return &login{Identity: policy.Identity{Method: method}} }

// failed says whether err refuses the login itself, and not what was asked with it.
func (l *login) failed(err error) bool {
	if err == nil || l == nil || l.Subject == policy.Anonymous || l.renew {
		return false
	}
	kind := meta.KindOf(err)
	return kind == metav1.Kind_KIND_UNAUTHENTICATED || kind == metav1.Kind_KIND_DENIED && meta.NounOf(err) == metav1.Noun_NOUN_SECRET
}

// report tells who wants to know of a login that failed.
func (a *Authenticator) report(r *http.Request, l *login, err error) {
	if l.failed(err) && a.cfg.OnFailure != nil {
		a.cfg.OnFailure(r.Context(), a.existing(l))
	}
}

// existing is a login without what the client may have made up.
func (a *Authenticator) existing(l *login) policy.Identity {
	name, isUser := strings.CutPrefix(l.Subject, policy.KindUser)
	exists := l.row != nil || l.Scopes != nil || isUser && a.users.set().lines[name] != ""
	if a.cfg.Ledger != nil {
		_ = a.local(func(v *meta.View) error { // without a state no robot is named
			rules := v.Access().Rules()
			name, exists = nameOf(l.Subject, rules), exists || rules.Robot(l.Subject) != nil
			return nil
		})
	}
	id := policy.Identity{Method: l.Method}
	if exists {
		id.Name, id.Subject = name, l.Subject
	}
	if l.row != nil {
		id.Secret = l.Secret
	}
	return id
}
