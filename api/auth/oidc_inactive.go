package auth

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// WatchSignOns reports the mirrors and webhooks that will stop unless their creators log in, until ctx is done. It runs on the leader
// and always returns nil.
func (a *Authenticator) WatchSignOns(ctx context.Context) error {
	health.Watch(ctx, a.checkSignOns)
	health.Done(ctx, nil, time.Time{})
	<-ctx.Done()
	return nil
}

func (a *Authenticator) checkSignOns(context.Context) error {
	var labels []string
	_ = a.viewLocal(func(v *meta.View) error { // other checks report an unreadable state
		if v.Access().Identities() == nil { // until then, the upgrade check reports them
			labels = v.ExpiringAutomations(time.Now().UnixNano())
		}
		return nil
	})
	if len(labels) == 0 {
		return nil
	}
	err := fmt.Errorf("replication rules or webhooks will stop, because their creators no longer log in by single sign-on (%d): %s",
		len(labels), strings.Join(labels[:min(len(labels), maxNamesShown)], ", "))
	return health.Advise(err, meta.SignOnAdvice)
}
