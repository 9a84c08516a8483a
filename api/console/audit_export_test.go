package console

import (
	"encoding/csv"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// auditColumn returns a column of an exported audit log, without its header.
func (p testPage) auditColumn(name string) (cells []string) {
	p.t.Helper()
	rows, err := csv.NewReader(strings.NewReader(p.body)).ReadAll()
	if err != nil {
		p.t.Fatalf("%v: %s", err, p.text())
	}
	for _, row := range rows[1:] {
		cells = append(cells, row[slices.Index(rows[0], name)])
	}
	return cells
}

func TestAuditExportHasEveryPageOfTheFilterAndReportsGaps(t *testing.T) {
	d := newActionFixture(t)
	const records = 2*listRows + 1
	for range records {
		d.audit.add(time.Now(), &auditv1.Record{Action: "tag.push", Repository: "shop/app", Outcome: "refused", Reason: "=1+1"})
	}
	d.audit.add(time.Now(), &auditv1.Record{Action: "tag.push", Repository: "shop/app", Outcome: "accepted"})
	d.audit.add(time.Now(), &auditv1.Record{Action: "tag.push", Repository: "bank/app", Outcome: "refused"})
	page := d.click(d.get("/ui/projects/shop/audit?outcome=refused"), "Next")
	file := d.click(page, "Export CSV")
	if got := file.auditColumn("reason"); !slices.Equal(got, slices.Repeat([]string{"'=1+1"}, records)) {
		t.Errorf("got %d reasons: %q", len(got), got)
	}

	d.audit.missing = []string{"node b did not respond"}
	d.get(file.url).wantStatus(http.StatusConflict).has("Nothing was exported")
	partial := d.click(d.get(page.url), "Export incomplete CSV")
	actions, name := partial.auditColumn("action"), partial.header.Get("Content-Disposition")
	if len(actions) != records+1 || actions[0] != "audit.gap" || !strings.Contains(name, "incomplete") {
		t.Errorf("%s has the actions %q", name, actions)
	}
	d.get("/ui/admin/audit?export=csv").wantStatus(http.StatusForbidden)
	d.logIn("ben").get(file.url).wantStatus(http.StatusForbidden)
}

func TestAuditRowsShowNoMethodOrFieldNames(t *testing.T) {
	d := newActionFixture(t)
	for _, r := range []*auditv1.Record{
		{Action: "audit.read", Subject: "SearchAudit repository: payments/** action: blob.mount"},
		{Action: "admin.read", Subject: "ListProjectMembers project: shop"},
		{Action: "tag.push", Repository: "a/b", Subject: "Promote from: c/d repository: a/b replace_attached: true overwrite: "},
		{Action: "retention.set", Subject: "3", Revision: 6},
		{Action: "lock.acquire", Subject: "NightlyBuild", Revision: 7},
	} {
		r.Outcome = "accepted"
		d.audit.add(time.Now(), r)
	}
	d.logIn("root").get("/ui/admin/audit").has(
		"Audit log search or export Repository: payments/** Action: Layer reuse from another repository Succeeded",
		"Read request List project members Project: shop Succeeded",
		"Tag push a/b Source: c/d Replace attached Succeeded",
		"Retention rule change Revision 3 Succeeded",
		"Lock acquisition NightlyBuild Succeeded")
}
