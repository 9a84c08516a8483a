package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (p Program) newQuotaUpdate() *cobra.Command {
	size, tags, held, unnamed := quotaLimit{isSize: true}, quotaLimit{}, quotaLimit{isSize: true}, quotaLimit{isSize: true}
	cmd := &cobra.Command{
		Use: "update PROJECT", Aliases: []string{"set"}, Short: "Create or update the quota of a project, or the default quota",
		Long: "Create or update the quota of a project. '*' is the default quota for projects without their own. Limits that you omit do not\n" +
			"change, including limits inherited from '*'. To remove a limit, set it to 0 or none.",
		Example: "  pontoon quota update team --bytes 500GiB --trash 100GiB\n  pontoon quota update '*' --tags 10000",
		Args:    p.rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !size.given && !tags.given && !held.given && !unnamed.given {
				return p.Usage(cmd, "expected at least one of --bytes, --tags, --trash and --unreferenced")
			}
			now, err := call(cmd.Context(), p, (*Client).ListQuotas, &adminv1.ListQuotasRequest{Project: args[0]})
			if err != nil {
				return err
			}
			was := cmp.Or(now.GetProjects()...).GetQuota()
			return p.setQuota(cmd, args[0], now.GetCounting(), &metav1.Quota{
				Bytes: size.orCurrent(was.GetBytes()), Tags: tags.orCurrent(was.GetTags()), Held: held.orCurrent(was.GetHeld()), Unnamed: unnamed.orCurrent(was.GetUnnamed()),
			})
		},
	}
	cmd.Flags().Var(&size, "bytes", "maximum `SIZE` of the content that the project's manifests reference, such as 500GiB or 1.5TB")
	cmd.Flags().Var(&tags, "tags", "maximum `NUMBER` of tags")
	cmd.Flags().Var(&held, "trash", "maximum `SIZE` of the trash; above it, the oldest overwritten images are purged")
	verb.FlagAlias(cmd, "held", "trash")
	cmd.Flags().Var(&unnamed, "unreferenced", "maximum `SIZE` of uploads that no manifest references yet (default: twice --bytes)")
	verb.FlagAlias(cmd, "unnamed", "unreferenced")
	return cmd
}

func (p Program) newQuotaDelete() *cobra.Command {
	return &cobra.Command{
		Use: "delete PROJECT", Aliases: []string{"remove"}, Short: "Delete a project's quota, so that the default quota '*' applies",
		Example: "  pontoon quota delete team",
		Args:    p.rangeArgs(1, 1),
		RunE:    func(cmd *cobra.Command, args []string) error { return p.setQuota(cmd, args[0], false, nil) },
	}
}

func (p Program) setQuota(cmd *cobra.Command, project string, counting bool, q *metav1.Quota) error {
	res, err := call(cmd.Context(), p, (*Client).SetQuota, &adminv1.SetQuotaRequest{Project: project, Quota: q})
	if err != nil {
		return err
	}
	return p.Show(res, func(w io.Writer) { p.writeQuotas(w, counting, res.GetProject()) })
}

func (p Program) newQuotaList() *cobra.Command {
	return &cobra.Command{
		Use: "list [PROJECT]", Short: "List the usage and quotas of projects",
		Example: "  pontoon quota list",
		Args:    p.rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			all := &adminv1.ListQuotasResponse{}
			err := p.Pages(cmd.Context(), func(ctx context.Context, token string) (string, error) {
				page, err := call(ctx, p, (*Client).ListQuotas, &adminv1.ListQuotasRequest{Project: optionalArg(args), PageSize: pageSize, PageToken: token})
				all.Projects, all.Counting = append(all.Projects, page.GetProjects()...), all.GetCounting() || page.GetCounting()
				return page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return p.Show(all, func(w io.Writer) { p.writeQuotas(w, all.GetCounting(), all.GetProjects()...) })
		},
	}
}

func (p Program) writeQuotas(w io.Writer, counting bool, projects ...*adminv1.ProjectQuota) {
	number := func(n int64) string { return fmt.Sprint(n) }
	of := func(write func(int64) string, has, most int64) string {
		if most == 0 {
			return write(has)
		}
		return write(has) + " of " + write(most)
	}
	var rows [][]string
	var warnings []string
	for _, s := range projects {
		q, whose := s.GetQuota(), "own"
		if q == nil {
			whose = "none"
		} else if s.GetInherited() {
			whose = "from *"
		}
		rows = append(rows, []string{
			s.GetProject(), of(units.Bytes, s.GetUsed(), q.GetBytes()), of(number, s.GetTags(), q.GetTags()),
			of(units.Bytes, s.GetHeld(), q.GetHeld()), of(units.Bytes, s.GetUnnamed(), cmp.Or(q.GetUnnamed(), 2*q.GetBytes())), whose,
		})
		if s.GetWarning() != "" {
			warnings = append(warnings, s.GetWarning())
		}
	}
	if counting {
		warnings = append(warnings, "content from before the upgrade is still being counted: the sizes are too low, and quotas only warn")
	}
	p.Columns(w, "PROJECT\tUSED\tTAGS\tTRASH\tUNREFERENCED\tQUOTA", rows)
	verb.Warn(w, warnings)
}

// limit is a flag for a number, or for bytes as the table and the bills of stores write them.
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

func (l *quotaLimit) orCurrent(was int64) int64 {
	if l.given {
		return l.n
	}
	return was
}
