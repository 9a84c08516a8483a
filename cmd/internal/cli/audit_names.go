package cli

import (
	"github.com/pontoon-registry/pontoon/api/words"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const auditNamesHelp = "Records use earlier names for some features. --action also accepts the current names: replication (recorded as\n" +
	"mirror), cache (proxy), backup (snapshot), vulnerability (finding), access (policy), and signature-policy or\n" +
	"vulnerability-policy (both verdict). With -o json, the outcome denied is printed as refused."

const auditPolicyNote = "note: --action policy finds changes of access rules. " +
	"For signature and vulnerability policies, use --action signature-policy"

// useRecordedNames translates the filters of q to the names in audit records, which nodes of every release accept.
func useRecordedNames(q *adminv1.SearchAuditRequest) {
	q.Action = words.RecordedAction(q.GetAction())
	if q.GetOutcome() == "denied" {
		q.Outcome = "refused"
	}
}

// plainOutcome returns the outcome of a record for text output.
func plainOutcome(outcome string) string {
	if outcome == "refused" {
		return "denied"
	}
	return outcome
}
