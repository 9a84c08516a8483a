package console

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// The values of the URL parameter export. With exportComplete, a gap in the audit log fails the download.
const exportComplete, exportIncomplete = "csv", "incomplete"

var auditHeader = strings.Fields(
	"timestamp action action_name outcome user repository tags digest before subject reason rule count ip method credential " +
		"user_agent request_id node revision")

func (v *visit) auditCSVRow(r *auditv1.Record) []string {
	var at string
	if r.GetTimestamp() != nil {
		at = r.GetTimestamp().AsTime().Format(time.RFC3339Nano)
	}
	return []string{
		at, r.GetAction(), v.text(actionKey + r.GetAction()), r.GetOutcome(), r.GetUser(), r.GetRepository(),
		strings.Join(r.GetTags(), " "), r.GetDigest(), r.GetBefore(), r.GetSubject(), r.GetReason(), r.GetRule(),
		strconv.FormatUint(max(r.GetCount(), 1), 10), r.GetIp(), r.GetMethod(), r.GetCredential(),
		r.GetUserAgent(), r.GetRequestId(), r.GetNode(), strconv.FormatUint(r.GetRevision(), 10),
	}
}

// auditExportButtons returns the buttons that download all pages of the current search. A page knows only its own gaps.
func (v *visit) auditExportButtons(found auditResult) []action {
	button := func(key, id, kind string) action {
		return action{Key: key, ID: id, Icon: "file", Href: v.with("export", kind, "page", "")}
	}
	if len(found.gaps) > 0 {
		return []action{button("audit.export.incomplete", "export", exportIncomplete)}
	}
	buttons := []action{button("audit.export", "export", exportComplete)}
	if found.older != "" || v.query("page") != "" {
		buttons = append(buttons, button("audit.export.anyway", "export-incomplete", exportIncomplete))
	}
	return buttons
}

// exportAudit responds with all matching records, oldest first. If the visitor has accepted gaps, each gap becomes a row.
func (c *Console) exportAudit(v *visit, at place, q *adminv1.SearchAuditRequest) error {
	name, acceptsGaps := strings.TrimSuffix("audit-"+at.Name(), "-"), v.query("export") == exportIncomplete
	if acceptsGaps {
		name += "-incomplete"
	}
	return v.sendCSV(name, auditHeader, func(row csvRow) error {
		var gapErr error
		reported := map[string]bool{}
		err := invokeStream(v, c.api.Audit.SearchAudit, q, func(res *adminv1.SearchAuditResponse) bool {
			for _, gap := range slices.Concat(res.GetMissing(), res.GetLosses()) {
				if !acceptsGaps {
					gapErr = newConsoleError(http.StatusConflict, "audit.export.gap", gap)
					return false
				}
				if !reported[gap] {
					reported[gap] = true
					row(v.auditCSVRow(&auditv1.Record{Action: "audit.gap", Reason: gap})...)
				}
			}
			for _, r := range res.GetRecords() {
				row(v.auditCSVRow(r)...)
			}
			return true
		})
		if hasCode(err, connect.CodeDeadlineExceeded) {
			return newConsoleError(http.StatusGatewayTimeout, "audit.slow")
		}
		return cmp.Or(gapErr, err)
	})
}
