package meta

import (
	"cmp"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Image is a manifest as a client pulls it: by Tag, or by digest if Tag is empty.
type Image struct {
	Repository, Tag string
	Digest          Digest
	// Untagged is true for an image without a tag. A platform of an index counts only if it is pinned.
	Untagged bool
}

// ImageSet selects the images of WalkImages. No set has signatures or other attachments that are pulled by digest.
type ImageSet int

// Values of ImageSet.
const (
	// PinnedImages are the pinned manifests, by digest.
	PinnedImages ImageSet = iota
	// TaggedImages are the tags.
	TaggedImages
	// OtherImages are the unpinned manifests that have no tag, that an index contains, or that may be revoked under a former tag.
	OtherImages
	// ListedImages are the tags of each repository, followed by its untagged images.
	ListedImages
)

// digestCursor starts a TagCursor.Tag that holds a digest. It sorts after all tags.
const digestCursor = "~"

// WalkImages is like WalkTags, for a set of images.
func (v *View) WalkImages(
	at *TagCursor, set ImageSet, prefix string, include func(repository string) bool, n int, each func(Image) error,
) (done bool, err error) {
	return v.walk(at, set, prefix, include, n, func(repository string, item TagItem) error {
		d := Digest(item.GetDigest())
		if !strings.HasPrefix(item.Name, digestCursor) {
			return each(Image{Repository: repository, Tag: item.Name, Digest: d})
		}
		pinned, _ := v.HasPin(repository, d) // the error is kept in rows.err
		tags, inIndex := v.tagsOf(repository, d, maxStep), len(v.parents(repository, d, 1)) > 0
		untagged := (pinned || !inIndex) && !slices.ContainsFunc(tags, func(tag string) bool { return !isSelfTag(tag, d) })
		decidedByTags := !inIndex && slices.ContainsFunc(tags, func(tag string) bool { return SubjectOfTag(tag) == "" })
		ev := v.evaluatorWith(nil, repository, 0)
		if decidedByTags && set == OtherImages && ev.extendsRevocations() {
			decidedByTags = !v.hasPrefix(v.life(repository).key(rangeFormerTag, d)) && len(v.restoredTags(repository, d)) == 0 &&
				!isCached(v.repository(repository))
		}
		selected := [...]bool{PinnedImages: pinned, OtherImages: !pinned && !decidedByTags, ListedImages: untagged}
		if !selected[set] || !ev.isImage(d) {
			return v.err
		}
		return each(Image{Repository: repository, Digest: d, Untagged: untagged})
	})
}

// isImage is false for an attachment, and for an index of attachments, which each update of a fallback tag leaves behind.
func (ev *evaluator) isImage(d Digest) bool {
	children := ev.manifest(ev.repository, d).GetChildren()
	if len(children) == 0 {
		return !ev.isAttachment(d)
	}
	return slices.ContainsFunc(children, func(child []byte) bool { return !ev.isAttachment(Digest(child)) })
}

// imageCandidates lists at most n tags and manifests after a cursor that may belong to a set. A manifest's name is its cursor.
func (v *View) imageCandidates(at TagCursor, set ImageSet, n int) (items []TagItem, more bool, err error) {
	if set == TaggedImages || set == ListedImages {
		items, more, err = v.Tags(at.Repository, at.Tag, n)
	}
	err = cmp.Or(err, v.checkVisible(at.Repository, metav1.Noun_NOUN_REPOSITORY))
	if set == TaggedImages || more || err != nil {
		return items, more, err
	}
	prefix := nameKey(nil, rangeManifest, at.Repository)
	if set == PinnedImages {
		prefix = nameKey(nil, rangePin, at.Repository)
	}
	last, _ := ParseDigest(strings.TrimPrefix(at.Tag, digestCursor)) // empty for a tag
	manifests, more, err := list(&v.rows, prefix, afterDigest(prefix, last), n-len(items), func(rest, _ []byte) (TagItem, bool) {
		previous := last // a manifest may have several pins
		last, _ = cutDigest(rest)
		return TagItem{Name: digestCursor + last.String(), Tag: &metav1.Tag{Digest: last.Bytes()}}, last != previous
	})
	return append(items, manifests...), more, err
}

// TagCursor is the last tag that WalkTags has visited. The zero value starts at the beginning.
type TagCursor struct{ Repository, Tag string }

// WalkTags calls each for up to n tags after the cursor, and advances the cursor. It visits the repositories that start
// with prefix and for which include returns true. It skips fallback tags, but they and the repositories count toward n.
// done is true if there are no more tags.
func (v *View) WalkTags(
	at *TagCursor, prefix string, include func(repository string) bool, n int, each func(repository string, tag TagItem) error,
) (done bool, err error) {
	return v.walk(at, TaggedImages, prefix, include, n, each)
}

func (v *View) walk(
	at *TagCursor, set ImageSet, prefix string, include func(string) bool, n int, each func(string, TagItem) error,
) (done bool, err error) {
	if at.Repository < prefix {
		*at = TagCursor{Repository: prefix} // the prefix may itself be a repository
	}
	for ; n > 0; n-- {
		if at.Repository != "" && include(at.Repository) {
			tags, more, err := v.imageCandidates(*at, set, n)
			if err != nil && KindOf(err) != metav1.Kind_KIND_UNKNOWN {
				return false, err
			}
			for _, tag := range tags {
				at.Tag, n = tag.Name, n-1
				if SubjectOfTag(tag.Name) != "" {
					continue
				}
				if err := each(at.Repository, tag); err != nil {
					return false, err
				}
			}
			if more {
				return false, nil
			}
		}
		names, _, err := v.Repositories(at.Repository, 1)
		if err != nil || len(names) == 0 || !strings.HasPrefix(names[0], prefix) {
			return true, err
		}
		*at = TagCursor{Repository: names[0]}
	}
	return false, nil
}
