package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Mirrors reads mirrors and their progress. It is valid until its View is closed.
type Mirrors struct{ v *View }

// Mirrors returns the mirrors of the view.
func (v *View) Mirrors() Mirrors { return Mirrors{v} }

// All returns all mirrors, sorted by name.
func (m Mirrors) All() ([]*metav1.Mirror, error) { return m.v.mirrorsUnder(""), m.v.err }

// In returns the mirrors of a project, or all mirrors if project is empty, sorted by name.
func (m Mirrors) In(project string) ([]*metav1.Mirror, error) {
	return m.v.mirrorsUnder(namePrefix(project)), m.v.err
}

// Using returns the mirrors that use a remote, sorted by name.
func (m Mirrors) Using(remote string) (all []*metav1.Mirror, err error) {
	for _, name := range m.v.remoteUsersWith(remote, "mirror ") {
		all = append(all, m.v.mirror(name))
	}
	return all, m.v.err
}

// Resolve returns the full name of the caller's mirror that a name selects, which may lack its project.
func (m Mirrors) Resolve(rights policy.Rights, name string) (string, error) {
	return m.v.resolveName(mirrorKind, rights, name, func(full string) bool { _, err := m.Own(rights, full); return err == nil })
}

// Named returns a mirror, or nil if it does not exist.
func (m Mirrors) Named(name string) (*metav1.Mirror, error) { return m.v.mirror(name), m.v.err }

// Own returns a mirror if the caller administers its repositories, and otherwise KIND_UNKNOWN.
func (m Mirrors) Own(rights policy.Rights, name string) (*metav1.Mirror, error) {
	return m.v.ownMirror(rights, name)
}

// Cursor returns the position of the last event that a mirror has processed.
func (m Mirrors) Cursor(name string) (EventCursor, error) {
	row := &metav1.Cursor{}
	m.v.read(mirrorCursor(name), row)
	return positionOf(row), m.v.err
}

// Setbacks returns the failed tasks of a mirror, sorted by repository and reference.
func (m Mirrors) Setbacks(name string) ([]*metav1.Setback, error) {
	return m.v.mirrorFailures(name), m.v.err
}

// HasSetback reports whether a mirror has a failed task for a tag.
func (m Mirrors) HasSetback(name, repository, tag string) bool {
	return m.v.has(mirrorFailureKey(name, &metav1.MirrorTask{Repository: repository, Reference: tag}))
}

// QueuedDeletion returns the write time of a missing tag's deletion if a mirror has yet to replicate it, and otherwise nil.
func (m Mirrors) QueuedDeletion(repository, tag string) (*metav1.Provenance, error) {
	e, position := m.lastDeletion(repository, tag)
	isQueued := func(row *metav1.Mirror) bool {
		rule := row.GetRule()
		selects := (len(rule.GetTags()) == 0 || policy.MatchesTag(rule.GetTags(), tag)) && !policy.MatchesTag(rule.GetExceptTags(), tag)
		if !rule.GetDeletes() || position.Index <= row.GetDeletesAfter() || !selects || !m.Takes(row, repository) {
			return false
		}
		at, _ := m.Cursor(row.GetName()) // the error is kept in rows.err
		return at.Compare(position) < 0 || m.HasSetback(row.GetName(), repository, tag)
	}
	if e == nil || SubjectOfTag(tag) != "" || !slices.ContainsFunc(m.v.mirrorsUnder(""), isQueued) {
		return nil, m.v.err
	}
	return cmp.Or(e.GetProvenance(), &metav1.Provenance{Time: e.GetWallTime()}), m.v.err
}

// lastDeletion returns the event that ended a tag's last value, or nil unless a user requested that deletion.
func (m Mirrors) lastDeletion(repository, tag string) (deletion *metav1.Event, position EventCursor) {
	deleted, _ := m.v.History().Deleted(repository) // errors are kept in rows.err
	for _, l := range append(deleted, m.v.life(repository)) {
		if values, _, _ := m.v.History().Values(l, tag, nil, 1); len(values) > 0 {
			position.Index = max(position.Index, values[0].GetEnded().GetIndex())
		}
	}
	m.v.scan(indexKey(nil, rangeEvent, position.Index), nil, func(k, value []byte) bool {
		if e := (&metav1.Event{}); m.v.decode(k, value, e) && e.GetRepository() == repository && e.GetTag() == tag && AskedFor(e) {
			deletion = e
			_, position.N = cutPosition(k[1:])
		}
		return deletion == nil
	})
	return deletion, position
}

// Takes reports whether a mirror covers a repository. It never covers a pull-through cache, which may lack platforms and
// layers.
func (m Mirrors) Takes(row *metav1.Mirror, repository string) bool {
	return policy.Covers([]string{row.GetRule().GetRepositories()}, repository) && !isCached(m.v.repository(repository))
}

// Repositories lists at most n repositories that a mirror with a wildcard pattern covers, starting after the given name.
// It includes repositories that are being deleted or restored.
func (m Mirrors) Repositories(row *metav1.Mirror, after string, n int) (names []string, more bool, err error) {
	begin, _, _ := strings.Cut(row.GetRule().GetRepositories(), "*")
	prefix := append(prefixKey(nil, rangeRepository), begin...)
	return list(&m.v.rows, prefix, afterName(prefixKey(nil, rangeRepository), after), n, func(rest, _ []byte) (string, bool) {
		name := strings.TrimSuffix(begin+string(rest), "\x00")
		return name, m.Takes(row, name)
	})
}

// OnceNamed reports whether a digest is among the last thousand former values of a tag.
func (m Mirrors) OnceNamed(repository, tag string, d Digest) (bool, error) {
	values, _, err := m.v.History().Values(m.v.life(repository), tag, nil, maxStep)
	return slices.ContainsFunc(values, func(v Value) bool { return Digest(v.GetDigest()) == d }), err
}

// recentPull is how long after a pull a formerly tagged image may still be deployed.
const recentPull = 90 * units.Day

// UsedByDigest lists the digests of at most n images that have no tag, pin or index, after the given digest. An image with
// former tags must have a recent pull, and the patterns must not exclude it.
func (v *View) UsedByDigest(repository string, except []string, after string, n int) (digests []string, more bool, err error) {
	prefix := nameKey(nil, rangeManifest, repository)
	last, _ := ParseDigest(after) // empty for the first page
	return list(&v.rows, prefix, afterDigest(prefix, last), n, func(rest, _ []byte) (string, bool) {
		d, _ := cutDigest(rest)
		if v.InUse(repository, d) || len(v.manifest(repository, d).GetSubject()) > 0 {
			return "", false
		}
		pinned, _ := v.HasPin(repository, d) // errors are kept in rows.err
		tags, _ := v.TagsEver(repository, d)
		pulls := v.pulls(repository, d)
		isPulled := pulls.GetCount() > 0 && v.clock.GetWallTime()-pulls.GetLastWallTime() < recentPull
		isUsed := len(tags) == 0 || (isPulled && !v.Excludes(except, repository, d))
		return d.String(), !pinned && isUsed && v.evaluatorWith(nil, repository, 0).isImage(d)
	})
}

// Halted returns nil if a mirror may run. It returns KIND_PRECONDITION while the mirror or the cluster is paused, and
// KIND_DENIED while its creator lacks the permission to create it.
func (m Mirrors) Halted(row *metav1.Mirror) error { return m.v.Access().checkMirrorRunnable(row) }

// AskedFor reports whether an event is a tag deletion that a user requested, by name, by pattern or with its image or
// repository, here or in a cluster that replicates to this one. Deletions by retention rules, eviction, garbage collection
// or a restore are not.
func AskedFor(e *metav1.Event) bool {
	switch EventCause(e) {
	case CauseDelete, CauseBulkDelete, CauseReplication: // Tidy finishes the deletion of a repository if its sender has stopped
		return e.GetAction() == metav1.Action_ACTION_DELETE_TAG && (e.GetMethod() != "system" || e.GetActor() == "system:tidy")
	}
	return false
}

func (a Access) checkMirrorCreator(m *metav1.Mirror) error {
	rights, err := a.creatorRights(m.GetMaker(), m.GetRule().GetRepositories())
	owners := RemoteOwners(m.GetRule().GetRemote())
	if err == nil && !m.GetRule().GetPull() && !rights.Allows(policy.Administer, owners) {
		return fmt.Errorf("only an admin of %s can push with the credentials of remote %s", owners, m.GetRule().GetRemote())
	}
	return err
}

func (a Access) checkMirrorRunnable(m *metav1.Mirror) error {
	switch creatorErr := a.checkMirrorCreator(m); {
	case paused(a.system):
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_MIRROR,
			"the cluster was restored: unless this is a drill, run `pontoon cluster resume`")
	case m.GetPaused():
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_MIRROR,
			"it is paused until you run `pontoon replication resume %s`", m.GetName())
	case creatorErr != nil:
		_, reason := field.Split(creatorErr)
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_MIRROR,
			"its creator no longer has the required permissions: %s", reason)
	}
	return a.r.err
}

func (r *rows) mirror(name string) *metav1.Mirror {
	if row := (&metav1.Mirror{}); r.read(nameKey(nil, rangeMirror, name), row) {
		return row
	}
	return nil
}

func (r *rows) ownMirror(rights policy.Rights, name string) (*metav1.Mirror, error) {
	if m := r.mirror(name); r.err != nil || (m != nil && rights.Allows(policy.Administer, m.GetRule().GetRepositories())) {
		return m, r.err
	}
	return nil, unknown(metav1.Noun_NOUN_MIRROR, "replication rule %.80q: not found in your projects: see `pontoon replication list`", name)
}

func (r *rows) mirrorsUnder(prefix string) (all []*metav1.Mirror) {
	r.scan(append(prefixKey(nil, rangeMirror), prefix...), nil, func(k, value []byte) bool {
		all = append(all, &metav1.Mirror{})
		return r.decode(k, value, all[len(all)-1])
	})
	return all
}

func (r *rows) mirrorFailures(name string) (all []*metav1.Setback) {
	r.scan(nameKey(nil, rangeMirrorFailure, name), nil, func(k, value []byte) bool {
		all = append(all, &metav1.Setback{})
		return r.decode(k, value, all[len(all)-1])
	})
	return all
}
