package doctor

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
)

// checkUpgrade warns of the effects of finalizing a pending upgrade. Unlike the leader's job, it runs on the first upgraded node.
func (n *Node) checkUpgrade(ctx context.Context) (out findings) {
	err := n.Cluster.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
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
