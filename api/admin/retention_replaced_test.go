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
	index, platform = f.pushSigned("cache", "amd64")
	f.put(f.t, app, "next build", nil, "", "cache")
	return index, platform
}

func TestRetentionDeletesAndRestoresReplacedImages(t *testing.T) {
	f := newTrashFixture(t)
	f.replace()
	f.put(t, app, "never tagged", nil, "")
	f.advanceDays(15) // the trash no longer holds the former value of the tag
	f.want("lead", "SetRetention", "{'policy':{'rules':[{'name':'r','repositories':['pay/**'],'tags':['cache'],'deleteReplaced':0}]}}")
	plan := f.plan()
	if s := plan.GetPlan(); s.GetRemoved() != 1 || s.GetReplacedImages() != 1 || s.GetTags() != 3 || len(s.GetWarnings()) > 0 {
		t.Errorf("summary: %v", s)
	}
	run := f.apply(plan).GetRun()
	f.wantState("cache 2")
	f.want("dev", "ListTrash", "", "'ending':'retention'")
	f.want("lead", "Restore", fmt.Sprintf("{'run':%d}", run), "!refusal")
	f.wantState("cache sig sig 8")
	f.apply(f.plan())
	f.wantState("cache sig sig 8")
	f.advanceDays(1)
	f.apply(f.plan())
	f.wantState("cache 2")
}

func TestAReplacedImageThatIsStillNeededIsKept(t *testing.T) {
	for name, c := range map[string]struct {
		need func(f trashFixture, index, platform meta.Digest)
		// reason is the reason in the plan, or "" if the image is not listed.
		reason string
	}{
		"pull":            {func(f trashFixture, index, _ meta.Digest) { f.pull(index) }, "pulled within 1h"},
		"platform's pull": {func(f trashFixture, _, platform meta.Digest) { f.pull(platform) }, "pulled within 1h"},
		"lost pulls":      {func(f trashFixture, _, _ meta.Digest) { f.pull("") }, "pulled within 1h"},
		"pin": {func(f trashFixture, _, platform meta.Digest) {
			f.want("lead", "SetPin", "{'repository':'pay/app','reference':'"+platform.String()+"','ttl':'60s'}")
		}, "pinned"},
		"freeze": {func(f trashFixture, _, _ meta.Digest) {
			f.want("lead", "SetFreeze", "{'repositories':'pay/app','reason':'audit','ttl':'60s'}")
		}, "frozen"},
		"protection": {func(f trashFixture, _, _ meta.Digest) {
			f.want("root", "ApplyPolicy", "{'revision':1,'sections':['protect'],'policy':{'protections':[{'name':'p','repositories':['**'],'tags':['cache'],'delete':['nobody']}]}}")
		}, "protected"},
		"index":           {func(f trashFixture, index, _ meta.Digest) { f.put(f.t, app, "outer", []meta.Digest{index}, "") }, ""},
		"tagged referrer": {func(f trashFixture, index, _ meta.Digest) { f.put(f.t, app, "chart", nil, index, "chart") }, "is attached to it"},
		"push by digest": {func(f trashFixture, _, platform meta.Digest) {
			f.put(f.t, app, "cache", []meta.Digest{platform}, "")
		}, "a push may still need it"},
		"another former tag": {func(f trashFixture, _, platform meta.Digest) {
			f.put(f.t, app, "cache", []meta.Digest{platform}, "", "prod")
			f.push("prod")
		}, "it also had the tag prod"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTrashFixture(t)
			index, platform := f.replace()
			f.setRules("cache 'deleteReplaced':0")
			f.advanceDays(1)
			early := f.plan()
			if early.GetPlan().GetReplacedImages() != 1 {
				t.Fatalf("before: %v", early)
			}
			c.need(f, index, platform)
			reason := ""
			for _, v := range f.plan().GetVerdicts() {
				if v.GetDigest() == index.String() {
					reason = v.GetReason()
				}
			}
			if !strings.Contains(reason, c.reason) || c.reason == "" && reason != "" {
				t.Errorf("got the reason %q, expected %q", reason, c.reason)
			}
			before := f.state()
			f.apply(early)
			// Apply checks again, in case the change comes between a run's evaluation and its command.
			run := f.mustPropose(&metav1.Command{Kind: &metav1.Command_BeginRun{BeginRun: &metav1.BeginRun{Repositories: "**"}}})
			stale := &metav1.ExpireTags{Run: run, Repository: app, Judged: early.GetPlan().GetIndex(), Revision: 1}
			for _, v := range early.GetVerdicts() {
				if v.GetDigest() == index.String() {
					stale.Tags = append(stale.Tags, &metav1.TagValue{Tag: v.GetTag(), Digest: index.Bytes(), Revision: v.GetRevision()})
				}
			}
			f.mustPropose(&metav1.Command{Kind: &metav1.Command_ExpireTags{ExpireTags: stale}})
			f.wantState(before)
			f.want("lead", "ListTrash", "", "!'ending':'retention'")
		})
	}
}

func TestTheAgeOfAReplacedImageCountsFromItsReplacementAndLastPull(t *testing.T) {
	f := newTrashFixture(t)
	index, _ := f.pushSigned("cache", "amd64")
	f.setRules("* 'deleteReplaced':7d", "cache 'deleteReplaced':0")
	f.advanceDays(30)
	f.put(t, app, "next build", nil, "", "cache")
	f.advanceDays(6)
	f.apply(f.plan())
	f.pull(index)
	f.advanceDays(6)
	f.apply(f.plan())
	f.wantState("cache sig sig 7")
	f.advanceDays(1)
	f.apply(f.plan())
	f.wantState("cache 1")
}

func TestReplacedImageUsesTheTrashPeriodOfItsTag(t *testing.T) {
	f := newTrashFixture(t)
	f.setTrash(&metav1.Trash{Keep: int64(48 * time.Hour), Windows: []*metav1.Window{{Repositories: app, Tags: "cache"}}})
	old := f.push("cache")
	f.put(t, app, "next build", nil, "", "cache")
	f.setRules("* 'deleteReplaced':0")
	f.apply(f.plan())
	f.wantState("cache 1")
	f.want("lead", "ListTrash", "", "!"+old.String())
}

func TestRulesForReplacedImagesNeedAFinalizedUpgrade(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.Ledger = oldVersionLedger(t) })
	const rule = "{'name':'r','repositories':['**'],'tags':['*'],'deleteReplaced':0}"
	f.want("socket", "SetRetention", "{'policy':{'rules':["+rule+"]}}", "failed_precondition", "command version 10")
	f.want("socket", "PlanRetention", "{'once':"+rule+"}", "failed_precondition", "command version 10")
}
