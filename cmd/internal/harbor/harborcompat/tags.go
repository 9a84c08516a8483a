package harborcompat

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxTags limits the tags that one request looks up.
const maxTags = 20_000

type tag struct {
	ID           int32  `json:"id"`
	RepositoryID int32  `json:"repository_id"`
	ArtifactID   int32  `json:"artifact_id"`
	Name         string `json:"name"`
	Pushed       string `json:"push_time"`
	Pulled       string `json:"pull_time"`
	Immutable    bool   `json:"immutable"`
}

var tagColumns = columns[meta.TagItem]{
	filters: map[string]func(meta.TagItem, pattern) bool{
		"name": func(it meta.TagItem, p pattern) bool { return p.matchesName(it.Name) },
	},
	orders: map[string]func(a, b meta.TagItem) int{
		"name":      func(a, b meta.TagItem) int { return cmp.Compare(a.Name, b.Name) },
		"push_time": byTagPush,
	},
	defaultOrder: reversed(byTagPush),
}

func byTagPush(a, b meta.TagItem) int {
	byTime := cmp.Compare(meta.ListedTime(a.Tag), meta.ListedTime(b.Tag))
	return cmp.Or(byTime, cmp.Compare(a.GetRevision(), b.GetRevision()), cmp.Compare(a.Name, b.Name))
}

func (c *call) listTags() error {
	s, queryErr := newSelection(c.query, tagColumns)
	d, err := c.resolveReference()
	if err := cmp.Or(queryErr, err); err != nil {
		return err
	}
	if err := c.walkTags(d, s.add); err != nil {
		return err
	}
	return respondWithPage(c, s, c.describeTag)
}

func (c *call) walkTags(d meta.Digest, each func(meta.TagItem)) error {
	names, err := c.view.TagsOf(c.repository, d, maxTags+1)
	if err != nil {
		return err
	}
	c.readTags += len(names)
	if c.readTags > maxTags {
		return badRequest("the artifacts have more than %d tags: reduce page_size, or use /v2/%s/tags/list", maxTags, c.repository)
	}
	for _, name := range names {
		row, err := c.view.Tag(c.repository, name)
		if err != nil {
			return err
		}
		each(meta.TagItem{Name: name, Tag: row})
	}
	return nil
}

// describeTagsOf returns all tags of an artifact, newest first. Without tags it returns nil, because scripts test for null.
func (c *call) describeTagsOf(d meta.Digest) ([]tag, error) {
	s := selectAll(tagColumns, maxTags)
	if err := c.walkTags(d, s.add); err != nil || s.total == 0 {
		return nil, err
	}
	return convertPage(s, c.describeTag)
}

func (c *call) describeTag(it meta.TagItem) (tag, error) {
	d := meta.Digest(it.GetDigest())
	pulls, err := c.view.Pulls(c.repository, d)
	return tag{
		ID:           idOf(c.repository + ":" + it.Name),
		RepositoryID: idOf(c.repository),
		ArtifactID:   c.artifactID(d),
		Name:         it.Name,
		Pushed:       formatTime(meta.ListedTime(it.Tag)),
		Pulled:       formatTime(pulls.GetLastWallTime()),
		Immutable:    c.query.Get("with_immutable_status") == "true" && c.isImmutable(it.Name),
	}, err
}

func (c *call) isImmutable(name string) bool {
	protections := c.view.Access().Rules().Protections(c.repository, name)
	return slices.ContainsFunc(protections, func(p *metav1.Protection) bool { return slices.Contains(p.GetMove(), policy.Nobody) })
}
