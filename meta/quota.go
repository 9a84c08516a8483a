package meta

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeShare byte = 0x48 // name project, digest blob -> Share
	rangeMeter byte = 0x49 // name project -> Meter
	rangeQuota byte = 0x4a // name project or * -> Quota
)

// quotaFeature declares the commands, key ranges and events of quotas.
var quotaFeature = feature{
	commands: []commandSpec{command(version6, adminOfAll, withContents(quotas.setQuota))},
	ranges: []keyRange{
		{rangeShare, "share", restoreKeep},
		{rangeMeter, "meter", restoreKeep},
		{rangeQuota, "quota", restoreKeep},
	},
	actions: actionNames{metav1.Action_ACTION_SET_QUOTA: "quota.set"},
}

// EachProject is the project name of the default quota, which applies to each project without its own.
const EachProject = "*"

// maxLimit keeps sums of limits from overflowing.
const maxLimit = 1 << 60

// quotas maintains the usage meters of projects and enforces their quotas (META-12).
type quotas struct{ tx *contents }

// quota returns the project's quota, or nil if it has none.
func (r *rows) quota(project string) *metav1.Quota {
	row := &metav1.Quota{}
	if !r.read(nameKey(r.key[:0], rangeQuota, project), row) && !r.read(nameKey(r.key[:0], rangeQuota, EachProject), row) {
		return nil
	}
	return row
}

func (r *rows) meter(project string) *metav1.Meter {
	row := &metav1.Meter{}
	r.read(nameKey(r.key[:0], rangeMeter, project), row)
	return row
}

// meterAt is like meter, but resets the unreferenced upload bytes if their grace period has ended.
func (r *rows) meterAt(project string, system *metav1.System, clock int64) *metav1.Meter {
	m := r.meter(project)
	if m.GetUnnamed()+m.GetForgiven() == 0 || clock-m.GetUnnamedSince() >= system.GetSettings().GetGrace() {
		m.Unnamed, m.Forgiven, m.UnnamedSince = 0, 0, clock
	}
	return m
}

func (r *rows) shareOf(project string, blob Digest) *metav1.Share {
	row := &metav1.Share{}
	r.read(inRepository(r.key[:0], rangeShare, project, blob), row)
	return row
}

// trashLimit returns the bytes that a project's trash may hold under a quota, or 0 if there is no limit.
func (r *rows) trashLimit(project string, q *metav1.Quota, system *metav1.System, clock int64) int64 {
	if q.GetHeld() > 0 && system.GetVersion() >= version12 && r.freezeKeepsTrash(project, clock-system.GetSkipped()) {
		return 2 * q.GetHeld()
	}
	return q.GetHeld()
}

func (r *rows) trashOverQuota(project string, system *metav1.System, clock int64) bool {
	limit := r.trashLimit(project, r.quota(project), system, clock)
	return limit > 0 && r.meter(project).GetHeld() > limit
}

func (t quotas) putMeter(project string, m *metav1.Meter) {
	if key := nameKey(nil, rangeMeter, project); m.GetUsed() == 0 && m.GetHeld() == 0 && m.GetUnnamed() == 0 && m.GetForgiven() == 0 {
		t.tx.del(key)
	} else {
		t.tx.put(key, m)
	}
}

func (t quotas) setQuota(c *metav1.SetQuota) (*metav1.Result, error) {
	project, q := c.GetProject(), c.GetQuota()
	if project != EachProject && (len(project) > maxName || !isComponent(project)) {
		return nil, invalid(metav1.Noun_NOUN_PROJECT,
			"project: got %q, expected the part of a repository name before the first slash, or *", clip(project))
	}
	limits := []int64{q.GetBytes(), q.GetTags(), q.GetHeld(), q.GetUnnamed()}
	if slices.Min(limits) < 0 || slices.Max(limits) > maxLimit {
		return nil, invalid(metav1.Noun_NOUN_PROJECT, "quota: expected limits from 0, which is none, to 2^60")
	}
	switch key := nameKey(nil, rangeQuota, project); {
	case q != nil:
		t.tx.put(key, q)
	case t.tx.has(key):
		t.tx.del(key)
	default:
		return nil, unknown(metav1.Noun_NOUN_PROJECT, "project %s: has no quota of its own", project)
	}
	t.tx.event(&metav1.Event{
		Action:  metav1.Action_ACTION_SET_QUOTA,
		Subject: fmt.Sprintf("%s bytes=%d tags=%d held=%d unnamed=%d", project, q.GetBytes(), q.GetTags(), q.GetHeld(), q.GetUnnamed()),
	})
	return nil, nil
}

// addShare adds to the number of references that a project has to a blob, from live manifests and from the trash, and
// updates the project's meter. The numbers may be negative.
func (t quotas) addShare(project string, blob Digest, references, holds int64) {
	row := t.tx.shareOf(project, blob)
	var used, held int64
	add := func(size int64) {
		if row.GetReferences() > 0 {
			used += size
		} else if row.GetHolds() > 0 {
			held += size
		}
	}
	if row.GetSize() == 0 {
		row.Size = t.tx.blob(blob).GetSize()
	}
	add(-row.GetSize())
	row.References += references
	row.Holds += holds
	add(row.GetSize())
	if used != 0 || held != 0 {
		m := t.tx.meter(project)
		m.Used, m.Held = m.GetUsed()+used, m.GetHeld()+held
		t.putMeter(project, m)
	}
	if key := inRepository(t.tx.key[:0], rangeShare, project, blob); row.GetReferences() == 0 && row.GetHolds() == 0 {
		t.tx.del(key)
	} else {
		t.tx.put(key, row)
	}
}

// countReference adds n, which is 1 or -1, for a row of rangeReference as it appears in r.
func (t quotas) countReference(r *rows, key []byte, n int64) {
	if blob, rest := cutDigest(key[1:]); r.isBlobReference(rest, blob) {
		repository, _ := cutName(rest)
		t.addShare(ProjectOf(repository), blob, n, 0)
	}
}

// meterWrites meters the references that the command has added and deleted, so that no handler can forget to. It skips
// references that backfillMeters has not reached yet.
func (t quotas) meterWrites(before *rows) {
	end := t.tx.system.GetUnmetered()
	if len(end) == 0 {
		end = prefixKey(nil, rangeReference+1)
	}
	for _, w := range t.tx.buf.within(prefixKey(nil, rangeReference), end) {
		if had := before.has([]byte(w.key)); had && w.del {
			t.countReference(before, []byte(w.key), -1)
		} else if !had && !w.del {
			t.countReference(&t.tx.rows, []byte(w.key), 1)
		}
	}
}

// backfillMeters meters the next batch of references that predate an upgrade, and returns their number.
func (t quotas) backfillMeters() (n int) {
	if len(t.tx.system.GetUnmetered()) == 0 {
		return 0
	}
	system := proto.CloneOf(t.tx.system)
	system.Unmetered = nil
	t.tx.scanRange(t.tx.system.GetUnmetered(), prefixKey(nil, rangeReference+1), func(k, _ []byte) bool {
		if n == cleanupStep {
			system.Unmetered = bytes.Clone(k)
			return false
		}
		t.countReference(&t.tx.rows, k, 1)
		n++
		return true
	})
	t.tx.putSystem(system)
	return n
}

// standing returns the usage and quota of a repository's project as the command sees them. It is zero if there is no
// quota.
func (t quotas) standing(repository string) Standing {
	if !t.tx.hasHistory() || t.tx.quota(ProjectOf(repository)) == nil {
		return Standing{}
	}
	return t.tx.rows.standing(ProjectOf(repository), t.tx.system, t.tx.clock).forRepository(repository)
}

// enforce rejects a command that has taken a project over its quota. A command that adds nothing passes, however full the
// project is.
func (t quotas) enforce(before *rows, repository string) error {
	current := t.standing(repository)
	if current.Quota == nil {
		return nil
	}
	old := before.standing(current.Project, t.tx.system, t.tx.clock).forRepository(repository)
	if err := checkMovedTrash(before, repository, old, current); err != nil && t.tx.tracksRenames() {
		return err
	}
	tags, limit := current.Tags-old.Tags, current.Quota.GetTags()
	if tags > 0 && limit > 0 && current.Tags > limit && current.Tags <= limit+max(limit, minSpareTags) {
		tags -= t.newSignatures(before, repository)
	}
	if err := old.admit(current.Used-old.Used, tags); err != nil || current.Used <= old.Used || current.Held < old.Held {
		return err
	}
	return old.checkTrashLimit(before, current.Used-old.Used)
}

// Signatures may exceed a project's tag limit by as much as the limit itself, and by at least minSpareTags. Rejecting a
// signature would leave a release unsigned, and each platform may have its own.
const minSpareTags = 100

// newSignatures counts the fallback tags that the command has created for existing manifests.
func (t quotas) newSignatures(before *rows, repository string) (n int64) {
	prefix := nameKey(nil, rangeTag, repository)
	for _, w := range t.tx.buf.within(prefix, prefixEnd(prefix)) {
		tag, _ := cutName([]byte(w.key[len(prefix):]))
		subject := SubjectOfTag(tag)
		if subject != "" && !w.del && !before.has([]byte(w.key)) && t.tx.manifest(repository, subject) != nil {
			n++
		}
	}
	return n
}

// chargeUpload checks and counts more bytes of an upload, whose total is then size. d is empty while the digest is
// unknown.
func (t quotas) chargeUpload(repository string, d Digest, size, more int64) error {
	s := t.standing(repository)
	if err := s.admitUpload(&t.tx.rows, d, size, more); err != nil || s.unreferencedLimit() == 0 {
		return err
	}
	m := t.tx.meterAt(s.Project, t.tx.system, t.tx.clock)
	m.Unnamed += more
	t.putMeter(s.Project, m)
	return nil
}

// recordUpload records in a blob's grace row the bytes that chargeUpload counted as unreferenced.
func (t quotas) recordUpload(repository string, d Digest, size int64) {
	if t.tx.meter(ProjectOf(repository)).GetUnnamed() == 0 {
		return
	}
	if row := t.tx.grace(repository, d); row != nil {
		row.Unnamed = size
		t.tx.put(blobRepositoryKey(nil, rangeGrace, d, repository), row)
	} else {
		t.markReferenced(repository, size) // a manifest already references the blob
	}
}

// markReferenced subtracts size from the project's unreferenced bytes.
func (t quotas) markReferenced(repository string, size int64) {
	if size <= 0 {
		return
	}
	if m := t.tx.meter(ProjectOf(repository)); m.GetUnnamed() > 0 {
		m.Unnamed = max(0, m.GetUnnamed()-size)
		t.putMeter(ProjectOf(repository), m)
	}
}

// maxRefundFactor limits the refunds within one grace period to this multiple of the limit on unreferenced bytes.
// Refunded bytes stay in the store until garbage collection, so a client that retries forever must be stopped.
const maxRefundFactor = 4

// refund subtracts the bytes of a rejected or canceled push from the unreferenced bytes, and returns the amount
// subtracted.
func (t quotas) refund(repository string, size int64) int64 {
	s := t.standing(repository)
	m := t.tx.meterAt(s.Project, t.tx.system, t.tx.clock)
	size = min(size, s.Unnamed, maxRefundFactor*min(s.unreferencedLimit(), maxLimit)-m.GetForgiven())
	if size <= 0 {
		return 0
	}
	m.Unnamed, m.Forgiven = m.GetUnnamed()-size, m.GetForgiven()+size
	t.putMeter(s.Project, m)
	t.tx.putEmpty(dueKey(t.tx.now()+s.resetIn, nameKey(nil, rangeMeter, s.Project)))
	return size
}

// refundUnreferenced refunds the layers in a repository that still await a manifest, among the first maxStep unreferenced
// blobs.
func (t quotas) refundUnreferenced(repository string) {
	prefix, n := nameKey(nil, rangeGraced, repository), 0
	t.tx.scan(prefix, nil, func(k, _ []byte) bool {
		d := Digest(k[len(prefix):])
		if row := t.tx.grace(repository, d); row.GetUnnamed() > 0 && t.tx.clock-row.GetSince() < t.tx.settings().GetGrace() {
			row.Unnamed -= t.refund(repository, row.GetUnnamed())
			t.tx.put(blobRepositoryKey(nil, rangeGrace, d, repository), row)
		}
		n++
		return n < maxStep
	})
}
