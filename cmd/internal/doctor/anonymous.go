package doctor

import (
	"context"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// maxOpenPatterns limits the repository patterns that a finding lists.
const maxOpenPatterns = 10

func (n *Node) checkAnonymous(ctx context.Context) (out findings) {
	err := n.Cluster.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		out = diagnoseAnonymous(n.InUse.Projects, n.InUse.Auth.Login(), v.Access().Rules())
		return nil
	})
	if err != nil { // the node's status reports the cause
		return note("access", "anonymous pushes were not checked: %v", err)
	}
	return out
}

// diagnoseAnonymous reports whether pushes without a login are possible, and whether the settings that forbid them are in effect.
func diagnoseAnonymous(c config.ProjectsConfig, requiresLogin bool, rules *policy.Rules) findings {
	const advice = "once any upgrade is finalized, set projects.forbidanonymouspush to true on every node"
	wanted, setting, verb := policy.AnonymousUnlimited, "", policy.Push
	switch {
	case c.ForbidPublic:
		wanted, setting, verb = policy.AnonymousNoAccess, "projects.forbidpublic", policy.Pull
	case c.ForbidAnonymousPush:
		wanted, setting = policy.AnonymousNoPush, "projects.forbidanonymouspush"
	}
	open := rules.For(policy.Identity{Subject: policy.Anonymous}, nil).Patterns(verb)
	report := note
	if len(open) > 0 {
		report = warning
	}
	switch {
	case !requiresLogin && setting != "":
		return warning("access", "%s has no effect, because this node requires no login: configure auth", setting)
	case !requiresLogin:
		return nil
	case rules.AnonymousLimit() < wanted:
		return report("access", "%s has no effect yet: restart every node with it, and finalize the upgrade if one is in progress",
			setting)
	case rules.AnonymousLimit() != policy.AnonymousUnlimited:
		return ok("access", "pushes require a login")
	case len(open) > 0:
		return warning("access", "access rules allow anonymous pushes to %s: %s",
			strings.Join(open[:min(len(open), maxOpenPatterns)], ", "), advice)
	case rules.OnlyInitial() && !c.Personal && len(c.Creators) == 0: // only the admin socket can add a rule
		return note("access", "an access rule could allow anonymous pushes: %s", advice)
	}
	return note("access", "any project admin can allow anonymous pushes: %s", advice)
}
