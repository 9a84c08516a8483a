package meta

import (
	"slices"
	"strings"
	"sync"
)

// journalSize is the number of writes that an imageJournal keeps. They take up to about 3 MiB.
const journalSize = 1 << 14

// imageJournal keeps the keys of the latest writes that can change which images exist, or their package sources. Unlike
// events, it covers every command. It is in memory, belongs to one store, and is safe for concurrent use.
type imageJournal struct {
	mu     sync.Mutex
	writes []journaledWrite
	// dropped is the log index of the last write that no longer fits.
	dropped uint64
}

type journaledWrite struct {
	index uint64
	key   string
}

func changesImages(key string) bool {
	switch key[0] {
	case rangeManifest, rangeChild, rangeReferrer, rangeAbsent, rangeReport:
		return true
	case rangeTag:
		return strings.HasSuffix(key, ".att\x00") || strings.HasSuffix(key, ".sbom\x00")
	}
	return false
}

func (j *imageJournal) record(writes []write, index uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, w := range writes {
		if !changesImages(w.key) {
			continue
		}
		if len(j.writes) == journalSize {
			j.dropped, j.writes = j.writes[0].index, j.writes[1:]
		}
		j.writes = append(j.writes, journaledWrite{index, w.key})
	}
}

// between returns the writes with an index in (after, until], and whether it has all of them.
func (j *imageJournal) between(after, until uint64) (_ []journaledWrite, complete bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	firstAbove := func(index uint64) int {
		i, _ := slices.BinarySearchFunc(j.writes, index, func(w journaledWrite, index uint64) int {
			if w.index <= index {
				return -1
			}
			return 1
		})
		return i
	}
	return j.writes[firstAbove(after):firstAbove(max(after, until))], j.dropped <= after
}

// ImageCursor is a position in the changes of images on this node. It is lost by a restart, by the installation of a
// snapshot, by a change of the scanners, and after too many changes. The zero value is lost too.
type ImageCursor struct {
	journal *imageJournal
	index   uint64
	// scanners has the names and repositories of the scanners.
	scanners string
}

// ManifestName identifies a manifest in a repository.
type ManifestName struct {
	Repository string
	Digest     Digest
}

// ImageCursor returns the position of the view.
func (v *View) ImageCursor() ImageCursor {
	c := ImageCursor{journal: &v.backing.images, index: v.index}
	for _, s := range v.scanners() {
		c.scanners += s.GetName() + " " + strings.Join(s.GetRepositories(), " ") + "\n"
	}
	return c
}

func (v *View) imageWrites(since ImageCursor) (_ []journaledWrite, complete bool) {
	if now := v.ImageCursor(); since.journal != now.journal || since.scanners != now.scanners {
		return nil, false
	}
	return since.journal.between(since.index, v.index)
}

// ImagesChanged reports whether the view may contain changes of images after a cursor.
func (v *View) ImagesChanged(since ImageCursor) bool {
	writes, complete := v.imageWrites(since)
	return len(writes) > 0 || !complete
}

// ChangedImages returns the manifests for which the result of PackageSources may have changed after a cursor. complete is
// false if the cursor is lost, or if there are too many. The caller must then check all manifests.
func (v *View) ChangedImages(since ImageCursor) (changed []ManifestName, complete bool, err error) {
	writes, complete := v.imageWrites(since)
	if !complete {
		return nil, false, v.err
	}
	written, affected := map[ManifestName]bool{}, map[ManifestName]bool{}
	add := func(m ManifestName) {
		if m.Digest != "" && !affected[m] {
			affected[m], changed = true, append(changed, m)
		}
	}
	for _, w := range writes {
		for _, m := range v.manifestsOfKey([]byte(w.key)) {
			if written[m] || len(changed) >= journalSize {
				continue
			}
			written[m] = true
			for _, d := range v.describedBy(m) {
				add(ManifestName{m.Repository, d})
			}
		}
	}
	for i := 0; i < len(changed) && len(changed) < journalSize; i++ {
		for _, child := range v.manifest(changed[i].Repository, changed[i].Digest).GetChildren() {
			add(ManifestName{changed[i].Repository, Digest(child)})
		}
	}
	if len(changed) >= journalSize {
		return nil, false, v.err
	}
	return changed, true, v.err
}

// manifestsOfKey returns the manifests that a journaled key describes.
func (v *View) manifestsOfKey(key []byte) (out []ManifestName) {
	rest := key[1:]
	switch key[0] {
	case rangeReport:
		d, _ := cutDigest(rest)
		repositories, _ := v.RepositoriesWith(d, journalSize) // the error is kept in v.err
		for _, repository := range repositories {
			out = append(out, ManifestName{repository, d})
		}
		return out
	case rangeTag:
		repository, rest := cutName(rest)
		tag, _ := cutName(rest)
		if subject := SubjectOfTag(tag); subject != "" {
			out = append(out, ManifestName{repository, subject})
		}
		return out
	case rangeAbsent:
		_, rest = cutDigest(rest)
	}
	repository, rest := cutName(rest)
	d, _ := cutDigest(rest)
	return []ManifestName{{repository, d}}
}

// describedBy returns a manifest, and the manifests whose SBOM it may be. Some digests are empty.
func (v *View) describedBy(m ManifestName) []Digest {
	subjects := append(v.parents(m.Repository, m.Digest, maxSourceManifests), m.Digest)
	subjects = append(subjects, Digest(v.manifest(m.Repository, m.Digest).GetSubject()))
	for _, tag := range v.tagsOf(m.Repository, m.Digest, maxImageNames) {
		subjects = append(subjects, SubjectOfTag(tag))
	}
	return subjects
}

// ManifestNames lists at most n manifests of all repositories by repository and digest, starting after the given one.
func (v *View) ManifestNames(after ManifestName, n int) (names []ManifestName, more bool, err error) {
	low := inRepository(nil, rangeManifest, after.Repository, after.Digest)
	return list(&v.rows, prefixKey(nil, rangeManifest), low, n, func(rest, _ []byte) (ManifestName, bool) {
		repository, d := cutName(rest)
		return ManifestName{repository, Digest(d)}, true
	})
}
