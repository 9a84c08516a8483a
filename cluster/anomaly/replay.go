package anomaly

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func byTime(a, b *metav1.AnomalyAlert) int { return cmp.Compare(a.GetTime(), b.GetTime()) }

// Replay evaluates the pulls of a past period, as the job would have done if it had been enabled at the start of that period.
// It passes the new alerts and the progress to send, and changes nothing. An invalid request is rejected with KIND_INVALID.
func (j *Job) Replay(
	ctx context.Context,
	req *adminv1.TestAnomalyRulesRequest,
	send func([]*metav1.AnomalyAlert, *adminv1.TestAnomalyRulesResponse) error,
) error {
	rules, err := j.cfg.Rules.overriddenBy(req)
	if err != nil {
		return err
	}
	since, now := req.GetSince().AsTime(), time.Now()
	if req.GetSince() == nil || !since.Before(now) || since.Unix() < 0 {
		return invalid("since: expected a time in the past")
	}
	select {
	case j.replaying <- struct{}{}:
		defer func() { <-j.replaying }()
	default:
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
			"this node is already testing anomaly rules: try again later, or use another node")
	}
	d, total := newDetector(rules, since, nil), &adminv1.TestAnomalyRulesResponse{}
	history, period := &reading{since: since.Add(-rules.History), until: since, learning: true}, &reading{since: since, until: now}
	for _, r := range []*reading{history, period} {
		err := j.cfg.Audit.SearchPulls(ctx, r.since, r.until, func(part *adminv1.SearchAuditResponse) error {
			r.collect(part)
			for _, record := range part.GetRecords() {
				d.observe(record)
				if !r.learning {
					total.Pulls, total.FirstPull = total.GetPulls()+1, cmp.Or(total.GetFirstPull(), record.GetTimestamp())
				}
			}
			return send(d.takeAlerts(), total)
		})
		if err != nil {
			return err
		}
	}
	total.Missing = slices.Compact(slices.Sorted(slices.Values(slices.Concat(history.missing, period.missing))))
	return send(gapsOf(period, d), total)
}

func gapsOf(r *reading, d *detector) (alerts []*metav1.AnomalyAlert) {
	for _, loss := range r.losses {
		alerts = append(alerts, gapAlert(textLost, []string{loss}, r.since, r.until))
	}
	if d.windows.overflow != "" {
		alerts = append(alerts, overflowAlert(d.windows.overflow, r.since, r.until))
	}
	return alerts
}

// takeAlerts is takeUpdates for a caller that saves no profiles.
func (d *detector) takeAlerts() (alerts []*metav1.AnomalyAlert) {
	for _, u := range d.takeUpdates() {
		alerts = append(alerts, u.alerts...)
	}
	slices.SortStableFunc(alerts, byTime)
	return alerts
}

func (r Rules) overriddenBy(req *adminv1.TestAnomalyRulesRequest) (Rules, error) {
	const maxList = 256 // as in the configuration
	if max(len(req.GetExempt()), len(req.GetDecoys()), len(req.GetHours())) > maxList {
		return r, invalid("expected at most %d entries in each list", maxList)
	}
	r.Minimum, r.Factor = cmp.Or(int64(req.GetMinimum()), r.Minimum), cmp.Or(int64(req.GetFactor()), r.Factor)
	for _, pattern := range req.GetExempt() {
		if err := CheckIdentity(pattern); err != nil {
			return r, invalid("exempt: got %.80q, expected %v", pattern, err)
		}
		r.Exempt = req.GetExempt()
	}
	for _, pattern := range req.GetDecoys() {
		if err := policy.CheckPattern(pattern); err != nil {
			return r, invalid("decoy: %v", err)
		}
		r.Decoys = req.GetDecoys()
	}
	hours, err := ParseAllHours(req.GetHours())
	if err != nil {
		return r, invalid("hours: %v", err)
	}
	if hours != nil {
		r.Hours = hours
	}
	return r, nil
}

func invalid(format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_UNSPECIFIED, format, args...)
}
