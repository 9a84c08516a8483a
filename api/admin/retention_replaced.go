package admin

import (
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/retention"
)

// countReplaced adds the verdict about a replaced image to the plan's summary.
func (p *planCall) countReplaced(j meta.Judgement, v *meta.Verdict) {
	tag, _, _ := strings.Cut(v.Name, "@")
	for _, rule := range j.Rules {
		if c := p.rules[retention.FullName(rule)]; c != nil && rule.DeleteReplaced != nil && retention.Names(rule, tag) {
			c.matched++
		}
	}
	p.usesPulls = true
	if !v.Remove {
		return
	}
	p.summary.Removed++
	p.summary.ReplacedImages++
	if meta.Window(p.system, j.Repository, tag) == 0 {
		p.permanent++
	}
}

// removedTags returns how many tags the plan removes so far.
func (p *planCall) removedTags() int64 { return p.summary.GetRemoved() - p.summary.GetReplacedImages() }
