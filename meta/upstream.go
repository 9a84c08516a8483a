package meta

import (
	"bytes"
	"cmp"
	"compress/flate"
	"encoding/json"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A pull-through cache records the upstream's complete tag and referrer lists, and the signature tags that the upstream
// lacks, so that every node can repeat those responses during an outage. A row is deleted with its repository or manifest.
// A manifest in the trash keeps the upstream's denial, in a row that has its life instead of the repository.

const rangeUpstreamListing byte = 0xa8 // name repository, digest subject (none for the tag list) -> UpstreamListing

// upstreamFeature declares the command and key range for the recorded responses of upstreams.
var upstreamFeature = feature{
	commands: []commandSpec{command(version10, nodesOnly, (*txn).recordUpstream, ignoresFreeze)},
	ranges:   []keyRange{{rangeUpstreamListing, "upstream-listing", restoreKeep}},
}

// MaxUpstreamList returns the limit, in compressed bytes, of a recorded list: of a manifest's referrers, or of a
// repository's tags if subject is empty.
func MaxUpstreamList(subject Digest) int {
	if subject == "" {
		return 256 << 10
	}
	return 64 << 10
}

func (t *txn) recordUpstream(c *metav1.RecordUpstream) (*metav1.Result, error) {
	repository, subject := c.GetRepository(), Digest(c.GetSubject())
	if err := t.checkWritable(repository); err != nil {
		return nil, err
	}
	if !isCached(t.repository(repository)) {
		return nil, unknown(metav1.Noun_NOUN_REPOSITORY, "repository %s: has no cached content", clip(repository))
	}
	if subject != "" {
		if _, err := UnpackDigest(c.GetSubject()); err != nil {
			return nil, err
		}
		if t.manifest(repository, subject) == nil {
			return nil, noManifest(repository, subject)
		}
	}
	key, row := inRepository(nil, rangeUpstreamListing, repository, subject), &metav1.UpstreamListing{}
	t.read(key, row)
	switch tag := cmp.Or(c.GetAbsentTag(), c.GetPresentTag()); {
	case len(c.GetList()) > MaxUpstreamList(subject):
		return nil, tooLarge(metav1.Noun_NOUN_PROXY,
			"list: got %d bytes, at most %d are recorded", len(c.GetList()), MaxUpstreamList(subject))
	case c.Denial != nil:
		row.Denial = c.GetDenial()
	case tag == "":
		row.List = c.GetList()
	case subject == "" || SubjectOfTag(tag) != subject:
		return nil, invalid(metav1.Noun_NOUN_TAG, "tag: got %q, expected a fallback or cosign tag of the subject", clip(tag))
	default:
		row.AbsentTags = slices.DeleteFunc(row.AbsentTags, func(absent string) bool { return absent == tag })
		if c.GetAbsentTag() != "" {
			row.AbsentTags = append(row.AbsentTags, tag)
		}
	}
	t.put(key, row)
	return nil, nil
}

// deleteUpstreamListing deletes the recorded responses about a manifest, or about the repository if subject is empty.
func (t *change) deleteUpstreamListing(repository string, subject Digest) {
	if key := inRepository(nil, rangeUpstreamListing, repository, subject); t.system.GetVersion() >= version10 && t.has(key) {
		t.del(key)
	}
}

// copyUpstreamDenial copies the upstream's denial, if there is one, between the rows of a live manifest and of one in the trash.
func (t *change) copyUpstreamDenial(from, to []byte) {
	if denial := lookup[metav1.UpstreamListing](&t.rows, from).GetDenial(); denial != "" && t.system.GetVersion() >= version12 {
		t.put(to, &metav1.UpstreamListing{Denial: denial})
	}
}

// Listing returns the upstream's recorded responses about a manifest, or about the repository if subject is empty. The row
// is empty if nothing has been recorded. It is nil if nothing can be recorded, because the manifest or repository is not
// cached or the cluster version is too old.
func (p Proxies) Listing(repository string, subject Digest) (*metav1.UpstreamListing, error) {
	v := p.v
	if row := v.repository(repository); v.system.GetVersion() < version10 || !isCached(row) || row.GetDeleting() ||
		(subject != "" && v.manifest(repository, subject) == nil) {
		return nil, v.err
	}
	row := &metav1.UpstreamListing{}
	v.read(inRepository(nil, rangeUpstreamListing, repository, subject), row)
	return row, v.err
}

// IsWithdrawnVEX reports whether a cached manifest is a VEX document that the recorded list of its subject's referrers lacks.
func (p Proxies) IsWithdrawnVEX(repository string, d Digest) bool {
	row := p.v.manifest(repository, d)
	if len(row.GetSubject()) == 0 {
		return false
	}
	listing, _ := p.Listing(repository, Digest(row.GetSubject())) // the error is kept in rows.err
	if len(listing.GetList()) == 0 || !p.v.hasVEX(d, row) {
		return false
	}
	var referrers []annotatedDescriptor
	err := json.NewDecoder(flate.NewReader(bytes.NewReader(listing.GetList()))).Decode(&referrers)
	return err == nil && !slices.ContainsFunc(referrers, func(r annotatedDescriptor) bool { return r.Digest == d.String() })
}

// RecordsDenials reports whether the cluster version supports RecordUpstream.denial.
func (p Proxies) RecordsDenials() bool { return p.v.system.GetVersion() >= version12 }

// UpstreamDenial returns KIND_DENIED if the upstream's policy denied a cached manifest at the last check.
func (p Proxies) UpstreamDenial(repository string, d Digest) error {
	row := lookup[metav1.UpstreamListing](&p.v.rows, inRepository(p.v.key[:0], rangeUpstreamListing, repository, d))
	if row.GetDenial() == "" {
		return p.v.err
	}
	return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY, "%s", row.GetDenial())
}

// Lacking returns a manifest of the repository that references a blob which the repository does not have. It returns ""
// if there is none.
func (p Proxies) Lacking(repository string, blob Digest) (manifest Digest, err error) {
	prefix := blobRepositoryKey(nil, rangeAbsent, blob, repository)
	p.v.scan(prefix, nil, func(k, _ []byte) bool {
		manifest, _ = cutDigest(k[len(prefix):])
		return false
	})
	return manifest, p.v.err
}

// PromotesSparseIndexes reports whether an index may be promoted out of a cache without all of its platforms.
func (p Proxies) PromotesSparseIndexes() (bool, error) {
	return p.v.settings().GetSparseIndexes(), p.v.err
}
