package meta

import (
	"cmp"
	"strconv"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The time of a tag's write travels with it from one Pontoon to the next. Mirrors that lead in a circle compare these times, and
// so agree on the last write instead of passing two values round for ever. Each write of a tag is later than the one before,
// whatever the clocks say (META-17): who moves a tag that came from a cluster whose clock is ahead has still written last.

// HeaderWritten carries that time, in Unix nanoseconds, with a PUT or DELETE of a tag. A HEAD of a tag that has it, with any
// value, is answered with it.
const HeaderWritten = "Pontoon-Written"

const relayedSuffix = "; relayed"

// FormatWritten spells a provenance for HeaderWritten.
func FormatWritten(p *metav1.Provenance) string {
	if p.GetRelayed() {
		return strconv.FormatInt(p.GetTime(), 10) + relayedSuffix
	}
	return strconv.FormatInt(p.GetTime(), 10)
}

// ParseWritten reads HeaderWritten; nil and false for any other text.
func ParseWritten(text string) (*metav1.Provenance, bool) {
	number, relayed := strings.CutSuffix(text, relayedSuffix)
	at, err := strconv.ParseInt(number, 10, 64)
	if err != nil || at <= 0 {
		return nil, false
	}
	return &metav1.Provenance{Time: at, Relayed: relayed}, true
}

// ProvenanceOf answers when a tag was last written, and by which way.
func ProvenanceOf(tag *metav1.Tag) *metav1.Provenance {
	return cmp.Or(tag.GetProvenance(), &metav1.Provenance{Time: tag.GetPushed().GetWallTime()})
}

// provenance is that of a write or deletion of a tag; nil where the wall time of the entry says all.
func (t *change) provenance(old *metav1.Tag) *metav1.Provenance {
	if t.system.GetVersion() < versionOfRemotes {
		return nil
	}
	given := t.env.GetProvenance()
	// A time far ahead would keep mirrors away from the tag for good.
	at := min(cmp.Or(given.GetTime(), t.wall), t.wall+hour)
	if old != nil {
		at = max(at, ProvenanceOf(old).GetTime()+1)
	}
	if given == nil && at == t.wall {
		return nil
	}
	return &metav1.Provenance{Time: at, Relayed: given.GetRelayed(), Source: given.GetSource()}
}

// JobImport is the value of HeaderJob in the requests of an import.
const JobImport = "import"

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
