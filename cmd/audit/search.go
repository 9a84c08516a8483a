package audit

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	trail "github.com/pontoon-registry/pontoon/cluster/audit"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (p Program) search() *cobra.Command {
	q := &adminv1.SearchAuditRequest{}
	cmd := &cobra.Command{
		Use: "audit", Short: "Search the audit log",
		Long: "Show the audit records of all nodes that match all filters, oldest first. Times are in UTC. -o json prints one record per line.\n" +
			"Nodes and files that could not be read are listed at the end, and the exit code is then 5.",
		Example: "  pontoon audit --repository payments/api --tag v1.4 --action delete\n" +
			"  pontoon audit --actor robot:payments-ci --since 30d\n" +
			"  pontoon audit --action login --outcome refused --since 1h",
		Args: p.atMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			from, err := p.open(cmd)
			if err != nil {
				return err
			}
			var missing, losses []string
			out, shown := bufio.NewWriter(cmd.OutOrStdout()), 0
			err = from.Search(cmd.Context(), q, func(some *adminv1.SearchAuditResponse) error {
				missing, losses = append(missing, some.GetMissing()...), append(losses, some.GetLosses()...)
				for _, r := range some.GetRecords() {
					if shown++; p.JSON() {
						fmt.Fprintf(out, "%s\n", trail.JSON.Encode(r))
						continue
					}
					if shown == 1 {
						fmt.Fprintf(out, columns, "TIME", "ACTION", "OUTCOME", "WHO", "IP", "WHAT")
					}
					fmt.Fprintf(out, columns, r.GetTimestamp().AsTime().Format(time.RFC3339), word(r.GetAction()), word(r.GetOutcome()),
						word(r.GetUser()), word(r.GetIp()), what(r))
				}
				return out.Flush()
			})
			if err == nil && shown == 0 && !p.JSON() {
				fmt.Fprintln(cmd.ErrOrStderr(), "no record matches")
			}
			if len(losses) > 0 {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: the audit log has lost records:%s\n", listed(losses))
			}
			return cmp.Or(err, incomplete(missing))
		},
	}
	f := cmd.Flags()
	f.Var(once{&q.User}, "actor", "filter by the actor's `NAME`, with or without its type: ann, robot:ci, anonymous")
	verb.FlagAlias(cmd, "who", "actor")
	f.Var(once{&q.Repository}, "repository", "filter by repository `NAME`, or by a pattern such as payments/**")
	f.Var(once{&q.Tag}, "tag", "filter by `TAG`, or by a pattern such as v*")
	f.Var(once{&q.Action}, "action", "filter by `ACTION`, such as tag.delete, or by one part of it: delete, push, pull, tag, secret, login")
	f.Var(once{&q.Outcome}, "outcome", "filter by outcome: accepted, refused or failed")
	f.Var(once{&q.Ip}, "ip", "filter by client `ADDRESS`, or by a range such as 10.1.0.0/16")
	f.Var(once{&q.Digest}, "digest", "filter by the `DIGEST` before or after the action, or by a prefix of it")
	f.Var(once{&q.Subject}, "subject", "filter by the `NAME` of the affected robot account, user, secret or lock")
	f.Var(moment{&q.Since}, "since", "show records since this time: 30d, 12h, 2026-11-01 (UTC) or 2026-11-01T09:00:00+01:00")
	f.Var(moment{&q.Until}, "until", "show records before this time, in the same formats as --since")
	f.String("from", "", fromUsage)
	return cmd
}

// columns have fixed widths: lines are shown as they come.
const columns = "%-20s  %-17s  %-8s  %-20s  %-15s  %s\n"

func what(r *trail.Record) string {
	var parts []string
	add := func(format, value string, show func(string) string) {
		if value != "" {
			parts = append(parts, fmt.Sprintf(format, show(value)))
		}
	}
	short := func(digest string) string { return word(fmt.Sprintf("%.19s", digest)) }
	add("%s", strings.TrimSuffix(r.GetRepository()+":"+strings.Join(r.GetTags(), ","), ":"), word)
	add("%s", r.GetDigest(), short)
	add("was %s", r.GetBefore(), short)
	add("%s", r.GetSubject(), printable)
	if r.GetMethod() == "system" {
		add("on node %.8s", r.GetNode(), word)
	} else if r.GetCount() > 0 {
		parts = append(parts, fmt.Sprintf("%d times", r.GetCount()))
	}
	add("(%s)", r.GetReason(), printable)
	return cmp.Or(strings.Join(parts, " "), "-")
}

// printable quotes a text that would move the cursor, begin a line or turn the direction of writing.
func printable(s string) string {
	if strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}

// word is a text as one column.
func word(s string) string {
	if strings.Contains(s, " ") {
		return strconv.Quote(s)
	}
	return printable(cmp.Or(s, "-"))
}

// once is a filter. An empty one, as of a variable that is not set, would match all; a second would hide the first.
type once struct{ into *string }

func (o once) Set(text string) error {
	if text = strings.TrimSpace(text); text == "" || *o.into != "" {
		return errors.New("expected a single non-empty value")
	}
	*o.into = text
	return nil
}

func (once) String() string { return "" }
func (once) Type() string   { return "string" }

// moment is a flag for a time, or for so long ago.
type moment struct{ into **timestamppb.Timestamp }

func (m moment) Set(text string) error {
	t, ok := verb.ParseTimeOrAge(text, time.Now(), time.UTC)
	if !ok {
		return errors.New("expected a duration (30d, 12h), a date (2026-11-01) or a time (2026-11-01T09:00:00+01:00)")
	}
	*m.into = timestamppb.New(t)
	return nil
}

func (moment) String() string { return "" }
func (moment) Type() string   { return "time" }
