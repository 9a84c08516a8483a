package meta

import (
	"cmp"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// supportsPreconditions reports whether the cluster version honors preview preconditions, which older nodes ignore.
//
// A command may state what its sender saw in a preview, and is then rejected with KIND_CONFLICT if it would affect more
// than that. A form that is submitted twice or late therefore does no harm.

func (t *change) supportsPreconditions() bool { return t.system.GetVersion() >= version9 }

// checkSeen applies checkUnwritten to a command's precondition, if it has one.
func (t *change) checkSeen(repository, tag string, d Digest, seen uint64) error {
	if seen == 0 || !t.supportsPreconditions() {
		return nil
	}
	return t.checkUnwritten(repository, tag, d, seen)
}

// Unwritten returns KIND_CONFLICT if content was pushed or restored after the log index seen. It checks the tag if one is
// given, else the manifest d and its tags, else all tags and manifests of the repository. If seen is 0, it checks
// nothing.
func (v *View) Unwritten(repository, tag string, d Digest, seen uint64) error {
	if seen == 0 {
		return nil
	}
	err := v.checkUnwritten(repository, tag, d, seen)
	return cmp.Or(v.err, err)
}

func (r *rows) checkUnwritten(repository, tag string, d Digest, seen uint64) error {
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
	return conflict(metav1.Noun_NOUN_REPOSITORY,
		"repository %s: the content to delete was written at index %d, after the preview at index %d: refresh and try again",
		repository, last, seen)
}

// imageWritten returns the log index of the last write of a manifest or its tags. A restore renews a manifest's index,
// but a repeated push does not.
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

// checkSeenCounters checks the precondition of a repository's deletion. Unwritten would be too slow for Apply, so it
// compares the counters instead.
func (t *change) checkSeenCounters(name string, row, seen *metav1.Repository) error {
	if seen == nil || !t.supportsPreconditions() {
		return nil
	}
	sameRepository := !row.GetDeleting() && row.GetCreated().GetIndex() == seen.GetCreated().GetIndex()
	if sameRepository && row.GetTags() == seen.GetTags() && row.GetManifests() == seen.GetManifests() {
		return nil
	}
	return conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: has changed since the preview: refresh and try again", name)
}

// checkNoNewerSecret rejects a command if the subject has a generated secret that is newer than the one with the ID
// newest. secrets must be sorted oldest first.
func (t *change) checkNoNewerSecret(secrets []SecretItem, newest *string) error {
	if newest == nil || len(secrets) == 0 || !t.supportsPreconditions() {
		return nil
	}
	last := secrets[len(secrets)-1]
	for _, s := range secrets { // one log entry may have created several
		if s.ID == *newest && s.GetCreated().GetIndex() == last.GetCreated().GetIndex() {
			return nil
		}
	}
	return conflict(metav1.Noun_NOUN_SECRET, "%s: has the new secret %s since the preview: refresh and try again", last.Subject, last.ID)
}
