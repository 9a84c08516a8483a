package meta

import (
	"google.golang.org/protobuf/encoding/protowire"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A summary is a manifest's row that may lack its references and annotations, which can take megabytes once they are decoded.

// maxWholeSummary is the size of the largest encoded row that is decoded whole for a summary, in bytes.
const maxWholeSummary = 8 << 10

// ManifestSummary is like Manifest, but the row may lack its references and annotations.
func (v *View) ManifestSummary(repository string, d Digest) (*metav1.Manifest, error) {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_MANIFEST); err != nil {
		return nil, err
	}
	row := v.manifestSummary(repository, d)
	if v.err == nil && row == nil {
		return nil, noManifest(repository, d)
	}
	return row, v.err
}

// ManifestSummaries is like Manifests, but the rows lack their references and annotations.
func (v *View) ManifestSummaries(repository string, after Digest, n int) (rows []ManifestItem, more bool, err error) {
	return v.listManifests(repository, after, n, v.decodeSummary)
}

// manifestSummary is like manifest. It caches only whole rows.
func (r *rows) manifestSummary(repository string, d Digest) *metav1.Manifest {
	if r.err != nil {
		return nil
	}
	r.key = inRepository(r.key[:0], rangeManifest, repository, d)
	if r.cache != nil {
		if cached, ok := r.cache.get(r.key, r.cacheIndex); ok {
			row, _ := cached.(*metav1.Manifest) // a key always holds the same type of row
			return row
		}
	}
	value, found, err := r.src.get(r.key, r.val[:0])
	r.val = value
	if err != nil || !found {
		r.fail(err)
		return nil
	}
	row := &metav1.Manifest{}
	if len(value) > maxWholeSummary {
		r.decodeSummary(r.key, value, row)
	} else if r.decode(r.key, value, row) && r.cache != nil {
		r.cache.put(r.key, r.cacheIndex, row, len(value))
	}
	return row
}

// decodeSummary is like decode, but skips the repeated fields.
func (r *rows) decodeSummary(key, value []byte, row *metav1.Manifest) bool {
	fields := row.ProtoReflect().Descriptor().Fields()
	var kept []byte
	for len(value) > 0 {
		number, _, length := protowire.ConsumeField(value)
		if length < 0 {
			return r.decode(key, value, row) // reports the error
		}
		if f := fields.ByNumber(number); f == nil || !f.IsList() {
			kept = append(kept, value[:length]...)
		}
		value = value[length:]
	}
	return r.decode(key, kept, row)
}
