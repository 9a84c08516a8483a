package doctor

import (
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// checkUpgrade warns of the effects of finalizing a pending upgrade. Unlike the leader's job, it runs on the first upgraded node.
func (n *Node) checkUpgrade(ctx context.Context) (out findings) {
	err := n.Cluster.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		if v.Access().Identities() != nil {
			out = noteUnreservedNames(n.InUse.Auth)
		}
		effects, err := v.CheckUpgradeWith(n.Now().UnixNano(), n.CurrentUsers.For(ctx))
		for _, effect := range effects {
			out = append(out, warning("upgrade", "%s", effect)...)
		}
		return err
	})
	if err != nil { // the node's status reports the cause
		return note("upgrade", "the effects of a pending upgrade were not checked: %v", err)
	}
	return out
}

// noteUnreservedNames returns a note instead of a warning, because scripts expect the exit code 0 before they finalize an upgrade.
func noteUnreservedNames(c config.AuthConfig) findings {
	if !c.Has("ldap") && !c.Has("htpasswd") {
		return nil
	}
	return note("access", "until the upgrade is finalized, a new LDAP entry or htpasswd line inherits the roles of a former user "+
		"with the same name: run `pontoon user disable NAME` for each user who has left, "+
		"and `pontoon cluster finalize` once all nodes are upgraded")
}

// withoutResolvedUpgradeCheck omits the leader's upgrade check if checkUpgrade has found nothing, because the job's result is older.
func (all findings) withoutResolvedUpgradeCheck(list []*adminv1.JobHealth) []*adminv1.JobHealth {
	if slices.ContainsFunc(all, func(f *adminv1.Diagnosis) bool { return f.GetCheck() == "upgrade" }) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), func(j *adminv1.JobHealth) bool { return j.GetName() == "upgrade-check" })
}
