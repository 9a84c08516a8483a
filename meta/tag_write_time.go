package meta

import (
	"cmp"
	"strconv"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The write time of a tag is passed along when the tag is mirrored between Pontoon clusters. Mirrors that form a cycle
// compare these times, and so agree on the last write instead of exchanging two values forever. Each write of a tag is
// later than the previous one, regardless of clocks (META-17), so a local move wins even over a value from a cluster
// whose clock is ahead.

// HeaderWritten carries the write time of a tag, in Unix nanoseconds, in a PUT or DELETE request. If a HEAD request for a
// tag has the header, with any value, the response has it too.
const HeaderWritten = "Pontoon-Written"

const relayedSuffix = "; relayed"

// FormatWritten formats a provenance for HeaderWritten.
func FormatWritten(p *metav1.Provenance) string {
	if p.GetRelayed() {
		return strconv.FormatInt(p.GetTime(), 10) + relayedSuffix
	}
	return strconv.FormatInt(p.GetTime(), 10)
}

// ParseWritten parses HeaderWritten. It returns nil and false for malformed text.
func ParseWritten(text string) (*metav1.Provenance, bool) {
	number, relayed := strings.CutSuffix(text, relayedSuffix)
	at, err := strconv.ParseInt(number, 10, 64)
	if err != nil || at <= 0 {
		return nil, false
	}
	return &metav1.Provenance{Time: at, Relayed: relayed}, true
}

// ProvenanceOf returns when a tag was last written and where the write came from.
func ProvenanceOf(tag *metav1.Tag) *metav1.Provenance {
	return cmp.Or(tag.GetProvenance(), &metav1.Provenance{Time: tag.GetPushed().GetWallTime()})
}

// provenance returns the provenance to store for a write or deletion of a tag, or nil if the entry's wall time is
// sufficient.
func (t *change) provenance(old *metav1.Tag) *metav1.Provenance {
	if t.system.GetVersion() < version8 {
		return nil
	}
	given := t.env.GetProvenance()
	// A time far in the future would stop mirrors from ever updating the tag.
	at := min(cmp.Or(given.GetTime(), t.wall), t.wall+hour)
	if old != nil {
		at = max(at, ProvenanceOf(old).GetTime()+1)
	}
	if given == nil && at == t.wall {
		return nil
	}
	return &metav1.Provenance{Time: at, Relayed: given.GetRelayed(), Source: given.GetSource()}
}

// JobCache is the value of HeaderJob when a pull-through cache checks whether it may still serve a manifest.
const JobCache = "cache"

// JobImport is the value of HeaderJob in the requests of an import.
const JobImport = "import"

// HeaderImportedFrom carries HOST/REPOSITORY in the PUT of a tag that an import copies from a registry.
const HeaderImportedFrom = "Pontoon-Imported-From"

// ImportSourcePrefix precedes the value of HeaderImportedFrom in Provenance.source. No name of a remote starts with it.
const ImportSourcePrefix = "//"

// TagDeletionTime returns the wall time at which a tag was last deleted, or 0 if the tag exists or has no history.
func (v *View) TagDeletionTime(repository, tag string) (int64, error) {
	if v.tag(repository, tag) != nil {
		return 0, v.err
	}
	values, _, err := v.History().Values(v.life(repository), tag, nil, 1)
	if len(values) == 0 {
		return 0, err
	}
	return values[0].GetEnded().GetWallTime(), err
}
