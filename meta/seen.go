package meta

import (
	"cmp"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A command may say what its sender has seen, and is then refused (KIND_CONFLICT) if it would take more than that. So a form
// that is sent twice, or late, does no harm. Older nodes pass over such fields, so they count only from versionOfConsole on.

func (t *change) heedsSeen() bool { return t.system.GetVersion() >= versionOfConsole }

// stale is unwritten for a command.
func (t *change) stale(repository, tag string, d Digest, seen uint64) error {
	if seen == 0 || !t.heedsSeen() {
		return nil
	}
	return t.unwritten(repository, tag, d, seen)
}

// Unwritten refuses (KIND_CONFLICT) if a tag, or else a manifest with its tags, or else anything in a repository, was pushed or
// restored after the log index seen; 0 is no condition. For a repository it reads all tags and manifests.
func (v *View) Unwritten(repository, tag string, d Digest, seen uint64) error {
	if seen == 0 {
		return nil
	}
	err := v.unwritten(repository, tag, d, seen)
	return cmp.Or(v.err, err)
}

func (r *rows) unwritten(repository, tag string, d Digest, seen uint64) error {
	var last uint64
	switch {
	case tag != "":
		last = r.tag(repository, tag).GetRevision()
	case d != "":
		last = r.imageWritten(repository, d)
	default:
		last = r.repositoryWritten(repository)
	}
	if last <= seen {
		return nil
	}
	return conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: the content to delete was written at index %d, after the preview at index %d: refresh and try again", repository, last, seen)
}

// imageWritten is a log index. A restore stamps a manifest anew; a push of one that is there does not.
func (r *rows) imageWritten(repository string, d Digest) uint64 {
	last := r.manifest(repository, d).GetPushed().GetIndex()
	for _, tag := range r.tagsOf(repository, d, -1) {
		last = max(last, r.tag(repository, tag).GetRevision())
	}
	return last
}

func (r *rows) repositoryWritten(repository string) uint64 {
	last, tag, manifest := r.life(repository).Created, &metav1.Tag{}, &metav1.Manifest{}
	r.scan(nameKey(nil, rangeTag, repository), nil, func(k, value []byte) bool {
		ok := r.decode(k, value, tag)
		last = max(last, tag.GetRevision())
		return ok
	})
	r.scan(nameKey(nil, rangeManifest, repository), nil, func(k, value []byte) bool {
		ok := r.decode(k, value, manifest)
		last = max(last, manifest.GetPushed().GetIndex())
		return ok
	})
	return last
}

// asCounted judges the first step of a deletion. Unwritten is too much work for Apply, which compares the counters instead.
func (t *change) asCounted(name string, row, seen *metav1.Repository) error {
	if seen == nil || !t.heedsSeen() ||
		!row.GetDeleting() && row.GetCreated().GetIndex() == seen.GetCreated().GetIndex() && row.GetTags() == seen.GetTags() && row.GetManifests() == seen.GetManifests() {
		return nil
	}
	return conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: has changed since the preview: refresh and try again", name)
}

// noneNewer judges a subject's random secrets, the oldest first, by the id of the newest that was seen.
func (t *change) noneNewer(secrets []SecretItem, newest *string) error {
	if newest == nil || len(secrets) == 0 || !t.heedsSeen() {
		return nil
	}
	last := secrets[len(secrets)-1]
	for _, s := range secrets { // several may be of one entry of the log
		if s.ID == *newest && s.GetCreated().GetIndex() == last.GetCreated().GetIndex() {
			return nil
		}
	}
	return conflict(metav1.Noun_NOUN_SECRET, "%s: has the new secret %s since the preview: refresh and try again", last.Subject, last.ID)
}
