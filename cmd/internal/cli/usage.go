package cli

import (
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type usageClient = adminv1connect.UsageServiceClient

var usageService = newService(adminv1connect.NewUsageServiceClient)

func newUsage(a *app) *cobra.Command {
	var days int32
	cmd := &cobra.Command{
		Use: "usage [PROJECT]", Short: "Show daily storage usage and pull counts",
		Long: "Show daily storage usage and pull counts for one project or all projects. Days and hours are in UTC.\n\n" +
			"USED is the content that manifests reference at the end of the day. " +
			"TRASH is content that is only in the trash. A layer counts once per project.\n" +
			"Each manifest request is one pull, so an index and its platform count as two. -o json includes hourly counts.",
		Example: "  pontoon usage\n  pontoon usage team --days 180\n  pontoon usage team --days 1 -o json | jq .days[0].pulls",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if days < 1 {
				return usageErrorf(cmd, "--days: got %d, expected 1 or more", days)
			}
			req := &adminv1.GetUsageRequest{Project: optionalArg(args), Days: days}
			res, err := call(cmd.Context(), a, usageService, usageClient.GetUsage, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { a.writeUsage(w, res) })
		},
	}
	cmd.Flags().Int32Var(&days, "days", 30, "the number of days to show, ending today (at most 180)")
	return cmd
}

func (a *app) writeUsage(w io.Writer, res *adminv1.GetUsageResponse) {
	var rows [][]string
	for _, d := range res.GetDays() {
		if d.GetMeasured() || totalPulls(d) > 0 || len(rows) > 0 { // skip the days before the first record
			rows = append(rows, []string{
				d.GetDate(),
				measuredSize(d, d.GetUsed()),
				measuredSize(d, d.GetHeld()),
				strconv.FormatInt(totalPulls(d), 10),
				busiestHour(d),
			})
		}
	}
	a.writeTable(w, "DAY\tUSED\tTRASH\tPULLS\tBUSIEST HOUR", rows)
	rows = nil
	for _, project := range res.GetLargest() {
		now := project.GetDays()[len(project.GetDays())-1]
		rows = append(rows, []string{
			project.GetProject(),
			units.Bytes(now.GetUsed()),
			units.Bytes(now.GetHeld()),
			strconv.FormatInt(totalPulls(project.GetDays()...), 10),
		})
	}
	if len(rows) > 0 {
		verb.Say(w, "")
		a.writeTable(w, "LARGEST PROJECT\tUSED\tTRASH\tPULLS", rows)
	}
	if res.GetGap() != "" {
		verb.Warn(w, []string{res.GetGap()})
	}
}

func measuredSize(d *adminv1.UsageDay, size int64) string {
	if !d.GetMeasured() {
		return "-"
	}
	return units.Bytes(size)
}

func totalPulls(days ...*adminv1.UsageDay) (sum int64) {
	for _, d := range days {
		for _, n := range d.GetPulls() {
			sum += n
		}
	}
	return sum
}

func busiestHour(d *adminv1.UsageDay) string {
	if totalPulls(d) == 0 {
		return "-"
	}
	most := slices.Max(d.GetPulls())
	return fmt.Sprintf("%02d:00 (%d)", slices.Index(d.GetPulls(), most), most)
}
