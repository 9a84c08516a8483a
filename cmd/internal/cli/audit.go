package cli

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
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type auditClient = adminv1connect.AuditServiceClient

var auditService = newService(adminv1connect.NewAuditServiceClient)

// maxAuditLimit is the largest page of the admin API.
const maxAuditLimit = 1000

func newAudit(a *app) *cobra.Command {
	q := &adminv1.SearchAuditRequest{}
	cmd := &cobra.Command{
		Use: "audit", Short: "Search the audit log",
		Long: "Show the audit records of all nodes that match all filters, oldest first by default. " +
			"Times are in UTC. -o json prints one record per line.\n" +
			"Nodes and files that could not be read are listed at the end, and the exit code is then 5.\n\n" + auditNamesHelp,
		Example: "  pontoon audit --repository payments/api --tag v1.4 --action delete\n" +
			"  pontoon audit --actor robot:payments-ci --limit 20\n" +
			"  pontoon audit --action login --outcome denied --since 1h",
		// audit runs a search and also has subcommands, so an argument is a misspelled subcommand.
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return unknownCommand(cmd, args)
			}
			return nil
		},
		SuggestionsMinimumDistance: 2,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if q.GetPageSize() < 0 || q.GetPageSize() > maxAuditLimit {
				return usageErrorf(cmd, "--limit: got %d, expected 1 to %d; --newest-first has no limit", q.GetPageSize(), maxAuditLimit)
			}
			source, err := a.openAuditSource(cmd)
			if err != nil {
				return err
			}
			if q.GetAction() == "policy" && !a.wantsJSON() {
				fmt.Fprintln(cmd.ErrOrStderr(), auditPolicyNote)
			}
			useRecordedNames(q)
			q.FullPage = q.GetPageSize() > 0 || q.GetPageToken() != ""
			var missing, losses []string
			var nextPage string
			out, shown := bufio.NewWriter(cmd.OutOrStdout()), 0
			err = source.Search(cmd.Context(), q, func(part *adminv1.SearchAuditResponse) error {
				missing, losses = append(missing, part.GetMissing()...), append(losses, part.GetLosses()...)
				nextPage = part.GetNextPageToken()
				for _, r := range part.GetRecords() {
					shown++
					if a.wantsJSON() {
						fmt.Fprintf(out, "%s\n", trail.JSON.Encode(r))
						continue
					}
					if shown == 1 {
						fmt.Fprintf(out, auditRowFormat, "TIME", "ACTION", "OUTCOME", "WHO", "IP", "WHAT")
					}
					fmt.Fprintf(out, auditRowFormat, r.GetTimestamp().AsTime().Format(time.RFC3339),
						auditCell(r.GetAction()), auditCell(plainOutcome(r.GetOutcome())),
						auditCell(r.GetUser()), auditCell(r.GetIp()), auditDetails(r))
				}
				return out.Flush()
			})
			if err == nil && shown == 0 && !a.wantsJSON() {
				fmt.Fprintln(cmd.ErrOrStderr(), noAuditRecords(q.GetRepository()))
			}
			if err == nil && nextPage != "" {
				fmt.Fprintf(cmd.ErrOrStderr(), "for older records, repeat the command with --page-token %s\n", nextPage)
			}
			if len(losses) > 0 {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: the audit log has lost records:%s\n", formatFirstItems(losses))
			}
			return cmp.Or(err, incompleteAuditError(missing))
		},
	}
	f := cmd.Flags()
	f.Var(singleValue{&q.User}, "actor", "filter by the actor's `NAME`, with or without its type: ann, robot:ci, anonymous")
	flagAlias(cmd, "who", "actor")
	f.Var(singleValue{&q.Repository}, "repository", "filter by repository `NAME`, or by a pattern such as payments/**")
	f.Var(singleValue{&q.Tag}, "tag", "filter by `TAG`, or by a pattern such as v*")
	f.Var(singleValue{&q.Action}, "action",
		"filter by `ACTION`, such as tag.delete, or by one part of it: delete, push, pull, tag, secret, login")
	f.Var(singleValue{&q.Outcome}, "outcome", "filter by outcome: accepted, denied or failed")
	f.Var(singleValue{&q.Ip}, "ip", "filter by client `ADDRESS`, or by a range such as 10.1.0.0/16")
	f.Var(singleValue{&q.Digest}, "digest", "filter by the `DIGEST` before or after the action, or by a prefix of it")
	f.Var(singleValue{&q.Subject}, "subject", "filter by the `NAME` of the affected robot account, user, secret or lock")
	f.Var(singleValue{&q.Credential}, "credential", "filter by the `ID` of the secret that the actor logged in with")
	f.Var(timeOrAge{&q.Since}, "since", "show records since this time: 30d, 12h, 2026-11-01 (UTC) or 2026-11-01T09:00:00+01:00")
	f.Var(timeOrAge{&q.Until}, "until", "show records before this time, in the same formats as --since")
	f.BoolVar(&q.NewestFirst, "newest-first", false, "start with the newest record")
	f.Int32Var(&q.PageSize, "limit", 0, "show only the newest `N` records, newest first; at most 1000")
	f.Var(singleValue{&q.PageToken}, "page-token", "continue a search at the `TOKEN` that --limit printed")
	f.String("from", "", auditFromUsage)
	a.addIdentityFlag(cmd)
	cmd.AddCommand(newAuditVerify(a), newAuditRetention(a))
	return cmd
}

// noAuditRecords describes an empty result. A repository filter without a slash was probably meant as a project.
func noAuditRecords(repository string) string {
	if repository == "" || strings.ContainsAny(repository, "/*") {
		return "no record matches"
	}
	return fmt.Sprintf("no record matches; for a project, use --repository '%s/**'", repository)
}

// auditRowFormat has fixed column widths, because records are printed as they arrive.
const auditRowFormat = "%-20s  %-17s  %-8s  %-20s  %-15s  %s\n"

func auditDetails(r *trail.Record) string {
	var parts []string
	add := func(format, value string, show func(string) string) {
		if value != "" {
			parts = append(parts, fmt.Sprintf(format, show(value)))
		}
	}
	short := func(digest string) string { return auditCell(fmt.Sprintf("%.19s", digest)) }
	add("%s", strings.TrimSuffix(r.GetRepository()+":"+strings.Join(r.GetTags(), ","), ":"), auditCell)
	add("%s", r.GetDigest(), short)
	add("was %s", r.GetBefore(), short)
	add("%s", r.GetSubject(), quoteUnprintable)
	if r.GetMethod() == "system" {
		add("on node %.8s", r.GetNode(), auditCell)
	} else if r.GetCount() > 0 {
		parts = append(parts, fmt.Sprintf("%d times", r.GetCount()))
	}
	add("(%s)", r.GetReason(), quoteUnprintable)
	return cmp.Or(strings.Join(parts, " "), "-")
}

// quoteUnprintable quotes s if it has characters that could move the cursor, start a line or change the text direction.
func quoteUnprintable(s string) string {
	if strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}

// auditCell formats s as one column of the audit table. It quotes text that contains spaces.
func auditCell(s string) string {
	if strings.Contains(s, " ") {
		return strconv.Quote(s)
	}
	return quoteUnprintable(cmp.Or(s, "-"))
}

// singleValue is a filter flag that takes one non-empty value. An empty value, such as an unset shell variable, would
// match all records, and a second value would silently replace the first.
type singleValue struct{ value *string }

func (v singleValue) Set(text string) error {
	text = strings.TrimSpace(text)
	if text == "" || *v.value != "" {
		return errors.New("expected a single non-empty value")
	}
	*v.value = text
	return nil
}

func (singleValue) String() string { return "" }
func (singleValue) Type() string   { return "string" }

// timeOrAge is a flag for a time, in UTC by default, or for a duration before now.
type timeOrAge struct{ value **timestamppb.Timestamp }

func (f timeOrAge) Set(text string) error {
	t, ok := verb.ParseTimeOrAge(text, time.Now(), time.UTC)
	if !ok {
		return errors.New("expected a duration (30d, 12h), a date (2026-11-01) or a time (2026-11-01T09:00:00+01:00)")
	}
	*f.value = timestamppb.New(t)
	return nil
}

func (timeOrAge) String() string { return "" }
func (timeOrAge) Type() string   { return "time" }
