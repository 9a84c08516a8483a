package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// replace pushes a signed index with the tag cache, and then moves the tag to another image.
func (f trashFixture) replace() (index, platform meta.Digest) {
	index, platform = f.signed("cache", "amd64")
	f.put(f.t, app, "next build", nil, "", "cache")
	return index, platform
}

func TestARuleDeletesReplacedImagesWholeAndIsUndone(t *testing.T) {
	a := newTrashFixture(t)
	a.replace()
	a.put(t, app, "never tagged", nil, "")
	a.days(15) // the trash no longer holds the former value of the tag
	a.want("lead", "SetRetention", "{'policy':{'rules':[{'name':'r','repositories':['pay/**'],'tags':['cache'],'deleteReplaced':0}]}}")
	plan := a.plan()
	if s := plan.GetPlan(); s.GetRemoved() != 1 || s.GetReplacedImages() != 1 || s.GetTags() != 3 || len(s.GetWarnings()) > 0 {
		t.Errorf("summary: %v", s)
	}
	run := a.apply(plan).GetRun()
	a.is("cache 2")
	a.want("dev", "ListTrash", "", "'ending':'retention'")
	a.want("lead", "Restore", fmt.Sprintf("{'run':%d}", run), "!refusal")
	a.is("cache sig sig 8")
	a.apply(a.plan())
	a.is("cache sig sig 8")
	a.days(1)
	a.apply(a.plan())
	a.is("cache 2")
}

func TestAReplacedImageThatIsStillNeededIsKept(t *testing.T) {
	for name, c := range map[string]struct {
		need func(a trashFixture, index, platform meta.Digest)
		// reason is the reason in the plan, or "" if the image is not listed.
		reason string
	}{
		"pull":            {func(a trashFixture, index, _ meta.Digest) { a.pull(index) }, "pulled within 1h"},
		"platform's pull": {func(a trashFixture, _, platform meta.Digest) { a.pull(platform) }, "pulled within 1h"},
		"lost pulls":      {func(a trashFixture, _, _ meta.Digest) { a.pull("") }, "pulled within 1h"},
		"pin": {func(a trashFixture, _, platform meta.Digest) {
			a.want("lead", "SetPin", "{'repository':'pay/app','reference':'"+platform.String()+"','ttl':'60s'}")
		}, "pinned"},
		"freeze": {func(a trashFixture, _, _ meta.Digest) {
			a.want("lead", "SetFreeze", "{'repositories':'pay/app','reason':'audit','ttl':'60s'}")
		}, "frozen"},
		"protection": {func(a trashFixture, _, _ meta.Digest) {
			a.want("root", "ApplyPolicy", "{'revision':1,'sections':['protect'],'policy':{'protections':[{'name':'p','repositories':['**'],'tags':['cache'],'delete':['nobody']}]}}")
		}, "protected"},
		"index":           {func(a trashFixture, index, _ meta.Digest) { a.put(a.t, app, "outer", []meta.Digest{index}, "") }, ""},
		"tagged referrer": {func(a trashFixture, index, _ meta.Digest) { a.put(a.t, app, "chart", nil, index, "chart") }, "is attached to it"},
		"push by digest": {func(a trashFixture, _, platform meta.Digest) {
			a.put(a.t, app, "cache", []meta.Digest{platform}, "")
		}, "a push may still need it"},
		"another former tag": {func(a trashFixture, _, platform meta.Digest) {
			a.put(a.t, app, "cache", []meta.Digest{platform}, "", "prod")
			a.push("prod")
		}, "it also had the tag prod"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newTrashFixture(t)
			index, platform := a.replace()
			a.rules("cache 'deleteReplaced':0")
			a.days(1)
			early := a.plan()
			if early.GetPlan().GetReplacedImages() != 1 {
				t.Fatalf("before: %v", early)
			}
			c.need(a, index, platform)
			reason := ""
			for _, v := range a.plan().GetVerdicts() {
				if v.GetDigest() == index.String() {
					reason = v.GetReason()
				}
			}
			if !strings.Contains(reason, c.reason) || c.reason == "" && reason != "" {
				t.Errorf("got the reason %q, expected %q", reason, c.reason)
			}
			before := a.state()
			a.apply(early)
			// Apply checks again, in case the change comes between a run's evaluation and its command.
			run := a.do(&metav1.Command{Kind: &metav1.Command_BeginRun{BeginRun: &metav1.BeginRun{Repositories: "**"}}})
			stale := &metav1.ExpireTags{Run: run, Repository: app, Judged: early.GetPlan().GetIndex(), Revision: 1}
			for _, v := range early.GetVerdicts() {
				if v.GetDigest() == index.String() {
					stale.Tags = append(stale.Tags, &metav1.TagValue{Tag: v.GetTag(), Digest: index.Bytes(), Revision: v.GetRevision()})
				}
			}
			a.do(&metav1.Command{Kind: &metav1.Command_ExpireTags{ExpireTags: stale}})
			a.is(before)
			a.want("lead", "ListTrash", "", "!'ending':'retention'")
		})
	}
}

func TestTheAgeOfAReplacedImageCountsFromItsReplacementAndLastPull(t *testing.T) {
	a := newTrashFixture(t)
	index, _ := a.signed("cache", "amd64")
	a.rules("* 'deleteReplaced':7d", "cache 'deleteReplaced':0")
	a.days(30)
	a.put(t, app, "next build", nil, "", "cache")
	a.days(6)
	a.apply(a.plan())
	a.pull(index)
	a.days(6)
	a.apply(a.plan())
	a.is("cache sig sig 7")
	a.days(1)
	a.apply(a.plan())
	a.is("cache 1")
}

func TestAReplacedImageIsHeldForTheWindowOfItsTag(t *testing.T) {
	a := newTrashFixture(t)
	a.window(&metav1.Trash{Keep: int64(48 * time.Hour), Windows: []*metav1.Window{{Repositories: app, Tags: "cache"}}})
	old := a.push("cache")
	a.put(t, app, "next build", nil, "", "cache")
	a.rules("* 'deleteReplaced':0")
	a.apply(a.plan())
	a.is("cache 1")
	a.want("lead", "ListTrash", "", "!"+old.String())
}

func TestRulesForReplacedImagesNeedAFinalizedUpgrade(t *testing.T) {
	o := newAccessFixture(t)
	o.serve(func(c *Config) { c.Ledger = formerCluster(t) })
	const rule = "{'name':'r','repositories':['**'],'tags':['*'],'deleteReplaced':0}"
	o.want("socket", "SetRetention", "{'policy':{'rules':["+rule+"]}}", "failed_precondition", "command version 10")
	o.want("socket", "PlanRetention", "{'once':"+rule+"}", "failed_precondition", "command version 10")
}
