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
	// searched is the request of the last search.
	searched *adminv1.SearchAuditRequest
}

func (l *fakeAuditLog) Record(r *auditv1.Record) {
	l.lines = append(l.lines, fmt.Sprintf("%s %s %s %s%v %s", r.GetUser(), r.GetAction(), r.GetOutcome(), r.GetRepository(), r.GetTags(), r.GetRule()))
}

func (l *fakeAuditLog) Search(_ context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	l.searched = q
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

func TestSearchAuditIsAuthorizedForEachMessage(t *testing.T) {
	f := newAccessFixture(t)
	f.want("auditor", "SearchAudit", "", "pay/api", "hidden/app", "login", "node3")
	f.want("clerk", "SearchAudit", "", "pay/api", "pay/later", "missing", "!hidden/app", "!login", "!node3")
	f.want("clerk", "SearchAudit", "{'action':'login'}", "permission_denied")
	f.auditLog.between = func() { f.want("root", "DisableSubject", "{'subject':'user:clerk'}") }
	f.want("clerk", "SearchAudit", "", "unauthenticated", "pay/api", "!pay/later")
}

func TestAProjectsAuditorDoesNotSearchBeforeItsStart(t *testing.T) {
	f := newAccessFixture(t)
	f.want("socket", "CreateProject", "{'project':'team'}")
	f.want("socket", "SetProjectMember", "{'project':'team','subject':'user:dev','role':'admin'}")
	for _, c := range []struct {
		user, fields string
		isLimited    bool
	}{
		{"dev", "", true},
		{"dev", ",'since':'1970-01-01T00:00:01Z'", true},
		{"dev", ",'until':'1970-01-01T00:00:09Z'", true},
		{"auditor", "", false},
	} {
		f.want(c.user, "SearchAudit", "{'repository':'team/**'"+c.fields+"}")
		if since := f.auditLog.searched.GetSince(); (since.GetSeconds() > 1) != c.isLimited {
			t.Errorf("%+v: the search starts at %v", c, since)
		}
	}
}

func TestCallsWithoutAnEventAreRecorded(t *testing.T) {
	f := newAccessFixture(t)
	f.call("dev", "RemoveTag", "{'repository':'pay/api','tag':'old'}")
	f.call("lead", "RemoveTag", "{'repository':'pay/api','tag':'old'}")
	f.call("lead", "RemoveRepository", "{'name':'hidden/app'}")
	f.call("dev", "ApplyPolicy", "")
	f.call("dev", "GetStatus", "")
	f.call("root", "GetStatus", "")
	f.call("root", "AdoptStore", "{'dryRun':true}")
	f.call("socket", "SearchAudit", "{'repository':'pay/api'}")
	want := []string{
		"user:dev tag.delete refused pay/api[old] dev", "user:lead repository.delete refused hidden/app[] ",
		"user:dev policy.apply refused [] dev", "user:dev admin.read refused [] ", "operator audit.read accepted [] ",
	}
	if !slices.Equal(f.auditLog.lines, want) {
		t.Errorf("got %q, expected %q", f.auditLog.lines, want)
	}
}

// TestEachChangeHasAnAuditAction requires an action for every method that needs more than read permission, unless it only reads.
func TestEachChangeHasAnAuditAction(t *testing.T) {
	for name := range protoMethods() {
		m := rowOf(name)
		reads := strings.HasPrefix(name, "List") || strings.HasPrefix(name, "Get") || name == "Examine" || name == "SuggestMembers"
		changes := slices.Contains([]policy.Verb{policy.Administer, policy.Delete, policy.Push, policy.Pin}, m.verb) && !reads
		if changes && m.eventAction+m.callAction == "" || m.eventAction != "" && m.callAction != "" {
			t.Errorf("%s needs either auditEvent or auditCall in rights.go", name)
		}
	}
}
