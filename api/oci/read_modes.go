package oci

import (
	"errors"
	"net/http"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// errNeedsCurrent makes viewRecentFirst discard a View.
var errNeedsCurrent = errors.New("the decision needs the current state")

// viewRecentFirst is viewAs, but with Config.RecentPulls it first tries to serve content without contacting another node.
// Only a success counts, because the content or the permission may be newer than this node's state.
func (c *call) viewRecentFirst(read meta.Read, fn func(*meta.View) error) error {
	if c.RecentPulls && read.Content {
		recent := read
		recent.Recent = true
		c.recent = true
		err := c.viewAs(c.r.Context(), recent, fn)
		c.recent = false
		if err == nil || c.stale || meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE { // without a quorum, do not wait twice
			return err
		}
	}
	return c.viewAs(c.r.Context(), read, fn)
}

// checkRecentAdmits returns errNeedsCurrent if a recent View has a reason to deny a manifest, which may no longer apply.
func (c *call) checkRecentAdmits(a admission) error {
	denied := a.policy.Refusal != nil || a.wait.Denial != nil || a.immutable != nil
	if denied && c.recent && !c.stale {
		return errNeedsCurrent
	}
	return nil
}

// isPartOfPush reports whether the request writes, or may be a client's check for content that it need not push (GC-8).
func (c *call) isPartOfPush() bool {
	return c.target == targetUpload || (c.r.Method != http.MethodGet && c.mayPush())
}
