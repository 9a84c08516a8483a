package meta

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeAnomalyAlert byte = 0xf8 // u64 sequence number -> AnomalyAlert
	rangePullProfile  byte = 0xf9 // (single row) -> AnomalyState; name identity -> PullProfile
)

// anomalyFeature declares the command, key ranges and event of alerts on unusual pulls.
var anomalyFeature = feature{
	commands: []commandSpec{command(version10, nodesOnly, (*txn).recordAnomalies)},
	ranges: []keyRange{
		{rangeAnomalyAlert, "anomaly alert", restoreKeep},
		{rangePullProfile, "pull profile", restoreKeep},
	},
	actions: actionNames{metav1.Action_ACTION_REPORT_ANOMALY: AnomalyAction},
}

const (
	// AnomalyAction is the name of an alert's event in the audit log and for webhooks.
	AnomalyAction = "anomaly.alert"
	// MaxAnomalyAlerts is the number of alerts that are kept. Older alerts remain in the audit log.
	MaxAnomalyAlerts = 1000
	// maxAlertBytes limits the size of one alert.
	maxAlertBytes = 8 << 10
)

// WebhookAction returns the name of an action that webhooks can deliver, or "" for any other action.
func WebhookAction(a metav1.Action) string {
	switch a {
	case metav1.Action_ACTION_REPORT_ANOMALY:
		return AnomalyAction
	case metav1.Action_ACTION_COMPLETE_SCAN:
		return ScanCompleteAction
	}
	return ContentAction(a)
}

func (r *rows) anomalyState() *metav1.AnomalyState {
	row := &metav1.AnomalyState{}
	r.read(prefixKey(nil, rangePullProfile), row)
	return row
}

func alertCount(s *metav1.AnomalyState) (n uint64) {
	for _, total := range s.GetTotals() {
		n += total.GetCount()
	}
	return n
}

func (t *change) recordAnomalies(c *metav1.RecordAnomalies) (*metav1.Result, error) {
	if err := checkAnomalies(c); err != nil {
		return nil, err
	}
	state := t.anomalyState()
	if c.GetRevision() != state.GetRevision() {
		return nil, conflict(metav1.Noun_NOUN_CURSOR,
			"anomaly detection: got revision %d, expected %d", c.GetRevision(), state.GetRevision())
	}
	for _, p := range c.GetProfiles() {
		if key := nameKey(nil, rangePullProfile, p.GetIdentity()); p.GetLastPull() == 0 {
			t.del(key)
		} else {
			t.put(key, p)
		}
	}
	for _, a := range c.GetAlerts() {
		t.addAlert(state, a)
	}
	state.Revision, state.Progress = t.index, cmp.Or(c.GetProgress(), state.GetProgress())
	t.put(prefixKey(nil, rangePullProfile), state)
	return nil, nil
}

func checkAnomalies(c *metav1.RecordAnomalies) error {
	for _, p := range c.GetProfiles() {
		if p.GetIdentity() == "" || hasNUL(p.GetIdentity()) {
			return invalid(metav1.Noun_NOUN_NAME, "pull profile: got %.80q, expected an identity", p.GetIdentity())
		}
	}
	for _, a := range c.GetAlerts() {
		if a.GetRule() == "" || proto.Size(a) > maxAlertBytes {
			return invalid(metav1.Noun_NOUN_SIZE, "anomaly alert: expected a rule, and at most %d bytes", maxAlertBytes)
		}
	}
	return cmp.Or(checkLength("alerts", len(c.GetAlerts())), checkLength("profiles", len(c.GetProfiles())))
}

func (t *change) addAlert(state *metav1.AnomalyState, a *metav1.AnomalyAlert) {
	sequence := alertCount(state)
	t.put(indexKey(nil, rangeAnomalyAlert, sequence), a)
	if sequence >= MaxAnomalyAlerts {
		t.del(indexKey(nil, rangeAnomalyAlert, sequence-MaxAnomalyAlerts))
	}
	i := slices.IndexFunc(state.GetTotals(), func(total *metav1.AlertTally) bool { return total.GetRule() == a.GetRule() })
	if i < 0 {
		i, state.Totals = len(state.Totals), append(state.Totals, &metav1.AlertTally{Rule: a.GetRule()})
	}
	state.Totals[i].Count++
	state.Totals[i].Last = t.wall
	// An alert can name any user and repository. The pattern ** hides it from the auditors and webhooks of narrower patterns.
	t.event(&metav1.Event{
		Action:     metav1.Action_ACTION_REPORT_ANOMALY,
		Repository: policy.Everything,
		Subject:    strings.TrimSpace(a.GetRule() + " " + a.GetIdentity()),
		Anomaly:    a,
	})
}

// AnomalyState returns the state of anomaly detection, which is empty if detection has never run. The error is
// KIND_UNSUPPORTED until the cluster version supports it.
func (v *View) AnomalyState() (*metav1.AnomalyState, error) {
	if err := needsVersion(version10, v.system); err != nil {
		return nil, err
	}
	return v.anomalyState(), v.err
}

// AnomalyAlerts lists at most n alerts, newest first.
func (v *View) AnomalyAlerts(n int) (alerts []*metav1.AnomalyAlert, more bool, err error) {
	for next := alertCount(v.anomalyState()); next > 0 && !more; next-- {
		a := &metav1.AnomalyAlert{}
		if !v.read(indexKey(nil, rangeAnomalyAlert, next-1), a) {
			break
		}
		more = len(alerts) == n
		if !more {
			alerts = append(alerts, a)
		}
	}
	return alerts, more, v.err
}

// PullProfiles returns the profiles of all identities. The job that writes them limits their number.
func (v *View) PullProfiles() (all []*metav1.PullProfile, err error) {
	prefix := prefixKey(nil, rangePullProfile)
	v.scanRange(keyAfter(prefix), prefixEnd(prefix), func(key, value []byte) bool {
		p := &metav1.PullProfile{}
		all = append(all, p)
		return v.decode(key, value, p)
	})
	return all, v.err
}
