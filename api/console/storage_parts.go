package console

import (
	"slices"
	"strconv"
	"time"

	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The name and the age of the retention rule that the Storage page offers.
const (
	offeredRuleName = "overwritten-images"
	offeredRuleAge  = 30 * 24 * time.Hour
)

// storageBar is the data of the template "frame.storage". Each layer is in exactly one part.
type storageBar struct {
	Total int64
	Parts []storagePart
}

// storagePart is a segment of the bar, with the way to free it.
type storagePart struct {
	// Key is the translation key of the label, and Class is the CSS class of the colour.
	Key, Class string
	Bytes      int64
	Advice     element
	Actions    []action
	// X and Width are percentages of the bar.
	X, Width string
}

func storageBarOf(parts []storagePart) storageBar {
	bar := storageBar{Parts: parts}
	for _, part := range parts {
		bar.Total += part.Bytes
	}
	percent := func(bytes int64) string { return decimal(100*float64(bytes)/float64(max(bar.Total, 1))) + "%" }
	var before int64
	for i, part := range parts {
		parts[i].X, parts[i].Width = percent(before), percent(part.Bytes)
		before += part.Bytes
	}
	return bar
}

// storageSummary divides a measurement into its parts. pending may be nil.
func (c *Console) storageSummary(v *visit, in scope, m measurement, pending *pendingDeletion) element {
	if m.Untagged == nil {
		return note(info, tr("space.undivided", byteSize(m.GetTotal().GetSize()), byteSize(m.GetTotal().GetTrash())))
	}
	permissions := c.verbsOn(v, in.Pattern())
	parts := []storagePart{
		{
			Key: "space.part.tagged", Class: "s0", Bytes: m.GetTotal().GetSize() - m.GetUntagged(), Advice: hint(tr("space.free.tagged")),
			Actions: []action{
				{Key: "look.to.retention", Href: link("/ui/retention", "repositories", in.Text()), Hidden: !permissions.Has("review")},
			},
		},
		c.untaggedPart(v, in, m.GetUntagged(), permissions),
		{
			Key: "look.held", Class: trashClass, Bytes: m.GetTotal().GetTrash(), Advice: hint(tr("space.free.trash")),
			Actions: []action{{Key: "look.to.trash", Href: link("/ui/trash", "repositories", in.Text())}},
		},
	}
	isWhole := pending != nil && pending.problem == nil && !m.GetPartial()
	if isWhole {
		parts = append(parts, storagePart{
			Key: "space.part.pending", Class: othersClass, Bytes: pending.bytes, Advice: hint(tr("space.free.pending")),
			Actions: []action{{Key: "tab.gc", Href: adminPath + "/gc"}},
		})
	}
	bar := storageBarOf(parts)
	return section{Title: tr("space.total", byteSize(bar.Total)), Body: []element{
		partOf("storage", bar),
		when(isWhole, hint(tr("space.bucket"))),
		when(!isWhole, hint(tr("space.without_pending"))),
		when(m.GetPartial(), hint(tr("space.partial"))),
	}}
}

// untaggedPart offers an admin a retention rule for overwritten images, unless one already covers the scope.
func (c *Console) untaggedPart(v *visit, in scope, bytes int64, permissions verbs) storagePart {
	part := storagePart{Key: "space.part.untagged", Class: "s1", Bytes: bytes, Advice: hint(tr("space.free.untagged.ask"))}
	if !permissions.Has("administer") {
		return part
	}
	current, _ := c.readRetention(v, policy.CommonProject(in.Text())) // the preview reports an error
	rules := slices.Concat(current.GetRegistryPolicy().GetRules(), current.GetPolicy().GetRules())
	covering := slices.IndexFunc(rules, func(r *metav1.RetentionRule) bool {
		return r.DeleteReplaced != nil && slices.Contains(r.GetTags(), "*") &&
			policy.Covers(r.GetRepositories(), in.Text()) && !policy.Covers(r.GetExceptRepositories(), in.Text())
	})
	advice := tr("space.free.untagged", duration(offeredRuleAge))
	part.Actions = []action{{Key: "space.offer", ID: "offer-rule", Primary: true, Href: offeredRuleURL(in, rules)}}
	if covering >= 0 {
		advice = tr("space.free.untagged.rule", plain(rules[covering].GetName()))
		part.Actions = []action{{Key: "act.plan.make", Href: link("/ui/retention/plan", "repositories", in.Text())}}
	}
	part.Advice = group{hint(group{advice, tr("space.free.prune", plain(suggest.ShellWord(in.Text())))}), hint(tr("retention.running"))}
	return part
}

// offeredRuleURL returns the URL of the preview of the offered rule, under a name that no existing rule has.
func offeredRuleURL(in scope, existing []*metav1.RetentionRule) string {
	taken := map[string]bool{}
	for _, r := range existing {
		taken[r.GetName()] = true
	}
	name := offeredRuleName
	for n := 2; taken[name]; n++ {
		name = offeredRuleName + "-" + strconv.Itoa(n)
	}
	form := formOfRule(&metav1.RetentionRule{
		Name: name, Repositories: []string{in.Text()}, Tags: []string{"*"}, DeleteReplaced: new(int64(offeredRuleAge)),
	})
	form.Set("repositories", in.Text())
	form.Set("preview", "1")
	return "/ui/retention/rule?" + form.Encode()
}

// pendingDeletion describes the stored layers that neither an image nor the trash needs.
type pendingDeletion struct {
	bytes   int64
	reasons facts
	partial bool
	problem *problem
}

// readPendingDeletion returns nil unless the visitor reviews the whole registry, because such layers belong to no project.
func (c *Console) readPendingDeletion(v *visit, in scope) *pendingDeletion {
	if in != policy.Everything || !v.mayReview(policy.Everything) {
		return nil
	}
	res, err := invoke(v, c.api.Collection.GetCollection, &adminv1.GetCollectionRequest{Holds: true})
	p := &pendingDeletion{partial: res.GetHoldsPartial(), problem: v.problem(err)}
	for _, h := range res.GetHolds() {
		if !slices.Contains([]string{"grace", "delay", "backup", "epoch", "leftover"}, h.GetBy()) {
			continue
		}
		key := "space.hold." + h.GetBy()
		until := when(h.GetUntil() != nil, muted(tr("space.until", dated(h.GetUntil()))))
		p.bytes += h.GetBytes()
		p.reasons = append(p.reasons, fact{key, lines(group{badge(neutral, byteSize(h.GetBytes())), tr(key + ".help")}, until)})
	}
	return p
}

// details lists why the layers are still stored.
func (p *pendingDeletion) details() element {
	if p == nil {
		return nil
	}
	return when(len(p.reasons) > 0 || p.partial || p.problem != nil, section{Title: tr("space.holds"), Body: []element{
		p.problem, when(p.partial, note(warn, tr("space.holds.partial"))), when(len(p.reasons) > 0, p.reasons),
	}})
}
