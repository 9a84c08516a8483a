package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type quotaClient = adminv1connect.QuotaServiceClient

var quotaService = newService(adminv1connect.NewQuotaServiceClient)

func newQuota(a *app) *cobra.Command {
	return group("quota", "Manage storage and tag quotas of projects", newQuotaUpdate(a), newQuotaList(a), newQuotaDelete(a))
}

func newQuotaUpdate(a *app) *cobra.Command {
	size, tags, trash, unreferenced := quotaLimit{isSize: true}, quotaLimit{}, quotaLimit{isSize: true}, quotaLimit{isSize: true}
	cmd := &cobra.Command{
		Use: "update PROJECT", Aliases: []string{"set"}, Short: "Create or update the quota of a project, or the default quota",
		Long: "Create or update the quota of a project. " +
			"'*' is the default quota for projects without their own. Limits that you omit do not\n" +
			"change, including limits inherited from '*'. To remove a limit, set it to 0 or none.",
		Example: "  pontoon quota update team --bytes 500GiB --trash 100GiB\n  pontoon quota update '*' --tags 10000",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !size.given && !tags.given && !trash.given && !unreferenced.given {
				return usageErrorf(cmd, "expected at least one of --bytes, --tags, --trash and --unreferenced")
			}
			current, err := call(cmd.Context(), a, quotaService, quotaClient.ListQuotas, &adminv1.ListQuotasRequest{Project: args[0]})
			if err != nil {
				return err
			}
			previous := cmp.Or(current.GetProjects()...).GetQuota()
			return a.setQuota(cmd, args[0], current.GetCounting(), &metav1.Quota{
				Bytes:   size.orCurrent(previous.GetBytes()),
				Tags:    tags.orCurrent(previous.GetTags()),
				Held:    trash.orCurrent(previous.GetHeld()),
				Unnamed: unreferenced.orCurrent(previous.GetUnnamed()),
			})
		},
	}
	cmd.Flags().Var(&size, "bytes", "maximum `SIZE` of the content that the project's manifests reference, such as 500GiB or 1.5TB")
	cmd.Flags().Var(&tags, "tags", "maximum `NUMBER` of tags")
	cmd.Flags().Var(&trash, "trash", "maximum `SIZE` of the trash; above it, the oldest overwritten images are purged")
	flagAlias(cmd, "held", "trash")
	cmd.Flags().Var(&unreferenced, "unreferenced", "maximum `SIZE` of uploads that no manifest references yet (default: twice --bytes)")
	flagAlias(cmd, "unnamed", "unreferenced")
	return cmd
}

func newQuotaDelete(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "delete PROJECT", Aliases: []string{"remove"}, Short: "Delete a project's quota, so that the default quota '*' applies",
		Example: "  pontoon quota delete team",
		Args:    rangeArgs(1, 1),
		RunE:    func(cmd *cobra.Command, args []string) error { return a.setQuota(cmd, args[0], false, nil) },
	}
}

func (a *app) setQuota(cmd *cobra.Command, project string, counting bool, q *metav1.Quota) error {
	res, err := call(cmd.Context(), a, quotaService, quotaClient.SetQuota, &adminv1.SetQuotaRequest{Project: project, Quota: q})
	if err != nil {
		return err
	}
	return a.show(res, func(w io.Writer) { a.writeQuotas(w, counting, res.GetProject()) })
}

func newQuotaList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list [PROJECT]", Short: "List the usage and quotas of projects",
		Example: "  pontoon quota list",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.ListQuotasRequest{Project: optionalArg(args), PageSize: pageSize}
			all, err := callPages(cmd.Context(), a, quotaService, quotaClient.ListQuotas, req)
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) { a.writeQuotas(w, all.GetCounting(), all.GetProjects()...) })
		},
	}
}

func (a *app) writeQuotas(w io.Writer, counting bool, projects ...*adminv1.ProjectQuota) {
	number := func(n int64) string { return fmt.Sprint(n) }
	formatUsage := func(format func(int64) string, used, limit int64) string {
		if limit == 0 {
			return format(used)
		}
		return format(used) + " of " + format(limit)
	}
	var rows [][]string
	var warnings []string
	for _, s := range projects {
		q, source := s.GetQuota(), "own"
		if q == nil {
			source = "none"
		} else if s.GetInherited() {
			source = "from *"
		}
		rows = append(rows, []string{
			s.GetProject(),
			formatUsage(units.Bytes, s.GetUsed(), q.GetBytes()),
			formatUsage(number, s.GetTags(), q.GetTags()),
			formatUsage(units.Bytes, s.GetHeld(), q.GetHeld()),
			formatUsage(units.Bytes, s.GetUnnamed(), cmp.Or(q.GetUnnamed(), 2*q.GetBytes())),
			source,
		})
		if s.GetWarning() != "" {
			warnings = append(warnings, s.GetWarning())
		}
	}
	if counting {
		warnings = append(warnings, "content from before the upgrade is still being counted: the sizes are too low, and quotas only warn")
	}
	a.writeTable(w, "PROJECT\tUSED\tTAGS\tTRASH\tUNREFERENCED\tQUOTA", rows)
	verb.Warn(w, warnings)
}

// quotaLimit is a flag for a count or, if isSize is set, for a size with a binary or decimal unit.
type quotaLimit struct {
	isSize, given bool
	n             int64
}

func (l *quotaLimit) Set(text string) error {
	const bits = 60
	l.given, l.n = true, 0
	if n, err := strconv.ParseUint(text, 10, bits); err == nil || text == "none" {
		l.n = int64(n)
		return nil
	}
	if !l.isSize {
		return errors.New("expected a whole number, or none")
	}
	if n, ok := units.ParseBytes(text); ok && n < 1<<bits {
		l.n = n
		return nil
	}
	return errors.New("expected a size such as 500GiB or 1.5TB, or none")
}

func (*quotaLimit) String() string { return "" }
func (*quotaLimit) Type() string   { return "limit" }

func (l *quotaLimit) orCurrent(current int64) int64 {
	if l.given {
		return l.n
	}
	return current
}
