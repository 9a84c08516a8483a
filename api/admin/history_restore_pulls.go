package admin

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// checkPull records a tag that the restore moves to an image whose pulls a policy denies, or may deny after a pending check.
// A rollback is exempt from the policies, but the pulls after it are not.
// It also records a tag whose image has a lost layer.
func (l *lifeRestore) checkPull(ctx context.Context, v callerView, c *valueRestore, image meta.Image) {
	lost, _ := v.HasLostLayer(image.Repository, image.Digest) // the view keeps the error
	if lost && c.err == nil && image.Tag != "" {
		l.lost.addName(image.Repository + ":" + image.Tag)
	}
	if c.err != nil || c.GetReplaces() == "" || !v.HasVerdictRules(image.Repository) {
		return
	}
	for _, step := range c.steps {
		step.Envelope = envelope(ctx)
	}
	after, err := v.Suppose(c.steps...)
	if err != nil {
		return // the restore reports the rejection
	}
	outcome, err := after.PreviewPull(image, nil, time.Now().UnixNano())
	c.err = err
	l.pulls[outcome.Standing].addName(image.Repository + ":" + image.Tag + ": " + outcome.Reason)
}

func (r *restoreCall) pullWarnings() []string {
	return append(r.pulls[meta.Unmet].describe("tags whose pulls are DENIED after the restore"),
		r.pulls[meta.Pending].describe("tags whose pulls depend on a pending verification or scan after the restore")...)
}
