package meta

import (
	"slices"

	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// addPulls adds the pulls that one node counted since its last report. It ignores pulls of manifests that have been
// deleted.
func (t *txn) addPulls(c *metav1.AddPulls) (*metav1.Result, error) {
	if err := checkLength("pulls", len(c.GetPulls())); err != nil {
		return nil, err
	}
	if c.GetLost() {
		t.markPullsLost()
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
		repository := t.useAlias(p.GetRepository(), p.GetCount())
		if !t.has(inRepository(nil, rangeManifest, repository, d)) || HiddenByRename(t.repository(repository)) {
			continue
		}
		row := t.pulls(repository, d)
		row.Count += p.GetCount()
		row.LastWallTime = t.wall
		if t.hasHistory() {
			row.LastTime, row.LastIndex = t.clock, t.index
		}
		t.put(inRepository(nil, rangePulls, repository, d), row)
		t.updateRenameCopy(repository, d)
		t.recordPulls(repository, d, p.GetCount())
		byProject[ProjectOf(repository)] += p.GetCount()
		n++
	}
	days{&t.change}.addPulls(byProject)
	return countResult(n, false), nil
}

// pulls returns the pull statistics of a manifest, or an empty row if there are none.
func (r *rows) pulls(repository string, d Digest) *metav1.Pulls {
	row := &metav1.Pulls{}
	r.read(inRepository(r.key[:0], rangePulls, repository, d), row)
	return row
}

// Pulls returns the pull statistics of a manifest. They are zero if it was never pulled or does not exist.
func (v *View) Pulls(repository string, d Digest) (*metav1.Pulls, error) {
	row := v.pulls(repository, d)
	return lookupResult(v, row, true, metav1.Noun_NOUN_MANIFEST, "")
}

// markPullsLost records that some pulls were not counted. All existing manifests then count as pulled now.
func (t *change) markPullsLost() {
	if t.hasHistory() {
		s := t.retentionState()
		s.PullsLost = t.stamp()
		t.put(prefixKey(nil, rangeRetentionState), s)
	}
}

// pullFacts provides lastPull with data about the manifests of one repository. Apply looks up each row, and a retention
// plan uses a table.
type pullFacts interface {
	children(Digest) []Digest
	// pullRow may return nil if there are no pulls.
	pullRow(Digest) *metav1.Pulls
	// pushedBy reports whether a manifest already existed at a log index.
	pushedBy(Digest, uint64) bool
}

// pullStamp has the cluster time and wall time of the last of several pulls, and the log index at which the last was recorded. The
// index is 0 if there was none.
type pullStamp struct {
	time, wall int64
	index      uint64
}

// add includes a manifest's row, which may be nil. An imported pull can be older than a pull with a lower index.
func (p *pullStamp) add(row *metav1.Pulls) {
	if row.GetLastIndex() == 0 {
		return
	}
	if p.index == 0 || row.GetLastTime() > p.time {
		p.time, p.wall = row.GetLastTime(), row.GetLastWallTime()
	}
	p.index = max(p.index, row.GetLastIndex())
}

// times returns the cluster time, or retention.Never, and the wall time.
func (p pullStamp) times() (clock, wall int64) {
	if p.index == 0 {
		return retention.Never, 0
	}
	return p.time, p.wall
}

// lostPull returns the last loss of pull counts as a pull of d, if d existed then. lost may be nil.
func lostPull(facts pullFacts, d Digest, lost *metav1.Stamp) pullStamp {
	if lost == nil || !facts.pushedBy(d, lost.GetIndex()) {
		return pullStamp{}
	}
	return pullStamp{lost.GetClusterTime(), lost.GetWallTime(), lost.GetIndex()}
}

// lastPull returns the last pull of an image or of one of its platforms. A loss of pull counts counts as a pull.
func lastPull(facts pullFacts, d Digest, lost *metav1.Stamp) pullStamp {
	last := lostPull(facts, d, lost)
	for _, d := range reachable([]Digest{d}, facts.children) {
		last.add(facts.pullRow(d))
	}
	return last
}

// repositoryRows implements pullFacts with individual lookups.
type repositoryRows struct {
	*rows
	repository string
}

func (r repositoryRows) children(d Digest) (out []Digest) {
	for _, child := range r.manifest(r.repository, d).GetChildren() {
		out = append(out, Digest(child))
	}
	return out
}

func (r repositoryRows) pullRow(d Digest) *metav1.Pulls { return r.pulls(r.repository, d) }

func (r repositoryRows) pushedBy(d Digest, index uint64) bool {
	return r.manifest(r.repository, d).GetPushed().GetIndex() <= index
}

// pullTable implements pullFacts with data from scans, which cost much less per row than lookups.
type pullTable struct {
	childrenOf map[Digest][]Digest
	pulls      map[Digest]*metav1.Pulls
	// pushed has the push index of the images whose tags were written after pull counts were lost. All other images
	// existed before the loss.
	pushed map[Digest]uint64
	// indexes counts the indexes that contain each manifest.
	indexes map[Digest]int
}

func (p *pullTable) children(d Digest) []Digest           { return p.childrenOf[d] }
func (p *pullTable) pullRow(d Digest) *metav1.Pulls       { return p.pulls[d] }
func (p *pullTable) pushedBy(d Digest, index uint64) bool { return p.pushed[d] <= index }

// ownPulls is a pullTable without the platforms that several indexes share.
type ownPulls struct{ *pullTable }

func (p ownPulls) children(d Digest) []Digest {
	return slices.DeleteFunc(slices.Clone(p.childrenOf[d]), func(child Digest) bool { return p.indexes[child] > 1 })
}

// pullTable reads the pull data for the images of the given tags.
func (s *throttledScan) pullTable(tags []*retention.Tag, lost *metav1.Stamp) *pullTable {
	p := &pullTable{map[Digest][]Digest{}, map[Digest]*metav1.Pulls{}, map[Digest]uint64{}, map[Digest]int{}}
	s.each(rangeChild, func(key, _ []byte) {
		child, index := cutDigest(key)
		p.childrenOf[Digest(index)] = append(p.childrenOf[Digest(index)], child)
		p.indexes[child]++
	})
	s.each(rangePulls, func(key, value []byte) {
		row := &metav1.Pulls{}
		s.r.decode(key, value, row)
		p.pulls[Digest(key)] = row
	})
	for i := 0; i < len(tags) && lost != nil && s.step(); i++ {
		if tags[i].Revision > lost.GetIndex() {
			p.pushed[Digest(tags[i].Image)] = 0
		}
	}
	if row := (&metav1.Manifest{}); len(p.pushed) > 0 {
		s.each(rangeManifest, func(key, value []byte) {
			if _, wanted := p.pushed[Digest(key)]; wanted && s.r.decode(key, value, row) {
				p.pushed[Digest(key)] = row.GetPushed().GetIndex()
			}
		})
	}
	return p
}
