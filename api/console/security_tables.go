package console

import (
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// tagsInRow and findingsInRow limit the tags and vulnerabilities that a row shows before the collapsed rest.
const tagsInRow, findingsInRow = 5, 3

// collapsed shows the first n elements, and the others after a click.
func collapsed(all []element, n int) element {
	if len(all) <= n+1 {
		return when(len(all) > 0, stacked(all))
	}
	return group{stacked(all[:n]), partOf("security.collapsed", stacked(all[n:]))}
}

func wordBadge(word string) element {
	b := badgeFor(word)
	return badge(b.Tone, tr(b.Key))
}

// severityCounts shows the number of vulnerabilities of each severity.
func severityCounts(findings map[string]int32) group {
	return each(badgesOf(&adminv1.TagVerdict{Findings: findings}).Counts, func(c severityCount) element {
		return badge(c.Badge.Tone, group{number(c.Count), tr(c.Badge.Key)})
	})
}

// imageCells returns the cells with an image's name and its tags.
func imageCells(image *adminv1.ScannedImage) (name, tags element) {
	repository := repositoryName(image.GetRepository())
	name = group{
		anchor(repository.SecurityURL(image.GetDigest()), plain(repository.Name())),
		hint(group{shortened(image.GetDigest()), plain(image.GetPlatform())}),
	}
	tags = collapsed(each(image.GetTags(), func(tag string) element { return anchor(repository.SecurityURL(tag), plain(tag)) }), tagsInRow)
	if tags == nil {
		tags = muted(tr("look.untagged"))
	}
	indexes := len(image.GetIndexes())
	return name, group{
		tags,
		when(indexes > 0, hint(trCount("security.platform_of", indexes))),
		when(image.GetTruncated(), hint(tr("security.truncated"))),
	}
}

func vulnerableTable(images []*adminv1.ScannedImage, project string) *table {
	list := &table{Key: "security.images", Empty: "security.none.images", Columns: []column{
		{Key: "security.image"},
		{Key: "look.tags"},
		{Key: "look.findings", Text: true},
		{Key: "security.total", Wide: true},
		{Key: "look.scanned", Wide: true},
	}}
	for _, image := range images {
		name, tags := imageCells(image)
		lines := each(image.GetVulnerabilities(), func(f *adminv1.Vulnerability) element { return findingLine(f, project) })
		found := collapsed(lines, findingsInRow)
		findingsURL := repositoryName(image.GetRepository()).SecurityURL(image.GetDigest()) + "#findings"
		more := when(image.GetMore(), hint(anchor(findingsURL, tr("security.all"))))
		scanned := group{ago(image.GetScanned()), when(image.GetOutcome() != "done", wordBadge(image.GetOutcome()))}
		list.add(image.GetRepository(), []element{name, tags, group{found, more}, severityCounts(image.GetFindings()), scanned})
	}
	return list
}

// findingLine shows a vulnerability, with a link to all images that have it.
func findingLine(f *adminv1.Vulnerability, project string) element {
	id, fix := plain(f.GetId()), tr("look.no_fix")
	if f.GetFixed() != "" {
		fix = tr("security.fixed", plain(f.GetFixed()))
	}
	return group{
		wordBadge(f.GetSeverity()), anchor(link(securityPath, "q", f.GetId(), "project", project), id),
		hint(group{plain(f.GetPackage() + " " + f.GetVersion() + " ·"), fix}),
		when(f.GetExemption() != "", hint(tr("look.exempt", plain(f.GetExemption())))),
		when(f.GetVexHonoured(), hint(tr("look.vex_honoured", plain(f.GetVex())))),
	}
}

func unscannedTable(images []*adminv1.ScannedImage) *table {
	list := &table{
		Key:     "look.not_scanned",
		Empty:   "security.none.unscanned",
		Columns: []column{{Key: "security.image"}, {Key: "look.tags"}, {Key: "look.why", Text: true}},
	}
	for _, image := range images {
		name, tags := imageCells(image)
		why := tr("security.unscanned." + image.GetOutcome())
		if image.GetEncrypted() {
			why = tr("look.encrypted_unscannable")
		}
		list.add(image.GetRepository(), []element{name, tags, why})
	}
	return list
}

func violationTable(tags []*adminv1.TagVerdict) *table {
	list := &table{Key: "security.violations", Empty: "security.none.violations", Columns: []column{
		{Key: "look.tag"}, {Key: "look.rule", Text: true}, {Key: "look.findings", Wide: true},
	}}
	for _, tag := range tags {
		var rules stacked
		for _, r := range tag.GetRulings() {
			if r.GetStanding() == "unmet" {
				blocked := when(r.GetRefusesPulls(), badge(bad, tr("security.blocked")))
				rules = append(rules, group{
					plain(r.GetRule()),
					muted(tr("look.rule_kind." + r.GetKind())),
					blocked,
					hint(english(r.GetWhy())),
				})
			}
		}
		name := tag.GetRepository() + ":" + tag.GetTag()
		image := group{anchor(repositoryName(tag.GetRepository()).SecurityURL(tag.GetTag()), plain(name)), hint(shortened(tag.GetDigest()))}
		list.add(name, []element{image, rules, partOf("security.findings", badgesOf(tag))})
	}
	return list
}
