package meta

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A pull-through cache with a minimum age stores a new manifest at once, so that it can be scanned, but serves it only
// after it has been admitted (META-21). Admission is a write, because the time of a View lags while the cluster is idle.
// A manifest without a row in rangeSighting was fetched without a minimum age, and counts as admitted.

const (
	maxMinAge = 365 * units.Day
	// sightingLifetime is how long a sighting outlasts the eviction of its manifest. Without it, an image that is pulled
	// less often than it is evicted would never reach its minimum age.
	sightingLifetime = 400 * units.Day
	// maxLayerUsers limits the manifests that are checked for one layer.
	maxLayerUsers = 1000
	// helmConfigType marks a Helm chart, which is installed even if it claims to be attached to an image.
	helmConfigType = "application/vnd.cncf.helm.config.v1+json"
)

func mayReleaseImage(t accounts, c *metav1.ReleaseImage) error {
	if err := t.may(policy.Administer, c.GetRepository()); err != nil {
		return err
	}
	return t.may(policy.Administer, cmp.Or(t.tx.proxyOf(c.GetRepository()).GetRepositories(), c.GetRepository()))
}

// ages applies the minimum age of a cache to one repository.
type ages struct {
	repositoryRows
	system *metav1.System
	// minAge is 0 if the repository has no minimum age. now is the time for deadlines, and wall is the wall time of now.
	minAge, now, wall int64
}

func (t *change) ages(repository string) ages {
	a := ages{repositoryRows: repositoryRows{&t.rows, repository}, system: t.system, now: t.now(), wall: t.wall}
	if t.system.GetVersion() >= version10 {
		a.minAge = t.proxyOf(repository).GetMinAge()
	}
	return a
}

// ages accepts a nil from, which has no minimum age.
func (p Proxies) ages(from *Proxied) ages {
	if from == nil {
		return ages{}
	}
	return ages{repositoryRows{&p.v.rows, from.Repository}, p.v.system, from.Proxy.GetMinAge(), p.v.now(), p.v.WallTime()}
}

func (r *rows) sighting(repository string, d Digest) *metav1.ProxySighting {
	if row := (&metav1.ProxySighting{}); r.read(inRepository(nil, rangeSighting, repository, d), row) {
		return row
	}
	return nil
}

// firstSeen returns the earliest sighting of a manifest and of the indexes that contain it. admitted is true if any of
// them is admitted, so a platform waits no longer than its index.
func (a ages) firstSeen(d Digest) (since int64, admitted bool) {
	if a.minAge == 0 {
		return 0, true
	}
	if own := a.sighting(a.repository, d); own.GetAdmitted() || (own == nil && a.manifest(a.repository, d) != nil) {
		return own.GetSince(), true
	}
	since = a.now
	for _, each := range walkRelatives(d, func(from Digest, n int) []Digest { return a.parents(a.repository, from, n) }).all {
		switch row := a.sighting(a.repository, each); {
		case row.GetAdmitted(), row == nil && each != d:
			return since, true
		case row != nil:
			since = min(since, row.GetSince())
		}
	}
	return since, false
}

// remaining returns how long a manifest must still wait. It is 0 if the manifest is admitted or old enough.
func (a ages) remaining(d Digest) int64 {
	since, admitted := a.firstSeen(d)
	if admitted {
		return 0
	}
	return max(since+a.minAge-a.now, 0)
}

// isDue reports whether a manifest has probably reached the minimum age at a wall time. Only Apply can be sure.
func (a ages) isDue(d Digest, wall int64) bool { return a.remaining(d) <= max(wall-a.wall, 0) }

// isExempt reports whether a manifest only describes another image, as a signature or an SBOM does. An ordinary tag
// never gets this exemption, because the upstream decides what a manifest claims to be.
func (a ages) isExempt(d Digest) bool {
	if a.manifest(a.repository, d) == nil {
		return false
	}
	ev := &evaluator{rows: a.rows, system: a.system, repository: a.repository}
	var m outline
	if json.Unmarshal(ev.body(d), &m) != nil { // a large body is in the object store
		return ev.nature(d) == natureStatement
	}
	if m.Config != nil && m.Config.MediaType == helmConfigType {
		return false
	}
	underFallbackTag := slices.ContainsFunc(a.tagsOf(a.repository, d, 1), func(tag string) bool {
		return SubjectOfTag(tag) != "" && (!isSelfTag(tag, d) || a.system.GetVersion() < version12)
	})
	return ev.isAttachment(d) || (underFallbackTag && !ev.disguised(d))
}

// until returns the wall time at which a manifest reaches the minimum age, rounded up to a second.
func (a ages) until(d Digest) int64 {
	return (a.wall + a.remaining(d) + units.Second - 1) / units.Second * units.Second
}

// denial returns the error for a manifest that is waiting. The time comes first, because clients truncate messages.
func (a ages) denial(d Digest) *Error {
	return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY,
		"minimum age: this image is new and cannot be pulled until %s (%s after the cache first saw it). "+
			"An admin can release it early: see `pontoon cache waiting`",
		units.Time(a.until(d)), units.Duration(a.minAge))
}

// checkManifests rejects the copy of manifests that are waiting.
func (a ages) checkManifests(manifests [][]byte) error {
	for _, packed := range manifests {
		if d := Digest(packed); a.remaining(d) > 0 && a.manifest(a.repository, d) != nil && !a.isExempt(d) {
			return a.denial(d)
		}
	}
	return nil
}

// checkLayer rejects a layer that only waiting manifests of the repository reference.
func (a ages) checkLayer(layer Digest) error {
	if a.minAge == 0 {
		return nil
	}
	var waiting Digest
	allowed, checked := false, 0
	for _, links := range []byte{rangeReference, rangeAbsent} {
		prefix := blobRepositoryKey(nil, links, layer, a.repository)
		a.scan(prefix, nil, func(k, _ []byte) bool {
			if d := Digest(k[len(prefix):]); a.remaining(d) == 0 || a.isExempt(d) {
				allowed = true
			} else {
				waiting = d
			}
			checked++
			return !allowed && checked < maxLayerUsers
		})
	}
	if allowed || waiting == "" {
		return nil
	}
	return a.denial(waiting)
}

// recordSighting starts the wait of a manifest that a cache has just fetched, unless the cache has evicted or admitted it
// before. The wait of a deleted manifest starts again, so that its tag still skips it after a pull by digest.
func (t *change) recordSighting(repository string, d Digest) {
	if !t.fetching() || t.ages(repository).minAge == 0 {
		return
	}
	t.updateSighting(repository, d, func(row *metav1.ProxySighting) {
		if !row.GetEvicted() && !row.GetAdmitted() {
			row.Since, row.WallTime = t.now(), t.wall
		}
		row.Evicted = false
	})
}

// updateSighting changes or creates a sighting, and extends its lifetime.
func (t *change) updateSighting(repository string, d Digest, update func(*metav1.ProxySighting)) {
	key, row := inRepository(nil, rangeSighting, repository, d), t.sighting(repository, d)
	if row == nil {
		row = &metav1.ProxySighting{Since: t.now(), WallTime: t.wall}
		t.postpone(cleanupTask{key: slices.Clone(key)}, t.now()+sightingLifetime)
	}
	row.Expires = t.now() + sightingLifetime
	update(row)
	t.put(key, row)
}

// markAdmitted admits a manifest that has a sighting.
func (t *change) markAdmitted(repository string, d Digest) {
	if row := t.sighting(repository, d); row != nil && !row.GetAdmitted() {
		t.updateSighting(repository, d, func(row *metav1.ProxySighting) { row.Admitted = true })
	}
}

// recordEviction preserves the age of an image's manifests, including the age that platforms inherit from their index.
func (t *change) recordEviction(repository string, members []Digest) {
	a := t.ages(repository)
	if a.minAge == 0 {
		return
	}
	for _, d := range members {
		since, admitted := a.firstSeen(d)
		t.updateSighting(repository, d, func(row *metav1.ProxySighting) { row.Since, row.Admitted, row.Evicted = since, admitted, true })
	}
}

// keepAdmitted records that a manifest which retention is deleting was cached before the minimum age was set. Otherwise the
// next pull would start a wait, which undoing the deletion does not end.
func (t *txn) keepAdmitted(repository string, d Digest) {
	byRetention := t.cause.GetEnding() == metav1.Ending_ENDING_RETENTION
	if byRetention && t.system.GetVersion() >= version12 && t.ages(repository).minAge > 0 && t.sighting(repository, d) == nil {
		t.updateSighting(repository, d, func(row *metav1.ProxySighting) { row.Admitted = true })
	}
}

// expireSighting is the cleanup task of a sighting.
func (t *change) expireSighting(key []byte) {
	repository, rest := cutName(key[1:])
	switch expires := t.sighting(repository, Digest(rest)).GetExpires(); {
	case expires > t.now():
		t.postpone(cleanupTask{key: key}, expires)
	case t.manifest(repository, Digest(rest)) != nil:
		t.postpone(cleanupTask{key: key}, t.now()+sightingLifetime)
	default:
		t.del(key)
	}
}

// admitImage admits a manifest that has reached the minimum age.
func (t *txn) admitImage(c *metav1.AdmitImage) (*metav1.Result, error) {
	d, err := UnpackDigest(c.GetDigest())
	if err != nil {
		return nil, err
	}
	if a := t.ages(c.GetRepository()); a.remaining(d) > 0 {
		return nil, a.denial(d)
	}
	t.markAdmitted(c.GetRepository(), d)
	return nil, nil
}

// releaseImage admits a manifest early.
func (t *txn) releaseImage(c *metav1.ReleaseImage) (*metav1.Result, error) {
	repository := c.GetRepository()
	d, err := UnpackDigest(c.GetDigest())
	if err := cmp.Or(err, ParseRepository(repository)); err != nil {
		return nil, err
	}
	a := t.ages(repository)
	if a.minAge == 0 || (t.sighting(repository, d) == nil && t.manifest(repository, d) == nil) {
		return nil, notWaiting(repository + "@" + d.String())
	}
	if _, admitted := a.firstSeen(d); admitted {
		return nil, nil
	}
	t.event(&metav1.Event{
		Action:     metav1.Action_ACTION_RELEASE_IMAGE,
		Repository: repository,
		After:      d.Bytes(),
		Subject:    "was due " + units.Time(a.until(d)),
	})
	t.markAdmitted(repository, d)
	return nil, nil
}

func notWaiting(image string) *Error {
	return unknown(metav1.Noun_NOUN_MANIFEST,
		"%s is not waiting for a minimum age: the wait starts with the first attempt to pull it; see `pontoon cache waiting`", image)
}

// Wait is the effect of a minimum age on the pull of a manifest. The zero value allows the pull.
type Wait struct {
	// Denial is set if the manifest is not admitted. Due is true if AdmitImage would probably succeed.
	Denial error
	Due    bool
	// TagCanMove is true if a newer digest of the requested tag has reached the minimum age or was released.
	TagCanMove bool
}

// Wait evaluates the minimum age for a pull at a wall time. tag is empty for a pull by digest. from may be nil.
func (p Proxies) Wait(from *Proxied, tag string, d Digest, wall int64) (w Wait, err error) {
	a := p.ages(from)
	if a.minAge == 0 {
		return w, nil
	}
	ordinaryTag := tag != "" && SubjectOfTag(tag) == ""
	if _, admitted := a.firstSeen(d); !admitted && (ordinaryTag || !a.isExempt(d)) {
		w.Denial, w.Due = a.denial(d), a.isDue(d, wall)
	}
	w.TagCanMove = ordinaryTag && len(a.dueDigests(tag, wall)) > 0
	return w, p.v.err
}

// CheckLayerAge returns KIND_DENIED for a layer that belongs only to images that are waiting. from may be nil.
func (p Proxies) CheckLayerAge(from *Proxied, d Digest) error {
	err := p.ages(from).checkLayer(d)
	return cmp.Or(p.v.err, err)
}

// WaitingImage is an image that has not reached the minimum age of its cache.
type WaitingImage struct {
	Repository string
	Digest     Digest
	// Tags are the upstream's tags that had this digest.
	Tags []string
	// Seen and Until are wall times.
	Seen, Until int64
}

// Waiting lists at most n images that are waiting at a wall time, in the repositories that start with prefix and that
// visible accepts. It omits platforms and signatures.
func (p Proxies) Waiting(
	prefix string, visible func(repository string) bool, wall int64, n int,
) (images []WaitingImage, more bool, err error) {
	var a ages
	var current string
	var tags map[Digest][]string
	return list(&p.v.rows, append(prefixKey(nil, rangeSighting), prefix...), nil, n, func(rest, value []byte) (WaitingImage, bool) {
		name, packed := cutName(rest)
		repository, d, row := prefix+name, Digest(packed), &metav1.ProxySighting{}
		if !p.v.decode(rest, value, row) || row.GetAdmitted() || !visible(repository) {
			return WaitingImage{}, false
		}
		if repository != current {
			from, _ := p.Of(repository) // a repository that is no longer allowed has nothing to wait for
			a, current, tags = p.ages(from), repository, nil
		}
		if a.minAge == 0 || a.isDue(d, wall) || a.wasDeleted(d) {
			return WaitingImage{}, false
		}
		if tags == nil {
			tags = a.upstreamTagsByDigest()
		}
		own := len(tags[d]) > 0 || (len(a.parents(repository, d, 1)) == 0 && !a.isExempt(d))
		return WaitingImage{repository, d, tags[d], row.GetWallTime(), a.until(d)}, own
	})
}

// wasDeleted reports whether a user has deleted a manifest from the cache.
func (a ages) wasDeleted(d Digest) bool {
	return a.manifest(a.repository, d) == nil && !a.sighting(a.repository, d).GetEvicted()
}
