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
	commands: []commandSpec{command(versionOfHistory, adminOfAll, withContents(quotas.setQuota))},
	ranges: []keyRange{
		{rangeShare, "share", restoreKeep},
		{rangeMeter, "meter", restoreKeep},
		{rangeQuota, "quota", restoreKeep},
	},
	actions: actionNames{metav1.Action_ACTION_SET_QUOTA: "quota.set"},
}

// EachProject stands for each project that has no quota of its own.
const EachProject = "*"

// maxLimit keeps sums of limits from overflowing.
const maxLimit = 1 << 60

// quotas keep the meters of projects, and judge by them (META-12).
type quotas struct{ *contents }

// quota answers what limits a project, nil if nothing does.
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

// meterAt is meter without what was uploaded in a grace that is over.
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

func (r *rows) overfull(project string) bool {
	limit := r.quota(project).GetHeld()
	return limit > 0 && r.meter(project).GetHeld() > limit
}

func (t quotas) putMeter(project string, m *metav1.Meter) {
	if key := nameKey(nil, rangeMeter, project); m.GetUsed() == 0 && m.GetHeld() == 0 && m.GetUnnamed() == 0 && m.GetForgiven() == 0 {
		t.del(key)
	} else {
		t.put(key, m)
	}
}

func (t quotas) setQuota(c *metav1.SetQuota) (*metav1.Result, error) {
	project, q := c.GetProject(), c.GetQuota()
	if project != EachProject && (len(project) > maxName || !isComponent(project)) {
		return nil, invalid(metav1.Noun_NOUN_PROJECT, "project: got %q, expected the part of a repository name before the first slash, or *", clip(project))
	}
	limits := []int64{q.GetBytes(), q.GetTags(), q.GetHeld(), q.GetUnnamed()}
	if slices.Min(limits) < 0 || slices.Max(limits) > maxLimit {
		return nil, invalid(metav1.Noun_NOUN_PROJECT, "quota: expected limits from 0, which is none, to 2^60")
	}
	switch key := nameKey(nil, rangeQuota, project); {
	case q != nil:
		t.put(key, q)
	case t.has(key):
		t.del(key)
	default:
		return nil, unknown(metav1.Noun_NOUN_PROJECT, "project %s: has no quota of its own", project)
	}
	t.event(&metav1.Event{
		Action:  metav1.Action_ACTION_SET_QUOTA,
		Subject: fmt.Sprintf("%s bytes=%d tags=%d held=%d unnamed=%d", project, q.GetBytes(), q.GetTags(), q.GetHeld(), q.GetUnnamed()),
	})
	return nil, nil
}

// share counts references and holds of a blob in or out of a project.
func (t quotas) share(project string, blob Digest, references, holds int64) {
	row := t.shareOf(project, blob)
	var used, held int64
	weigh := func(size int64) {
		if row.GetReferences() > 0 {
			used += size
		} else if row.GetHolds() > 0 {
			held += size
		}
	}
	if row.GetSize() == 0 {
		row.Size = t.blob(blob).GetSize()
	}
	weigh(-row.GetSize())
	row.References += references
	row.Holds += holds
	if weigh(row.GetSize()); used != 0 || held != 0 {
		m := t.meter(project)
		m.Used, m.Held = m.GetUsed()+used, m.GetHeld()+held
		t.putMeter(project, m)
	}
	if key := inRepository(t.key[:0], rangeShare, project, blob); row.GetReferences() == 0 && row.GetHolds() == 0 {
		t.del(key)
	} else {
		t.put(key, row)
	}
}

// reference counts a row of the references, as it stands in r, in or out.
func (t quotas) reference(r *rows, key []byte, n int64) {
	if blob, rest := cutDigest(key[1:]); r.counts(rest, blob) {
		repository, _ := cutName(rest)
		t.share(ProjectOf(repository), blob, n, 0)
	}
}

// meterWrites counts the references that the command has drawn and dropped, so no rule can forget to. Those that
// meterMore has not come to yet are left to it.
func (t quotas) meterWrites(before *rows) {
	end := t.system.GetUnmetered()
	if len(end) == 0 {
		end = oneRow(nil, rangeReference+1)
	}
	for _, w := range t.buf.within(oneRow(nil, rangeReference), end) {
		if had := before.has([]byte(w.key)); had && w.del {
			t.reference(before, []byte(w.key), -1)
		} else if !had && !w.del {
			t.reference(&t.rows, []byte(w.key), 1)
		}
	}
}

// meterMore counts the next references of an upgraded cluster, and answers how many.
func (t quotas) meterMore() (n int) {
	if len(t.system.GetUnmetered()) == 0 {
		return 0
	}
	system := proto.CloneOf(t.system)
	system.Unmetered = nil
	t.walk(t.system.GetUnmetered(), oneRow(nil, rangeReference+1), func(k, _ []byte) bool {
		if n == choreStep {
			system.Unmetered = bytes.Clone(k)
			return false
		}
		t.reference(&t.rows, k, 1)
		n++
		return true
	})
	t.putSystem(system)
	return n
}

// standing is the project of a repository as the command has it; without a quota, nothing of it.
func (t quotas) standing(repository string) Standing {
	if !t.remembers() || t.quota(ProjectOf(repository)) == nil {
		return Standing{}
	}
	return t.rows.standing(ProjectOf(repository), t.system, t.clock).in(repository)
}

// judge refuses a command that has taken a project beyond its quota. What adds nothing passes, however full that is.
func (t quotas) judge(before *rows, repository string) error {
	is := t.standing(repository)
	if is.Quota == nil {
		return nil
	}
	was := before.standing(is.Project, t.system, t.clock).in(repository)
	tags, limit := is.Tags-was.Tags, is.Quota.GetTags()
	if tags > 0 && limit > 0 && is.Tags > limit && is.Tags <= limit+max(limit, minSpareTags) {
		tags -= t.newSignatures(before, repository)
	}
	if err := was.admit(is.Used-was.Used, tags); err != nil || is.Used <= was.Used || is.Held < was.Held {
		return err
	}
	return was.admitBesideTrash(before, is.Used-was.Used)
}

// Signatures may take a project beyond its limit of tags by as many again, and by at least minSpareTags: refusing one would
// leave a release unsigned, and each platform may have its own.
const minSpareTags = 100

// newSignatures counts the fallback tags that the command has made for manifests that are there.
func (t quotas) newSignatures(before *rows, repository string) (n int64) {
	prefix := nameKey(nil, rangeTag, repository)
	for _, w := range t.buf.within(prefix, beyond(prefix)) {
		tag, _ := cutName([]byte(w.key[len(prefix):]))
		if subject := SubjectOfTag(tag); subject != "" && !w.del && !before.has([]byte(w.key)) && t.manifest(repository, subject) != nil {
			n++
		}
	}
	return n
}

// upload judges and counts more bytes of an upload, which then has size. d is empty while its digest is not known.
func (t quotas) upload(repository string, d Digest, size, more int64) error {
	s := t.standing(repository)
	if err := s.admitUpload(&t.rows, d, size, more); err != nil || s.unnamedLimit() == 0 {
		return err
	}
	m := t.meterAt(s.Project, t.system, t.clock)
	m.Unnamed += more
	t.putMeter(s.Project, m)
	return nil
}

// uploaded notes that the grace of a blob stands for bytes that upload has counted.
func (t quotas) uploaded(repository string, d Digest, size int64) {
	if t.meter(ProjectOf(repository)).GetUnnamed() == 0 {
		return
	}
	if row := t.grace(repository, d); row != nil {
		row.Unnamed = size
		t.put(ofBlob(nil, rangeGrace, d, repository), row)
	} else {
		t.named(repository, size) // a manifest had it already
	}
}

// named takes bytes off the unnamed ones.
func (t quotas) named(repository string, size int64) {
	if size <= 0 {
		return
	}
	if m := t.meter(ProjectOf(repository)); m.GetUnnamed() > 0 {
		m.Unnamed = max(0, m.GetUnnamed()-size)
		t.putMeter(ProjectOf(repository), m)
	}
}

// forgivenTimes the limit of unnamed bytes are forgiven within one grace. They lie in the store until garbage collection, so a
// client that repeats for ever must be stopped.
const forgivenTimes = 4

// forgive takes bytes of a push that was refused or cancelled off the unnamed ones, and answers how many.
func (t quotas) forgive(repository string, size int64) int64 {
	s := t.standing(repository)
	m := t.meterAt(s.Project, t.system, t.clock)
	if size = min(size, s.Unnamed, forgivenTimes*min(s.unnamedLimit(), maxLimit)-m.GetForgiven()); size <= 0 {
		return 0
	}
	m.Unnamed, m.Forgiven = m.GetUnnamed()-size, m.GetForgiven()+size
	t.putMeter(s.Project, m)
	t.mark(dueKey(t.now()+s.rest, nameKey(nil, rangeMeter, s.Project)))
	return size
}

// forgiveWaiting forgives the layers that wait in a repository for a manifest, among its first maxStep without one.
func (t quotas) forgiveWaiting(repository string) {
	prefix, n := nameKey(nil, rangeGraced, repository), 0
	t.scan(prefix, nil, func(k, _ []byte) bool {
		d := Digest(k[len(prefix):])
		if row := t.grace(repository, d); row.GetUnnamed() > 0 && t.clock-row.GetSince() < t.settings().GetGrace() {
			row.Unnamed -= t.forgive(repository, row.GetUnnamed())
			t.put(ofBlob(nil, rangeGrace, d, repository), row)
		}
		n++
		return n < maxStep
	})
}
