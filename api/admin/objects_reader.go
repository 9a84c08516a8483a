package admin

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxPartialLoads is the number of projects whose objects of one kind are read separately, before all are read at once.
const maxPartialLoads = 4

// objectReader reads and caches the stored objects of a View, with their sources. It does not authorize callers. The first error
// is kept in err, and the caller must then discard its results.
type objectReader struct {
	view  *meta.View
	kinds map[metav1.ObjectKind]objectKind
	// loaded holds the results of objectKind.list, by kind, by its argument and by name.
	loaded map[metav1.ObjectKind]map[string]map[string]*adminv1.Object
	err    error
}

func (s *objectService) newReader(v *meta.View) *objectReader {
	return &objectReader{view: v, kinds: s.kinds, loaded: map[metav1.ObjectKind]map[string]map[string]*adminv1.Object{}}
}

// firstComponent returns the argument for objectKind.list that selects a name.
func firstComponent(name string) string {
	first, _, _ := strings.Cut(name, "/")
	if policy.CheckProjectName(first) != nil {
		return ""
	}
	return first
}

// load returns the result of objectKind.list by name, or more objects.
func (r *objectReader) load(kind metav1.ObjectKind, first string) map[string]*adminv1.Object {
	if r.loaded[kind] == nil {
		r.loaded[kind] = map[string]map[string]*adminv1.Object{}
	}
	loads := r.loaded[kind]
	// A project is one lookup, and a registry can have more projects than a request.
	manyLoads := len(loads) >= maxPartialLoads && kind != metav1.ObjectKind_OBJECT_KIND_PROJECT
	if loads[first] == nil && (loads[""] != nil || manyLoads) {
		first = ""
	}
	if loads[first] != nil {
		return loads[first]
	}
	objects, err := r.kinds[kind].list(r.view, first)
	r.err, loads[first] = cmp.Or(r.err, err), make(map[string]*adminv1.Object, len(objects))
	for _, o := range objects {
		o.Source, err = r.view.ObjectSource(kind, o.GetName())
		r.err, loads[first][o.GetName()] = cmp.Or(r.err, err), o
	}
	return loads[first]
}

// get returns a stored object, or nil. The caller must not modify it.
func (r *objectReader) get(ref objectRef) *adminv1.Object {
	return r.load(ref.kind, firstComponent(ref.name))[ref.name]
}

func (r *objectReader) scope(o *adminv1.Object) objectScope {
	return r.kinds[refOf(o).kind].scope(r.view, o)
}

// show returns a stored object as a caller gets it. The object may be nil.
func (r *objectReader) show(o *adminv1.Object, rights policy.Rights) *adminv1.Object {
	if o == nil {
		return nil
	}
	o, scope := proto.CloneOf(o), r.scope(o)
	o.InProject, o.Owner = scope.project, r.shownOwner(refOf(o))
	if r.view.SupportsObjectControl() != nil {
		clearControl(o)
	}
	for _, secret := range secretsOf(o) {
		secret.Value = nil
		if !scope.changeableBy(rights) {
			secret.Fingerprint = ""
		}
	}
	return o
}
