package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// tagsInRow and findingsInRow limit the tags and vulnerabilities that a row shows before the collapsed rest.
const tagsInRow, findingsInRow = 1, 1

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

// listedImage is a result of a vulnerability or package search.
type listedImage interface {
	GetRepository() string
	GetDigest() string
	GetPlatform() string
	GetTags() []string
	GetTruncated() bool
	GetLastPull() *timestamppb.Timestamp
}

// imageCells returns the cells with an image's name and its tags, which link to the page that pageOf returns.
func imageCells(image listedImage, pageOf func(repositoryName, string) string) (name, tags element) {
	repository := repositoryName(image.GetRepository())
	name = group{
		anchor(pageOf(repository, image.GetDigest()), plain(repository.Name())),
		hint(group{shortened(image.GetDigest()), plain(image.GetPlatform())}),
	}
	tags = collapsed(each(image.GetTags(), func(tag string) element { return anchor(pageOf(repository, tag), plain(tag)) }), tagsInRow)
	if tags == nil {
		tags = muted(tr("look.untagged"))
	}
	return name, group{tags, when(image.GetTruncated(), hint(tr("security.truncated")))}
}

// imageTable lists images with the vulnerabilities that match the search, or else with their most severe one.
func (l securityList) imageTable(key string, images []*adminv1.ScannedImage) *table {
	list := &table{Key: key, Empty: "security.none.images", Columns: []column{
		{Key: "security.image"}, {Key: "look.tags"}, {Key: "look.last_pull", Wide: true},
	}}
	if l.search == "" {
		list.Columns = slices.Concat(list.Columns, []column{{Key: "security.most_severe", Text: true, Wide: true}}, severityColumns())
	} else {
		list.Columns = append(list.Columns, column{Key: "look.findings", Text: true})
	}
	for _, image := range images {
		name, tags := imageCells(image, repositoryName.SecurityURL)
		outcome := when(image.GetOutcome() != "done", wordBadge(image.GetOutcome()))
		cells := []element{group{name, outcome}, tags, ago(image.GetLastPull())}
		lines := each(image.GetVulnerabilities(), l.findingLine)
		if l.search == "" {
			cells = append(cells, group(lines[:min(1, len(lines))]))
			cells = append(cells, severityCells(image.GetFindings())...)
		} else {
			all := anchor(repositoryName(image.GetRepository()).SecurityURL(image.GetDigest())+"#findings", tr("security.all"))
			cells = append(cells, group{collapsed(lines, findingsInRow), when(image.GetMore(), hint(all))})
		}
		list.add(image.GetRepository(), cells)
	}
	return list
}

// searchedVulnerability describes the vulnerability whose ID was searched for, if the scanner has.
func searchedVulnerability(id string, images []*adminv1.ScannedImage) element {
	for _, image := range images {
		for _, f := range image.GetVulnerabilities() {
			if strings.EqualFold(f.GetId(), id) && f.GetDescription() != "" {
				return section{Title: plain(f.GetId()), Body: []element{paragraph(plain(f.GetDescription()))}}
			}
		}
	}
	return nil
}

// cvssText returns a vulnerability's score, or "" if it has none.
func cvssText(f *adminv1.Vulnerability) string {
	if f.GetCvss() == 0 {
		return ""
	}
	return strconv.FormatFloat(f.GetCvss(), 'f', 1, 64)
}

// findingLink links to all images that have a vulnerability.
func (l securityList) findingLink(f *adminv1.Vulnerability) element {
	return anchor(l.link("q", f.GetId()), plain(f.GetId()))
}

func (l securityList) findingLine(f *adminv1.Vulnerability) element {
	fix := tr("look.no_fix")
	if f.GetFixed() != "" {
		fix = tr("security.fixed", plain(f.GetFixed()))
	}
	return group{
		wordBadge(f.GetSeverity()), l.findingLink(f), when(f.GetCvss() > 0, muted(tr("security.score", plain(cvssText(f))))),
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
		name, tags := imageCells(image, repositoryName.SecurityURL)
		why := tr("security.unscanned." + image.GetOutcome())
		if image.GetEncrypted() {
			why = tr("look.encrypted_unscannable")
		} else if image.GetOutcome() == "done" {
			why = tr("security.outdated_scan")
		}
		list.add(image.GetRepository(), []element{name, tags, why})
	}
	return list
}

func violationTable(tags []*adminv1.TagVerdict) *table {
	list := &table{Key: "security.violations", Columns: []column{
		{Key: "security.image"}, {Key: "look.rule", Text: true}, {Key: "look.findings", Wide: true},
	}}
	for _, tag := range tags {
		var rules stacked
		for _, r := range tag.GetRulings() {
			if r.GetStanding() == "unmet" {
				blocked := when(r.GetRefusesPulls(), group{badge(bad, tr("security.blocked")), hint(tr("security.blocked_except"))})
				rules = append(rules, group{
					plain(r.GetRule()),
					muted(tr("look.rule_kind." + r.GetKind())),
					blocked,
					hint(english(r.GetWhy())),
				})
			}
		}
		name := strings.TrimSuffix(tag.GetRepository()+":"+tag.GetTag(), ":")
		image := group{
			anchor(repositoryName(tag.GetRepository()).SecurityURL(cmp.Or(tag.GetTag(), tag.GetDigest())), plain(name)),
			hint(group{shortened(tag.GetDigest()), when(tag.GetTag() == "", tr("look.untagged"))}),
		}
		list.add(name, []element{image, rules, partOf("security.findings", badgesOf(tag))})
	}
	return list
}
