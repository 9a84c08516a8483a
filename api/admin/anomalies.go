package admin

import (
	"cmp"
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Anomalies detects unusual pulls.
type Anomalies interface {
	Enabled() bool
	// Behind reports whether detection is enabled, but has not evaluated the recent pulls.
	Behind(*metav1.AnomalyState) bool
	// Replay tests rules on past pulls. It passes new alerts to send, with the other fields of the response.
	Replay(
		ctx context.Context,
		req *adminv1.TestAnomalyRulesRequest,
		send func([]*metav1.AnomalyAlert, *adminv1.TestAnomalyRulesResponse) error,
	) error
}

// anomalyService implements AnomalyService.
type anomalyService struct {
	ledger    meta.Ledger
	detection Anomalies
}

// ListAnomalies implements AnomalyService.
func (s anomalyService) ListAnomalies(ctx context.Context, req *adminv1.ListAnomaliesRequest) (*adminv1.ListAnomaliesResponse, error) {
	out := &adminv1.ListAnomaliesResponse{}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		state, err := v.AnomalyState()
		if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNSUPPORTED {
			return err
		}
		if s.detection != nil {
			out.Enabled, out.Behind = s.detection.Enabled(), s.detection.Behind(state)
		}
		if cursor := state.GetProgress().GetCursor(); cursor != 0 {
			out.EvaluatedUntil = timestampOf(cursor)
		}
		alerts, more, err := v.AnomalyAlerts(int(cmp.Or(req.GetLimit(), meta.MaxAnomalyAlerts)))
		out.Alerts, out.More = anomaliesOf(alerts), more
		return err
	})
}

// TestAnomalyRules implements AnomalyService.
func (s anomalyService) TestAnomalyRules(
	ctx context.Context, req *adminv1.TestAnomalyRulesRequest, to *connect.ServerStream[adminv1.TestAnomalyRulesResponse],
) error {
	if req.GetSince() == nil {
		return invalidField(metav1.Noun_NOUN_UNSPECIFIED, "since", "expected the start of the period to test")
	}
	if s.detection == nil {
		return connect.NewError(connect.CodeUnimplemented, errors.New("this node has no audit log"))
	}
	return s.detection.Replay(ctx, req, func(alerts []*metav1.AnomalyAlert, out *adminv1.TestAnomalyRulesResponse) error {
		out.Alerts = anomaliesOf(alerts)
		return to.Send(out)
	})
}

func anomaliesOf(alerts []*metav1.AnomalyAlert) (out []*adminv1.Anomaly) {
	for _, a := range alerts {
		out = append(out, &adminv1.Anomaly{
			Rule:     a.GetRule(),
			Identity: a.GetIdentity(),
			Time:     timestampOf(a.GetTime()),
			Summary:  a.GetSummary(),
			Evidence: a.GetEvidence(),
			Address:  a.GetAddress(),
		})
	}
	return out
}
