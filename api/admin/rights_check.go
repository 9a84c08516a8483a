package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type methodKey struct{}

// methodOf returns the row of the method that ctx belongs to.
func methodOf(ctx context.Context) method {
	m, _ := ctx.Value(methodKey{}).(method)
	return m
}

// withoutReviewers returns a context whose method does not admit auditors.
func withoutReviewers(ctx context.Context) context.Context {
	m := methodOf(ctx)
	m.forReviewers = false
	return context.WithValue(ctx, methodKey{}, m)
}

// authorizeMethod runs the permission checks that do not depend on the request. It reads no state for the admin socket,
// which therefore works without a quorum.
func authorizeMethod(ctx context.Context, ledger meta.Ledger) error {
	m := methodOf(ctx)
	switch id, _ := identityOf(ctx); {
	case id.Subject == "":
	case m.scope == scopeSocket, ledger == nil:
		return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_NODE,
			"this call applies to a single node, and a load balancer may choose any: use the admin socket on that node")
	case originOf(ctx).fromConsole && m.worksDuringOutage:
		// A browser cannot fall back to the admin socket. Use the node's last known rules, for as long as pulls may use
		// them.
		return ledger.View(ctx, meta.Read{Content: true, Local: id.Subject == policy.Passerby}, func(v *meta.View) error {
			return v.Access().Judge(id, policy.Access{Repository: policy.Everything, Verb: m.verb})
		})
	case m.scope == scopeCluster:
		return viewAsCaller(ctx, ledger, policy.Everything, func(callerView) error { return nil })
	}
	return nil
}

// callerView is a View together with the caller's identity and permissions in that state.
type callerView struct {
	*meta.View
	id     policy.Identity
	rights policy.Rights
}

// viewAsCaller calls fn with a View, after checking that the caller has the method's permission on repository. If
// repository is "", the permission on any repository is enough.
func viewAsCaller(ctx context.Context, ledger meta.Ledger, repository string, fn func(callerView) error) error {
	id, _ := identityOf(ctx)
	return ledger.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
		if id.Subject != "" && v.Stale() {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER,
				"this node has no quorum, so it cannot check permissions: use the admin socket of a node")
		}
		s := callerView{View: v, id: id}
		if s.rights, err = v.Access().Rights(id); err != nil {
			return err
		}
		m := methodOf(ctx)
		asCreator := m.forCreators && repository == "" && s.rights.MayCreateProject(m.creators)
		asReviewer := m.forReviewers && s.rights.Allows(policy.Review, repository)
		if m.verb != "" && !asCreator && !asReviewer {
			if err := s.authorize(m.verb, repository); err != nil {
				return err
			}
		}
		err = s.explainAlias(repository, fn(s))
		return cmp.Or(v.Err(), err)
	})
}

func (v callerView) authorize(verb policy.Verb, repository string) error {
	err := v.Access().Judge(v.id, policy.Access{Repository: repository, Verb: verb})
	if err == nil || v.rights.Allows(verb, repository) { // the hint does not apply to a denial by the new name of an alias
		return err
	}
	if repoPattern(repository).name() != "" && v.rights.Allows(verb, repository+"/**") {
		return fmt.Errorf("%w; that is a single repository, and your permission is on the repositories below it, '%s/**'", err, repository)
	}
	return err
}

// suggestProject adds a hint to the denial that a project's admin gets if the name of a webhook or remote lacks the
// project. reason says what such a name means.
func suggestProject(err error, name, reason string) error {
	e, ok := errors.AsType[*meta.Error](err)
	if !ok || e.Kind != metav1.Kind_KIND_DENIED || meta.ParseTag(name) != nil {
		return err
	}
	hinted := *e
	hinted.Message += fmt.Sprintf("; %s: name it PROJECT/%s, such as team/%[2]s", reason, name)
	return &hinted
}

func (v callerView) guard(repository string) meta.Guard {
	return v.Access().Guard(v.rights, repository)
}

func (v callerView) rules() *policy.Rules { return v.Access().Rules() }
