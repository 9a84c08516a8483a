package console

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func seedAlerts(d *actionFixture, project, text string) {
	record := &metav1.RecordAnomalies{Alerts: []*metav1.AnomalyAlert{{
		Rule: "decoy", Identity: text, Time: time.Now().UnixNano(), Summary: text + " pulled " + project + "/app", Evidence: "pontoon audit --actor " + text,
	}}}
	d.must(d.ledger.View(d.t.Context(), meta.Read{}, func(v *meta.View) error {
		state, err := v.AnomalyState()
		record.Revision = state.GetRevision()
		return err
	}))
	_, err := d.ledger.Propose(d.t.Context(), &metav1.Command{
		Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "system:anomaly", Method: "system"}}, Kind: &metav1.Command_RecordAnomalies{RecordAnomalies: record},
	})
	d.must(err)
}

func TestOnlyRegistryWideRolesSeeAlerts(t *testing.T) {
	d := newActionFixture(t)
	seedAlerts(d, "shop", "robot:thief")
	if text := d.get(securityPath).text(); strings.Contains(text, "robot:thief") || strings.Contains(text, "Unusual pulls") {
		t.Errorf("a project's member sees %s", text)
	}
	d.get(securityPath + "?show=alerts").wantStatus(http.StatusForbidden)
	d.logIn("root")
	overview := d.get(securityPath)
	overview.has("robot:thief pulled shop/app")
	d.click(overview, "Unusual pulls").has("robot:thief pulled shop/app", "pontoon audit --actor robot:thief", "Pulls are not being checked")
}
