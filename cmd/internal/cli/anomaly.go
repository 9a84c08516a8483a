package cli

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type anomalyClient = adminv1connect.AnomalyServiceClient

var anomalyService = newService(adminv1connect.NewAnomalyServiceClient)

func newAnomaly(a *app) *cobra.Command {
	return group("anomaly", "List alerts on unusual pulls, and test their rules", newAnomalyList(a), newAnomalyTest(a))
}

func newAnomalyList(a *app) *cobra.Command {
	req := &adminv1.ListAnomaliesRequest{}
	cmd := &cobra.Command{
		Use: "list", Short: "List recent alerts on unusual pulls",
		Long: "List alerts on unusual pulls and on gaps in the audit log, newest first. " +
			"Each alert has a command that shows its evidence.\n" +
			"The last 1,000 alerts are kept. For older alerts, run `pontoon audit --action anomaly.alert`.",
		Example: "  pontoon anomaly list\n  pontoon anomaly list --limit 0 -o json",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), a, anomalyService, anomalyClient.ListAnomalies, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				verb.Warn(cmd.ErrOrStderr(), a.anomalyWarnings(res))
				a.writeAnomalies(w, res.GetAlerts())
				if len(res.GetAlerts()) == 0 {
					verb.Say(w, "no alerts")
				} else if res.GetMore() {
					verb.Say(w, "older alerts are omitted: add --limit 0 to list all")
				}
			})
		},
	}
	cmd.Flags().Uint32Var(&req.Limit, "limit", 50, "the maximum number of alerts; 0 means no limit")
	return cmd
}

func (a *app) anomalyWarnings(res *adminv1.ListAnomaliesResponse) []string {
	switch {
	case !res.GetEnabled():
		return []string{"pulls are not being checked: set anomaly.enabled to true on all nodes"}
	case !res.GetBehind():
		return nil
	case res.GetEvaluatedUntil() == nil:
		return []string{"no pulls have been checked yet: anomaly.enabled must be set on the leader, and an upgrade must be finalized"}
	}
	return []string{"pulls have been checked only until " + a.formatTime(res.GetEvaluatedUntil())}
}

func (a *app) writeAnomalies(w io.Writer, alerts []*adminv1.Anomaly) {
	for _, alert := range alerts {
		verb.Say(w, "%s  %-7s  %s", a.formatTime(alert.GetTime()), alert.GetRule(), alert.GetSummary())
		verb.Say(w, "  evidence: %s", alert.GetEvidence())
	}
}

func newAnomalyTest(a *app) *cobra.Command {
	req := &adminv1.TestAnomalyRulesRequest{}
	cmd := &cobra.Command{
		Use: "test", Short: "Show the alerts that the rules would have raised",
		Long: "Evaluate past pulls with the node's anomaly settings, even if alerts are not enabled. " +
			"Nothing is stored or sent. The usual\n" +
			"pulls are learned from the time before --since. The other flags replace a setting for this test.\n\n" +
			"-o json prints one alert per line. The exit code is 5 if a node or file could not be read.",
		Example: "  pontoon anomaly test --since 30d\n" +
			"  pontoon anomaly test --exempt robot:trivy --minimum 50 --hours 'Mon-Fri 07:00-20:00'",
		Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			req.Since = cmp.Or(req.GetSince(), timestamppb.New(time.Now().AddDate(0, 0, -30)))
			var last *adminv1.TestAnomalyRulesResponse
			alerts := 0
			showPart := func(part *adminv1.TestAnomalyRulesResponse) error {
				last, alerts = part, alerts+len(part.GetAlerts())
				return a.showTestedAlerts(part.GetAlerts())
			}
			err := stream(cmd.Context(), a, anomalyService, anomalyClient.TestAnomalyRules, req, showPart)
			if err != nil {
				return err
			}
			summary := fmt.Sprintf("%s for %s", verb.Count(alerts, "alert"), verb.Count(int64(last.GetPulls()), "pull"))
			if last.GetPulls() == 0 {
				summary += ": the audit log has no pulls in this period; check audit.pulls"
			} else {
				summary += ", the first at " + a.formatTime(last.GetFirstPull())
			}
			verb.Say(cmd.ErrOrStderr(), "%s", summary)
			return incompleteAuditError(last.GetMissing())
		},
	}
	f := cmd.Flags()
	f.Var(timeOrAge{&req.Since}, "since", "test the pulls since this time: 30d, 12h or 2026-11-01 (default 30d)")
	f.Uint32Var(&req.Minimum, "minimum", 0, "replace anomaly.breadth.minimum with this `NUMBER`")
	f.Uint32Var(&req.Factor, "factor", 0, "replace anomaly.breadth.factor with this `NUMBER`")
	f.StringSliceVar(&req.Exempt, "exempt", nil, "replace anomaly.exempt with these `IDENTITIES`")
	f.StringSliceVar(&req.Decoys, "decoys", nil, "replace anomaly.decoys with these `REPOSITORIES`")
	f.StringSliceVar(&req.Hours, "hours", nil, "replace anomaly.hours.allowed with these `RANGES`")
	return cmd
}

func (a *app) showTestedAlerts(alerts []*adminv1.Anomaly) error {
	if !a.wantsJSON() {
		return a.showText(func(w io.Writer) { a.writeAnomalies(w, alerts) })
	}
	for _, alert := range alerts {
		if err := a.showJSONLine(alert); err != nil {
			return err
		}
	}
	return nil
}
