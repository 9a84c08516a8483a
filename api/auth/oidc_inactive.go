package auth

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// WatchSignOns reports the objects and tokens that will stop unless their creators log in, until ctx is done. It runs on the leader
// and always returns nil.
func (a *Authenticator) WatchSignOns(ctx context.Context) error {
	health.Watch(ctx, a.checkSignOns)
	health.Watch(health.Part(ctx, "tokens"), a.checkTokenSignOns)
	health.Done(ctx, nil, time.Time{})
	<-ctx.Done()
	return nil
}

func (a *Authenticator) checkSignOns(context.Context) error {
	const problem = "replication rules or webhooks will stop, because their creators no longer log in by single sign-on"
	return listProblem(problem, a.listExpiring((*meta.View).ExpiringAutomations), meta.SignOnAdvice)
}

func (a *Authenticator) checkTokenSignOns(context.Context) error {
	const problem = "personal tokens will be suspended, because their users no longer log in by single sign-on"
	return listProblem(problem, a.listExpiring((*meta.View).ExpiringTokens), meta.TokenSignOnAdvice)
}

func (a *Authenticator) listExpiring(find func(v *meta.View, now int64) []string) (labels []string) {
	_ = a.viewLocal(func(v *meta.View) error { // other checks report an unreadable state
		if v.Access().Identities() == nil { // until then, the upgrade check reports them
			labels = find(v, time.Now().UnixNano())
		}
		return nil
	})
	return labels
}

// listProblem returns a problem of a job that lists the affected names, or nil if there are none.
func listProblem(problem string, names []string, advice string) error {
	if len(names) == 0 {
		return nil
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	return health.Advise(fmt.Errorf("%s (%d): %s", problem, len(names), strings.Join(names[:min(len(names), maxNamesShown)], ", ")), advice)
}
