package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// fakeAuditLog is an Audit that responds to each search with the same two messages.
type fakeAuditLog struct {
	lines   []string
	between func()
}

func (l *fakeAuditLog) Record(r *auditv1.Record) {
	l.lines = append(l.lines, fmt.Sprintf("%s %s %s %s%v %s", r.GetUser(), r.GetAction(), r.GetOutcome(), r.GetRepository(), r.GetTags(), r.GetRule()))
}

func (l *fakeAuditLog) Search(_ context.Context, _ *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	first := []*auditv1.Record{{Repository: "pay/api"}, {Repository: "hidden/app"}, {Action: "login"}}
	if err := send(&adminv1.SearchAuditResponse{Records: first, Missing: []string{"node3"}}); err != nil {
		return err
	}
	if l.between != nil {
		l.between()
	}
	return send(&adminv1.SearchAuditResponse{Records: []*auditv1.Record{{Repository: "pay/later"}}})
}

func (*fakeAuditLog) Verify(context.Context, func(*adminv1.VerifyAuditResponse) error) error {
	return nil
}

func TestAuditorsReadWhatTheyReviewForAsLongAsTheyDo(t *testing.T) {
	o := newAccessFixture(t)
	o.want("auditor", "SearchAudit", "", "pay/api", "hidden/app", "login", "node3")
	o.want("clerk", "SearchAudit", "", "pay/api", "pay/later", "missing", "!hidden/app", "!login", "!node3")
	o.want("clerk", "SearchAudit", "{'action':'login'}", "permission_denied")
	o.trail.between = func() { o.want("root", "DisableSubject", "{'subject':'user:clerk'}") }
	o.want("clerk", "SearchAudit", "", "unauthenticated", "pay/api", "!pay/later")
}

func TestCallsAreRecordedUnlessAnEventTellsOfThem(t *testing.T) {
	o := newAccessFixture(t)
	o.call("dev", "RemoveTag", "{'repository':'pay/api','tag':'old'}")
	o.call("lead", "RemoveTag", "{'repository':'pay/api','tag':'old'}")
	o.call("lead", "RemoveRepository", "{'name':'hidden/app'}")
	o.call("dev", "ApplyPolicy", "")
	o.call("dev", "GetStatus", "")
	o.call("root", "GetStatus", "")
	o.call("root", "AdoptStore", "{'dryRun':true}")
	o.call("socket", "SearchAudit", "{'repository':'pay/api'}")
	want := []string{
		"user:dev tag.delete refused pay/api[old] dev", "user:lead repository.delete refused hidden/app[] ",
		"user:dev policy.apply refused [] dev", "user:dev admin.read refused [] ", "operator audit.read accepted [] ",
	}
	if !slices.Equal(o.trail.lines, want) {
		t.Errorf("got %q, expected %q", o.trail.lines, want)
	}
}

// TestEachChangeHasAnAuditAction requires an action for every method that needs more than read permission, unless it only reads.
func TestEachChangeHasAnAuditAction(t *testing.T) {
	for name := range protoMethods() {
		m := rowOf(name)
		reads := strings.HasPrefix(name, "List") || strings.HasPrefix(name, "Get") || name == "Examine"
		changes := slices.Contains([]policy.Verb{policy.Administer, policy.Delete, policy.Push, policy.Pin}, m.verb) && !reads
		if changes && m.eventAction+m.callAction == "" || m.eventAction != "" && m.callAction != "" {
			t.Errorf("%s needs either auditEvent or auditCall in rights.go", name)
		}
	}
}
