package meta

import (
	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// addPulls adds what one node counted since its last report. Pulls of what was
// deleted meanwhile are dropped.
func (t *txn) addPulls(c *metav1.AddPulls) (*metav1.Result, error) {
	if err := bounded("pulls", len(c.GetPulls())); err != nil {
		return nil, err
	}
	if c.GetLost() {
		t.losePulls()
	}
	var n int64
	byProject := map[string]int64{}
	for _, p := range c.GetPulls() {
		d, err := UnpackDigest(p.GetDigest())
		if err != nil {
			return nil, err
		}
		if p.GetCount() < 1 {
			return nil, invalid(metav1.Noun_NOUN_SIZE, "pulls: got a count of %d, expected at least 1", p.GetCount())
		}
		if !t.has(inRepository(nil, rangeManifest, p.GetRepository(), d)) {
			continue
		}
		row := t.pulls(p.GetRepository(), d)
		row.Count += p.GetCount()
		row.LastWallTime = t.wall
		if t.remembers() {
			row.LastTime, row.LastIndex = t.clock, t.index
		}
		t.put(inRepository(nil, rangePulls, p.GetRepository(), d), row)
		byProject[ProjectOf(p.GetRepository())] += p.GetCount()
		n++
	}
	days{&t.change}.addPulls(byProject)
	return counted(n, false), nil
}

// pulls answers the pulls of a manifest, zero if there are none.
func (r *rows) pulls(repository string, d Digest) *metav1.Pulls {
	row := &metav1.Pulls{}
	r.read(inRepository(r.key[:0], rangePulls, repository, d), row)
	return row
}

// Pulls is how often a manifest was pulled; zero when never, or when it is not there.
func (v *View) Pulls(repository string, d Digest) (*metav1.Pulls, error) {
	row := v.pulls(repository, d)
	return answer(v, row, true, metav1.Noun_NOUN_MANIFEST, "")
}

// losePulls notes that pulls went uncounted: all that is there counts as pulled now.
func (t *change) losePulls() {
	if t.remembers() {
		s := t.retentionState()
		s.PullsLost = t.stamp()
		t.put(oneRow(nil, rangeRetentionState), s)
	}
}

// pullFacts are what lastPull asks about the manifests of one repository. Apply looks them up, a plan has them in a table.
type pullFacts interface {
	children(Digest) []Digest
	// counted may answer nil for none.
	counted(Digest) *metav1.Pulls
	// pushedBy says whether a manifest was there at a log index.
	pushedBy(Digest, uint64) bool
}

// lastPull is the last that an image or one of its platforms had, or may have had when counts were lost. Its log index is 0 if
// there was none.
func lastPull(facts pullFacts, d Digest, lost *metav1.Stamp) (time int64, index uint64) {
	if lost != nil && facts.pushedBy(d, lost.GetIndex()) {
		time, index = lost.GetClusterTime(), lost.GetIndex()
	}
	for _, d := range reach([]Digest{d}, facts.children) {
		if row := facts.counted(d); row.GetLastIndex() > index {
			time, index = row.GetLastTime(), row.GetLastIndex()
		}
	}
	return time, index
}

// lookups has the facts of a repository one by one.
type lookups struct {
	*rows
	repository string
}

func (l lookups) children(d Digest) (out []Digest) {
	for _, child := range l.manifest(l.repository, d).GetChildren() {
		out = append(out, Digest(child))
	}
	return out
}

func (l lookups) counted(d Digest) *metav1.Pulls { return l.pulls(l.repository, d) }

func (l lookups) pushedBy(d Digest, index uint64) bool {
	return l.manifest(l.repository, d).GetPushed().GetIndex() <= index
}

// pullTable has them from scans: a row costs a scan a small part of what it costs a lookup.
type pullTable struct {
	below map[Digest][]Digest
	pulls map[Digest]*metav1.Pulls
	// pushed has the images of tags that were written after counts were lost. The others were there before.
	pushed map[Digest]uint64
}

func (p *pullTable) children(d Digest) []Digest           { return p.below[d] }
func (p *pullTable) counted(d Digest) *metav1.Pulls       { return p.pulls[d] }
func (p *pullTable) pushedBy(d Digest, index uint64) bool { return p.pushed[d] <= index }

// pullTable reads the facts about the images of these tags.
func (s *survey) pullTable(tags []*retention.Tag, lost *metav1.Stamp) *pullTable {
	p := &pullTable{map[Digest][]Digest{}, map[Digest]*metav1.Pulls{}, map[Digest]uint64{}}
	s.each(rangeChild, func(key, _ []byte) {
		child, index := cutDigest(key)
		p.below[Digest(index)] = append(p.below[Digest(index)], child)
	})
	s.each(rangePulls, func(key, value []byte) {
		row := &metav1.Pulls{}
		s.r.decode(key, value, row)
		p.pulls[Digest(key)] = row
	})
	for i := 0; i < len(tags) && lost != nil && s.goOn(); i++ {
		if tags[i].Revision > lost.GetIndex() {
			p.pushed[Digest(tags[i].Image)] = 0
		}
	}
	if row := (&metav1.Manifest{}); len(p.pushed) > 0 {
		s.each(rangeManifest, func(key, value []byte) {
			if _, asked := p.pushed[Digest(key)]; asked && s.r.decode(key, value, row) {
				p.pushed[Digest(key)] = row.GetPushed().GetIndex()
			}
		})
	}
	return p
}
