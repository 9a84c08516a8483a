package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxSourceLookups limits a GetObjectSources request.
const maxSourceLookups = 10_000

// GetObjectSources implements ObjectSourceService. It reads the settings of an object only to authorize a caller who may not review
// the whole registry.
func (s *objectService) GetObjectSources(
	ctx context.Context, req *adminv1.GetObjectSourcesRequest,
) (*adminv1.GetObjectSourcesResponse, error) {
	if n := len(req.GetObjects()); n > maxSourceLookups {
		return nil, invalidField(metav1.Noun_NOUN_SIZE, "objects", "got %d, at most %d are accepted", n, maxSourceLookups)
	}
	out := &adminv1.GetObjectSourcesResponse{Sources: make([]string, len(req.GetObjects()))}
	return out, viewAsCaller(ctx, s.projects.ledger, "", func(v callerView) error {
		if !v.rights.Allows(policy.Review, "") {
			return nil
		}
		reader, seesAll := s.newReader(v.View), v.rights.Allows(policy.Administer, policy.Everything)
		for i, given := range req.GetObjects() {
			ref := objectRef{given.GetKind(), given.GetName()}
			if s.kinds[ref.kind] == nil || strings.Contains(ref.name, "\x00") {
				continue
			}
			source, err := v.ObjectSource(ref.kind, ref.name)
			if err != nil {
				return err
			}
			if source != "" && (seesAll || reader.isVisible(ref, v.rights)) {
				out.Sources[i] = source
			}
		}
		return reader.err
	})
}

func (r *objectReader) isVisible(ref objectRef, rights policy.Rights) bool {
	o := r.get(ref)
	return o != nil && r.scope(o).visibleTo(rights)
}

// consoleLedger rejects the web console's commands that would change or delete a managed object, including as a side effect. This
// prevents drift, and is no access control: the same user can make the change with the CLI.
type consoleLedger struct {
	meta.Ledger
	objects *objectService
}

// Propose implements meta.Ledger.
func (l consoleLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if originOf(ctx).fromConsole && editsObjects(c) {
		if err := viewAsCaller(ctx, l.Ledger, "", func(v callerView) error { return l.checkUnmanaged(v, c) }); err != nil {
			return nil, err
		}
	}
	return l.Ledger.Propose(ctx, c)
}

// editsObjects reports whether a command can change or delete existing objects. It is false for operations that may be urgent:
// pausing a mirror, disabling a robot and rotating its secret.
func editsObjects(c *metav1.Command) bool {
	switch c.GetKind().(type) {
	case *metav1.Command_UpdateProject, *metav1.Command_DeleteProject, *metav1.Command_ApplyPolicy,
		*metav1.Command_SetProjectMember, *metav1.Command_SetProjectRobot, *metav1.Command_SetProjectProtection,
		*metav1.Command_SetRetention, *metav1.Command_SetQuota, *metav1.Command_SetVerdictPolicy, *metav1.Command_SetProjectPolicy,
		*metav1.Command_PutRemote, *metav1.Command_RemoveRemote, *metav1.Command_SetProxy, *metav1.Command_RemoveProxy,
		*metav1.Command_UpdateMirror, *metav1.Command_RemoveMirror, *metav1.Command_UpdateWebhook, *metav1.Command_RemoveWebhook:
		return true
	}
	return false
}

// checkUnmanaged compares all managed objects before and after a command.
func (l consoleLedger) checkUnmanaged(v callerView, c *metav1.Command) error {
	var before, after *objectReader
	for _, kind := range slices.Sorted(maps.Keys(l.objects.kinds)) {
		sources, err := v.ObjectSources(kind, "")
		if err != nil {
			return err
		}
		if len(sources) > 0 && after == nil {
			next, err := v.Suppose(c)
			if err != nil {
				return err
			}
			before, after = l.objects.newReader(v.View), l.objects.newReader(next)
		}
		for _, name := range slices.Sorted(maps.Keys(sources)) {
			ref := objectRef{kind, name}
			same := proto.Equal(before.get(ref), after.get(ref))
			switch err := cmp.Or(before.err, after.err); {
			case err != nil:
				return err
			case same:
			case before.isVisible(ref, v.rights):
				return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_POLICY,
					"the %s is managed by %s, so the console does not change it: change it in that source", ref, sources[name])
			default:
				return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_POLICY,
					"this would change a setting that a source manages: ask a registry-wide admin")
			}
		}
	}
	return nil
}
