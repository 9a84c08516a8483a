package meta

import (
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// What keeps a manifest in a repository: a tag, a pin, a freeze, an index that names it, a subject that lives there, or a confirmation
// (GC-8) or a pull within the grace. A referrer whose subject is not there is kept too, unless the subject was here once and left
// longer ago than the grace: one that never came may still come. For that the departure of a subject that
// leaves referrers behind is noted, from version 3 on, until it comes back or the last of them goes.
//
// From version 4 on a referrer with a tag of its own keeps its subject: what is served with a tag names it. One without
// a tag does not, or the two would keep each other for ever; nor does one that only an index names, since that is how
// clients without a list of referrers keep one, under a tag that nobody deletes with the subject.
//
// Such fallback tags go with a subject that is collected, since no rule of retention can name them. They do so only where the
// trash holds them: a cluster that was upgraded and has no window loses no tag to garbage collection, as before.

// depart notes that a manifest left the repository, if it has referrers there.
func (t *contents) depart(repository string, d Digest) {
	if t.system.GetVersion() < versionOfGC || !t.any(inRepository(nil, rangeReferrer, repository, d)) {
		return
	}
	t.put(inRepository(nil, rangeDeparted, repository, d), &metav1.Departed{Since: t.clock})
}

// arrive forgets that a manifest had left.
func (t *contents) arrive(repository string, d Digest) {
	if t.system.GetVersion() < versionOfGC {
		return
	}
	if key := inRepository(nil, rangeDeparted, repository, d); t.has(key) {
		t.del(key)
	}
}

// unfollowed forgets the departure of a subject once no referrer of it is left.
func (t *contents) unfollowed(repository string, subject Digest) {
	if subject != "" && !t.any(inRepository(nil, rangeReferrer, repository, subject)) {
		t.arrive(repository, subject)
	}
}

// WhyUntagged says why a manifest may go: no tag and no index names it.
type WhyUntagged struct {
	// Confirmed is when somebody who may push was last told of it, cluster time.
	Confirmed int64
	// Subject is what it refers to and follows; empty if it refers to nothing. It left at Departed, cluster time.
	Subject  Digest
	Departed int64
	// Signed says that fallback tags go with it.
	Signed bool
}

// String says it to a person.
func (w WhyUntagged) String() string {
	why := "no tag and no index names it"
	if w.Subject != "" {
		why += ", and its subject " + w.Subject.String() + " is gone"
	}
	if w.Signed {
		why += "; the tags of its signatures go with it"
	}
	return why
}

// maxReferrals is how far a chain of referrers is followed: a signature of a signature of an image has two. What is
// referred to from further away is kept.
const maxReferrals = 8

// followed says whether a tagged manifest refers to the subject, or to one that refers to it.
func (r *rows) followed(repository string, subject Digest, far int) (kept bool) {
	prefix := inRepository(nil, rangeReferrer, repository, subject)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		_, rest := cutName(k[len(prefix):])
		d, _ := cutDigest(rest)
		kept = far == maxReferrals || r.any(inRepository(nil, rangeTagged, repository, d)) || r.followed(repository, d, far+1)
		return !kept
	})
	return kept
}

// untagged says whether a manifest may go at cluster time clock (GC-3, GC-8), and why.
func (r *rows) untagged(repository string, d Digest, row *metav1.Manifest, clock int64, system *metav1.System) (why WhyUntagged, goes bool) {
	grace := system.GetSettings().GetGrace()
	why = WhyUntagged{Confirmed: row.GetConfirmed(), Subject: Digest(row.GetSubject())}
	if clock-row.GetConfirmed() < grace ||
		r.any(inRepository(nil, rangeTagged, repository, d)) || r.any(inRepository(nil, rangeChild, repository, d)) ||
		system.GetVersion() >= versionOfLinks && r.followed(repository, d, 1) ||
		(pins{r, repository, clock - system.GetSkipped()}).keep(false, d) != nil || r.freeze(repository, clock-system.GetSkipped()) != nil ||
		r.proxyOf(repository) != nil { // which evicts by last use, and is often pulled from by digest
		return why, false
	}
	if system.GetVersion() >= versionOfSafeguards && r.usedWithin(repository, d, clock, grace) {
		return why, false
	}
	if why.Subject == "" {
		return why, true
	}
	var left metav1.Departed
	if r.has(inRepository(nil, rangeManifest, repository, why.Subject)) ||
		!r.read(inRepository(nil, rangeDeparted, repository, why.Subject), &left) {
		return why, false
	}
	why.Departed = left.GetSince()
	return why, clock-why.Departed >= grace
}

// deleteUntagged removes those of the named manifests that nothing keeps at this index. What they needed keeps a grace
// from now: a HEAD of it renewed nothing while they were there (GC-8).
func (t *txn) deleteUntagged(c *metav1.DeleteUntagged) (*metav1.Result, error) {
	if err := bounded("manifests", len(c.GetDigests())); err != nil {
		return nil, err
	}
	digests, err := unpackAll(c.GetDigests())
	if err != nil {
		return nil, err
	}
	repository := c.GetRepository()
	if err := t.pushable(repository); err != nil {
		return nil, err
	}
	cycle := cycles{&t.contents}
	run, err := cycle.runs(c.GetCycle())
	if err != nil {
		return nil, err
	}
	if !run.GetRunning().GetUntagged() {
		return nil, conflict(metav1.Noun_NOUN_CYCLE, "cycle %d: leaves untagged manifests alone", c.GetCycle())
	}
	var n, work int64
	defer func() { cycle.countInCycle(run, &metav1.CycleCount{UntaggedManifests: n}) }()
	for i, d := range digests {
		row := t.manifest(repository, d)
		if row == nil {
			continue
		}
		if _, goes := t.untagged(repository, d, row, t.clock, t.system); !goes {
			continue
		}
		t.dropManifest(repository, d, row, true)
		t.event(&metav1.Event{Action: metav1.Action_ACTION_DELETE_MANIFEST, Repository: repository, Before: d.Bytes()})
		if Window(t.system, repository, "") > 0 {
			t.dropFallbackTags(repository, d, t.letGo)
		}
		n++
		if work += int64(weight(row)); work >= maxStep {
			return counted(n, i+1 < len(digests)), nil
		}
	}
	return counted(n, false), nil
}

// UntaggedCursor is where a search for untagged manifests goes on; zero begins.
type UntaggedCursor struct {
	Repository string
	Digest     Digest
}

// UntaggedManifest is a manifest that DeleteUntagged would remove at the view's index.
type UntaggedManifest struct {
	Repository string
	Digest     Digest
	*metav1.Manifest
	Why WhyUntagged
	// Held says that it would go into the trash, which keeps its layers.
	Held bool
}

// Untagged finds the manifests that nothing keeps, in (repository, digest) order above after: at most limit of them,
// among at most visit manifests. next is where to go on unless done; visited is how many were looked at. Repositories
// that are being deleted are passed over.
func (v *View) Untagged(after UntaggedCursor, limit, visit int) (rows []UntaggedManifest, next UntaggedCursor, done bool, visited int64, err error) {
	low := oneRow(nil, rangeManifest)
	if after != (UntaggedCursor{}) {
		low = beyond(inRepository(nil, rangeManifest, after.Repository, after.Digest))
	}
	manifests, more := ahead(v, low, visit)
	s := keeping{view: v, tagged: alongside(v, rangeTagged, manifests), children: alongside(v, rangeChild, manifests)}
	next = after
	for ; int(visited) < len(manifests) && len(rows) < limit && v.err == nil; visited++ {
		row, goes := s.judge(manifests[visited])
		next = UntaggedCursor{row.Repository, row.Digest}
		if goes {
			rows = append(rows, row)
		}
	}
	done = !more && int(visited) == len(manifests)
	s.tagged.close()
	s.children.close()
	if v.err != nil {
		return nil, after, false, 0, v.err
	}
	return rows, next, done, visited, nil
}

// keeping merges the manifests with what keeps them.
type keeping struct {
	view             *View
	tagged, children *cursor
	// prefix is reused.
	prefix []byte
}

// judge is the decision of DeleteUntagged on the manifest with that key; the cursors spare it most lookups.
func (s *keeping) judge(key string) (out UntaggedManifest, goes bool) {
	v := s.view
	repository, digest, _ := strings.Cut(key, "\x00")
	out.Repository, out.Digest = repository, Digest(digest)
	if s.kept(s.tagged, rangeTagged, key) || s.kept(s.children, rangeChild, key) ||
		v.visible(out.Repository, metav1.Noun_NOUN_REPOSITORY) != nil {
		return out, false
	}
	if out.Manifest = v.manifest(out.Repository, out.Digest); out.Manifest == nil {
		return out, false
	}
	out.Why, goes = v.untagged(out.Repository, out.Digest, out.Manifest, v.ClusterTime(), v.system)
	if goes && v.system.GetVersion() < versionOfSafeguards { // Apply does not check pulls yet
		goes = !v.usedWithin(out.Repository, out.Digest, v.ClusterTime(), v.settings().GetGrace())
	}
	if goes {
		held := Window(v.system, out.Repository, "") > 0
		out.Held = held && out.Why.Subject != "" || v.any(v.life(out.Repository).key(rangeClaim, out.Digest))
		out.Why.Signed = held && len(v.fallbackTags(v.rules, out.Repository, out.Digest)) > 0
	}
	return out, goes
}

// kept says whether the range has a row of the manifest whose key is given.
func (s *keeping) kept(c *cursor, r byte, key string) bool {
	s.prefix = append(append(s.prefix[:0], r), key...)
	return c.within(s.prefix)
}
