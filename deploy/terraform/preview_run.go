package main

import (
	"slices"
	"strings"
	"sync"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// runState is the state that the resources share during one plan or apply. Its size is limited by that of the configuration.
type runState struct {
	mu sync.Mutex
	// planned holds the changes that are planned and not applied yet. A nil object is a deletion.
	planned map[objectKey]*adminv1.Object
	// shown holds the warnings that have been reported.
	shown map[string]bool
}

type objectKey struct {
	kind metav1.ObjectKind
	name string
}

func newRunState() *runState {
	return &runState{planned: map[objectKey]*adminv1.Object{}, shown: map[string]bool{}}
}

// project returns the project of an object, or "" if it is registry-wide.
func (k objectKey) project() string {
	namedByProject := k.kind == projectKind.id || k.kind == quotaKind.id || k.kind == retentionScheduleKind.id
	if namedByProject && k.name != "*" {
		return k.name
	}
	return projectOf(k.name)
}

// projectOf returns the project in PROJECT/NAME, or "" for a name without a slash.
func projectOf(name string) string {
	if project, _, ok := strings.Cut(name, "/"); ok {
		return project
	}
	return ""
}

// relatedKinds returns the kinds, other than projects, whose objects can change the result of a dry run of this kind.
func (k kind) relatedKinds() []metav1.ObjectKind {
	switch k.id {
	case signerKind.id, signatureRuleKind.id:
		return []metav1.ObjectKind{signerKind.id}
	case retentionRuleKind.id, retentionScheduleKind.id:
		return []metav1.ObjectKind{retentionRuleKind.id}
	case cacheKind.id, mirrorKind.id:
		return []metav1.ObjectKind{remoteKind.id}
	case memberKind.id, groupKind.id, accessRuleKind.id, tagProtectionKind.id, immutableTagsKind.id:
		return []metav1.ObjectKind{robotKind.id, groupKind.id}
	}
	return nil
}

// addRelated records the changes in the dry run of an object, and appends the related changes that were planned earlier. Terraform
// plans a resource after those that it refers to, so a rule is previewed with its new project and signer.
func (s *runState) addRelated(k kind, name string, req *adminv1.ApplyObjectsRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var own []string
	for _, ref := range req.GetDeletions() {
		own = append(own, ref.GetName())
		s.planned[objectKey{k.id, ref.GetName()}] = nil
	}
	for _, o := range req.GetObjects() {
		own = append(own, o.GetName())
		s.planned[objectKey{k.id, o.GetName()}] = o
	}
	project, related := objectKey{k.id, name}.project(), append(k.relatedKinds(), projectKind.id)
	for key, o := range s.planned {
		isRetention, isOwn := key.kind == retentionRuleKind.id, key.kind == k.id && slices.Contains(own, key.name)
		overlaps := key.project() == project || key.project() == "" || (project == "" && isRetention)
		switch {
		case isOwn || !overlaps || !slices.Contains(related, key.kind):
		case o != nil:
			req.Objects = append(req.Objects, o)
		case isRetention: // other objects may be in use until later changes
			req.Deletions = append(req.Deletions, &adminv1.ObjectRef{Kind: key.kind, Name: key.name})
		}
	}
}

// forget removes a change that has been applied or rejected.
func (s *runState) forget(k kind, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.planned, objectKey{k.id, name})
}

// markShown records a warning, and reports whether it is new.
func (s *runState) markShown(warning string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	isNew := !s.shown[warning]
	s.shown[warning] = true
	return isNew
}
