package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// listedLifetime limits how long a listedKind is kept.
const listedLifetime = 10 * time.Second

// listedKind holds all objects of a kind at a log index, sorted by name, so that a list does not read them again for each page.
type listedKind struct {
	kind    metav1.ObjectKind
	index   uint64
	objects []*adminv1.Object
}

// objectCursor is a page token of the form KIND:NAME or KIND.INDEX:NAME.
type objectCursor struct {
	objectRef
	// index is the listedKind.index of the previous page, or 0. The next page must not be older.
	index uint64
}

func (c objectCursor) token() string {
	if c.index == 0 {
		return fmt.Sprintf("%d:%s", c.kind, c.name)
	}
	return fmt.Sprintf("%d.%d:%s", c.kind, c.index, c.name)
}

func parseObjectCursor(token string) (objectCursor, error) {
	numbers, name, _ := strings.Cut(cmp.Or(token, "0"), ":")
	first, second, _ := strings.Cut(numbers, ".")
	kind, kindErr := strconv.ParseUint(first, 10, 8)
	index, indexErr := strconv.ParseUint(cmp.Or(second, "0"), 10, 64)
	if kindErr != nil || indexErr != nil {
		return objectCursor{}, invalidField(metav1.Noun_NOUN_CURSOR, "page_token", "expected a token from a previous page")
	}
	return objectCursor{objectRef{metav1.ObjectKind(kind), name}, index}, nil
}

func (s *objectService) ListObjects(ctx context.Context, req *adminv1.ListObjectsRequest) (*adminv1.ListObjectsResponse, error) {
	n, err := pageSize(req.GetPageSize())
	if err == nil && req.GetSource() != "" {
		err = checkSource(req.GetSource())
	}
	if err := cmp.Or(err, checkProject(req.GetProject())); err != nil {
		return nil, err
	}
	last, err := parseObjectCursor(req.GetPageToken())
	if err != nil {
		return nil, err
	}
	out, size := &adminv1.ListObjectsResponse{}, 0
	return out, viewAsCaller(ctx, s.projects.ledger, "", func(v callerView) error {
		reader, logins := s.newReader(v.View), sync.OnceValue(s.projects.logins)
		for _, kind := range slices.Sorted(maps.Keys(s.kinds)) {
			if kind < last.kind || (len(req.GetKinds()) > 0 && !slices.Contains(req.GetKinds(), kind)) {
				continue
			}
			listed := s.listKind(reader, v.rights, kind, cmp.Or(firstComponent(req.GetName()), req.GetProject()), last)
			for _, o := range listed.objects {
				name := o.GetName()
				ref := objectRef{kind, name}
				if ref.compare(last.objectRef) <= 0 || cmp.Or(req.GetName(), name) != name {
					continue
				}
				if !v.selects(req, o.GetSource(), reader.scope(o)) {
					continue
				}
				if len(out.GetObjects()) == n || size > maxObjectPageBytes {
					out.NextPageToken = last.token()
					return reader.err
				}
				shown := reader.show(o, v.rights)
				if x, ok := v.Access().Automation(kind, name); ok && !x.Paused() {
					shown.Stopped = logins().stopReason(v.Access(), x)
				}
				out.Objects, last, size = append(out.Objects, shown), objectCursor{ref, listed.index}, size+proto.Size(o)
			}
		}
		return reader.err
	})
}

// listKind returns the result of loadVisible. Its index is 0 unless the next pages can reuse it.
func (s *objectService) listKind(
	reader *objectReader, rights policy.Rights, kind metav1.ObjectKind, first string, last objectCursor,
) *listedKind {
	// Other callers could see objects of an earlier project with the same name. Nodes below version 12 reject a token with an index.
	mayReuse := first == "" && rights.Allows(policy.Review, policy.Everything) && reader.view.Access().Identities() == nil
	continues := last.kind == kind && last.index > 0
	if listed := s.listed.Load(); mayReuse && continues && listed != nil && listed.kind == kind && listed.index >= last.index {
		return listed
	}
	byName := func(a, b *adminv1.Object) int { return cmp.Compare(a.GetName(), b.GetName()) }
	listed := &listedKind{kind: kind, objects: slices.SortedFunc(maps.Values(reader.loadVisible(rights, kind, first)), byName)}
	if mayReuse && len(listed.objects) > defaultPageSize && reader.err == nil {
		listed.index = reader.view.Index()
		if s.listed.Swap(listed) == nil {
			time.AfterFunc(listedLifetime, func() { s.listed.Store(nil) })
		}
	}
	return listed
}

// kindsNamedByProject are the kinds whose objects only the reviewers of the project in their name can see.
var kindsNamedByProject = []metav1.ObjectKind{
	metav1.ObjectKind_OBJECT_KIND_PROJECT, metav1.ObjectKind_OBJECT_KIND_MEMBER, metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS,
	metav1.ObjectKind_OBJECT_KIND_SIGNER, metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE, metav1.ObjectKind_OBJECT_KIND_VULNERABILITY_RULE,
	metav1.ObjectKind_OBJECT_KIND_QUOTA, metav1.ObjectKind_OBJECT_KIND_DESCRIPTION, metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE,
}

// loadVisible is like load, but may omit the objects of projects that the caller cannot review.
func (r *objectReader) loadVisible(rights policy.Rights, kind metav1.ObjectKind, first string) map[string]*adminv1.Object {
	patterns := rights.Reach(policy.Review)
	inProject := slices.Contains(kindsNamedByProject, kind)
	if first != "" || !inProject || len(patterns) >= maxPartialLoads || slices.Contains(patterns, policy.Everything) {
		return r.load(kind, first)
	}
	objects := map[string]*adminv1.Object{}
	for _, pattern := range patterns {
		maps.Copy(objects, r.load(kind, firstComponent(pattern)))
	}
	return objects
}

// selects reports whether the caller may see an object, and it matches the filters for project and source.
func (v callerView) selects(req *adminv1.ListObjectsRequest, source string, scope objectScope) bool {
	return cmp.Or(req.GetProject(), scope.project) == scope.project && scope.visibleTo(v.rights) &&
		(req.GetSource() == "" ||
			(source == req.GetSource() && !v.rights.Allows(policy.Administer, "")) ||
			source == v.recordedSource(req.GetSource(), scope))
}
