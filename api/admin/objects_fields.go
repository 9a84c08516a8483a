package admin

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file has what several kinds of settings share.

// inField reports an error, which may be nil, for a field of a spec.
func inField(name string, err error) error {
	if err == nil {
		return nil
	}
	return field.Errorf(name, "%w", asInvalid(err))
}

// asField is like inField, but replaces the field or label that the error starts with.
func asField(name string, err error) error {
	if err == nil {
		return nil
	}
	_, problem := field.Split(err)
	return field.See(field.Errorf(name, "%s", problem), field.Of(err).Related...)
}

// checkField validates each value of a field.
func checkField(name string, check func(string) error, values ...string) error {
	for _, value := range values {
		if err := check(value); err != nil {
			return inField(name, err)
		}
	}
	return nil
}

// checkFeedName validates the name of a mirror or webhook, which must start with the project of its repositories.
func checkFeedName(name, repositories string) error {
	prefix := ""
	if project, _, _ := strings.Cut(repositories, "/"); project != policy.Everything {
		prefix = project + "/"
	}
	if own, ok := strings.CutPrefix(name, prefix); !ok || meta.ParseTag(own) != nil {
		return field.Errorf("name", "expected %sNAME, of letters, digits, . _ and -, because it applies to %s", prefix, repositories)
	}
	return nil
}

// checkProjectOrDefault validates a name that is either a project or *.
func checkProjectOrDefault(name string) error {
	if name != meta.EachProject && (strings.Contains(name, "/") || meta.ParseRepository(name) != nil) {
		return field.Errorf("name", "expected the name of a project, or *")
	}
	return nil
}

// feedScope returns the scope of a mirror or webhook.
func feedScope(name, repositories string) objectScope {
	project, _ := splitObjectName(name)
	return objectScope{project: project, review: []string{repositories}, change: []string{repositories}}
}

// supplied returns the value of a secret, or nil if the stored one is kept.
func supplied(secret *adminv1.ObjectSecret) *string {
	return cmp.Or(secret, &adminv1.ObjectSecret{}).Value
}

// deleteEach returns a stage that deletes each object of a kind with one command.
func deleteEach(order stageOrder, kind metav1.ObjectKind, command func(name string) *metav1.Command) objectStage {
	return objectStage{order, func(_ context.Context, p *objectPlan) error {
		for _, c := range p.deletions(kind) {
			p.runOne(c, command(c.name))
		}
		return nil
	}}
}

// maxParallelLookups limits the host names that one plan resolves at a time.
const maxParallelLookups = 16

// prepareAndRun runs the command that prepare returns for each change. The calls of prepare are concurrent, because they may wait for
// DNS, so they must not use a View.
func (p *objectPlan) prepareAndRun(changes []*objectChange, prepare func(*objectChange) (*metav1.Command, error)) {
	commands, errs := make([]*metav1.Command, len(changes)), make([]error, len(changes))
	var workers sync.WaitGroup
	for first := range min(maxParallelLookups, len(changes)) {
		workers.Go(func() {
			for i := first; i < len(changes); i += maxParallelLookups {
				commands[i], errs[i] = prepare(changes[i])
			}
		})
	}
	workers.Wait()
	for i, c := range changes {
		if errs[i] != nil {
			p.reject(c, errs[i])
		} else {
			p.runOne(c, commands[i])
		}
	}
}

// creatorField stands in ObjectChange.fields for the user or robot whose permissions a mirror or webhook uses.
const creatorField = "creator"

// restartStopped plans an update for each mirror or webhook of the request that has stopped because its creator lost the required
// permissions, so that it continues with the caller's. One that still works keeps its creator until its settings change, except that a
// robot replaces a creator whose single sign-on has expired. mayRestart is told whether that exception applies.
func (p *objectPlan) restartStopped(kind metav1.ObjectKind, mayRestart func(c *objectChange, expired bool) (bool, error)) error {
	for _, c := range p.inputOf(func(k metav1.ObjectKind) bool { return k == kind }) {
		if c.stored == nil || !p.reader.scope(c.stored).changeableBy(p.view.rights) {
			continue
		}
		x, _ := p.view.Access().Automation(kind, c.name)
		expired := p.view.rules().Robot(p.view.id.Subject) != nil && p.view.Access().SignOnExpired(x.Creator, time.Now().UnixNano())
		if restart, err := mayRestart(c, expired); err != nil {
			return err
		} else if !restart {
			continue
		}
		if len(c.fields) == 0 && c.stored.GetSource() == c.source {
			p.out.Unchanged--
			p.changes = append(p.changes, c)
		}
		c.fields = append(c.fields, creatorField)
		if expired {
			p.warn(c.String() + " continues with your permissions, because its creator's single sign-on has expired")
		} else {
			p.warn(c.String() + " had stopped because its creator lost the required permissions, and continues with yours")
		}
	}
	return nil
}
