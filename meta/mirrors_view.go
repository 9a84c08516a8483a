package meta

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Mirrors reads what the state knows of them. It is valid as long as its View.
type Mirrors struct{ v *View }

// Mirrors answers that part of the View.
func (v *View) Mirrors() Mirrors { return Mirrors{v} }

// All answers them by name.
func (m Mirrors) All() ([]*metav1.Mirror, error) { return m.v.mirrorsUnder(""), m.v.err }

// Named looks one up; nil if it is not there.
func (m Mirrors) Named(name string) (*metav1.Mirror, error) { return m.v.mirror(name), m.v.err }

// Own looks one up for an admin of its repositories. To others it is KIND_UNKNOWN.
func (m Mirrors) Own(rights policy.Rights, name string) (*metav1.Mirror, error) {
	return m.v.ownMirror(rights, name)
}

// Cursor answers the last event that one is done with.
func (m Mirrors) Cursor(name string) (EventCursor, error) {
	row := &metav1.Cursor{}
	m.v.read(mirrorCursor(name), row)
	return placeOf(row), m.v.err
}

// Setbacks answers those of one, by repository and reference.
func (m Mirrors) Setbacks(name string) ([]*metav1.Setback, error) { return m.v.setbacks(name), m.v.err }

// HasSetback says whether one has failed on a tag.
func (m Mirrors) HasSetback(name, repository, tag string) bool {
	return m.v.has(setbackKey(name, &metav1.MirrorTask{Repository: repository, Reference: tag}))
}

// Takes says whether a repository is one of a mirror's. What a proxy has fetched is not: it may lack platforms and layers.
func (m Mirrors) Takes(row *metav1.Mirror, repository string) bool {
	return policy.Covers([]string{row.GetRule().GetRepositories()}, repository) && !fetched(m.v.repository(repository))
}

// Repositories lists at most n that a mirror with a wildcard takes, above after. Those that are hidden are among them.
func (m Mirrors) Repositories(row *metav1.Mirror, after string, n int) (names []string, more bool, err error) {
	begin, _, _ := strings.Cut(row.GetRule().GetRepositories(), "*")
	return list(&m.v.rows, append(oneRow(nil, rangeRepository), begin...), afterName(oneRow(nil, rangeRepository), after), n, func(rest, _ []byte) (string, bool) {
		name := strings.TrimSuffix(begin+string(rest), "\x00")
		return name, m.Takes(row, name)
	})
}

// OnceNamed says whether a digest is among the last thousand former values of a tag.
func (m Mirrors) OnceNamed(repository, tag string, d Digest) (bool, error) {
	values, _, err := m.v.History().Values(m.v.life(repository), tag, nil, maxStep)
	return slices.ContainsFunc(values, func(v Value) bool { return Digest(v.GetDigest()) == d }), err
}

// Halted answers nil for one that may copy. Else it refuses: as KIND_PRECONDITION while it or the cluster is paused, as
// KIND_DENIED while its maker could not make it again.
func (m Mirrors) Halted(row *metav1.Mirror) error { return m.v.Access().halted(row) }

// AskedFor says whether an event is the deletion of a tag that somebody asked for. Retention, eviction, garbage collection
// and restores delete too.
func AskedFor(e *metav1.Event) bool {
	forEver := errand{cause: &metav1.Cause{ForEver: true}}.purpose()
	return e.GetAction() == metav1.Action_ACTION_DELETE_TAG && e.GetMethod() != "system" && (e.GetSubject() == "" || e.GetSubject() == forEver)
}

func (a Access) halted(m *metav1.Mirror) error {
	rights, ended := a.ofMaker(m.GetMaker(), m.GetRule().GetRepositories())
	if owners := RemoteOwners(m.GetRule().GetRemote()); ended == nil && !m.GetRule().GetPull() && !rights.Allows(policy.Administer, owners) {
		ended = fmt.Errorf("only an admin of %s can push with the credentials of remote %s", owners, m.GetRule().GetRemote())
	}
	switch {
	case paused(a.system):
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_MIRROR, "the cluster was restored: unless this is a drill, run `pontoon cluster resume`")
	case m.GetPaused():
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_MIRROR, "it is paused until you run `pontoon mirror resume %s`", m.GetName())
	case ended != nil:
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_MIRROR, "its creator no longer has the required permissions: %s", strings.TrimPrefix(ended.Error(), "authentication required: "))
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
	if m := r.mirror(name); r.err != nil || m != nil && rights.Allows(policy.Administer, m.GetRule().GetRepositories()) {
		return m, r.err
	}
	return nil, unknown(metav1.Noun_NOUN_MIRROR, "mirror %.80q: not found in your projects: see `pontoon mirror list`", name)
}

func (r *rows) mirrorsUnder(prefix string) (all []*metav1.Mirror) {
	r.scan(append(oneRow(nil, rangeMirror), prefix...), nil, func(k, value []byte) bool {
		all = append(all, &metav1.Mirror{})
		return r.decode(k, value, all[len(all)-1])
	})
	return all
}

func (r *rows) setbacks(name string) (all []*metav1.Setback) {
	r.scan(nameKey(nil, rangeSetback, name), nil, func(k, value []byte) bool {
		all = append(all, &metav1.Setback{})
		return r.decode(k, value, all[len(all)-1])
	})
	return all
}
