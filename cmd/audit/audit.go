// Package audit is the command line of who did what: the verb audit, with verify and keep.
//
// It promises that an answer which may be incomplete ends with an error, and that no text of a record reaches a terminal as
// anything but text. It reads no trail itself: the node does, or cluster/audit for --from.
package audit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	trail "github.com/pontoon-registry/pontoon/cluster/audit"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Program is what these verbs share with all others of the program. All fields are required.
type Program struct {
	// Dial finds the node; CallTime bounds a call that reads no trail.
	Dial     func(context.Context) (adminv1connect.AuditServiceClient, error)
	CallTime time.Duration
	// JSON says which output is asked for; Show writes an answer so, or as text does.
	JSON func() bool
	Show func(m proto.Message, text func(io.Writer)) error
	// Usage makes the error of a verb used wrongly.
	Usage func(cmd *cobra.Command, format string, args ...any) error
}

// Verb builds the verb.
func Verb(p Program) *cobra.Command {
	cmd := p.newAudit()
	cmd.AddCommand(p.newAuditVerify(), p.newAuditRetention())
	return cmd
}

// reader is a node, or files.
type auditSource interface {
	Search(context.Context, *adminv1.SearchAuditRequest, func(*adminv1.SearchAuditResponse) error) error
	Verify(context.Context, func(*adminv1.VerifyAuditResponse) error) error
}

const auditFromUsage = "read audit files from `FOLDER` instead of a node: an audit.directory, or a cluster's folder under pontoon-audit in the backups"

func (p Program) openAuditSource(cmd *cobra.Command) (auditSource, error) {
	if from := cmd.Flag("from"); from.Changed {
		return trail.ReadFolder(cmd.Context(), from.Value.String())
	}
	c, err := p.Dial(cmd.Context())
	return nodeAuditSource{c}, err
}

type nodeAuditSource struct {
	client adminv1connect.AuditServiceClient
}

// Search implements reader.
func (n nodeAuditSource) Search(ctx context.Context, q *adminv1.SearchAuditRequest, take func(*adminv1.SearchAuditResponse) error) error {
	return verb.Receive(ctx, n.client.SearchAudit, q, take)
}

// Verify implements reader.
func (n nodeAuditSource) Verify(ctx context.Context, take func(*adminv1.VerifyAuditResponse) error) error {
	return verb.Receive(ctx, n.client.VerifyAudit, &adminv1.VerifyAuditRequest{}, take)
}

// incomplete is the error of an answer that lacks something; nil if it does not.
func incompleteAuditError(missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	return connect.NewError(connect.CodeUnavailable, fmt.Errorf("the results may be incomplete. Missing:%s", formatFirstItems(missing)))
}

// listed puts the first of some texts on a line each.
func formatFirstItems(texts []string) (out string) {
	const most = 10
	for i, text := range texts {
		if i == most {
			return out + fmt.Sprintf("\n  and %d more", len(texts)-most)
		}
		out += "\n  " + quoteUnprintable(text)
	}
	return out
}

func (p Program) newAuditVerify() *cobra.Command {
	cmd := &cobra.Command{
		Use: "verify", Short: "Check the audit log for missing, modified or reordered records",
		Long: "Verify the hashes in each node's audit log, compare its files with their copies in the backups, and compare\n" +
			"the changes that the nodes recorded with each other.\n\n" +
			"Exit codes: 0 the log is intact, apart from losses that a node recorded itself; 1 records are missing, modified or reordered;\n" +
			"5 no fault was found, but a node or a file could not be read.",
		Args: p.maxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			from, err := p.openAuditSource(cmd)
			if err != nil {
				return err
			}
			all, faults := &adminv1.VerifyAuditResponse{}, 0
			err = from.Verify(cmd.Context(), func(some *adminv1.VerifyAuditResponse) error {
				all.Findings, all.Missing = append(all.Findings, some.GetFindings()...), append(all.Missing, some.GetMissing()...)
				all.Lines, all.Nodes = all.GetLines()+some.GetLines(), all.GetNodes()+some.GetNodes()
				return nil
			})
			if err != nil {
				return err
			}
			for _, f := range all.GetFindings() {
				if f.GetKind() != trail.Loss {
					faults++
				}
			}
			err = p.Show(all, func(w io.Writer) {
				for _, f := range all.GetFindings() {
					fmt.Fprintf(w, "%s: node %s: %s: %s\n", f.GetKind(), quoteUnprintable(f.GetNode()), f.GetFile(), quoteUnprintable(f.GetDetail()))
				}
				if faults > 0 && len(all.GetMissing()) > 0 {
					fmt.Fprintf(w, "not read:%s\n", formatFirstItems(all.GetMissing()))
				}
				fmt.Fprintf(w, "records: %d, nodes: %d, faults: %d\n", all.GetLines(), all.GetNodes(), faults)
			})
			switch {
			case err != nil:
				return err
			case faults > 0:
				return errors.New("the audit log has missing, modified or reordered records")
			}
			return incompleteAuditError(all.GetMissing())
		},
	}
	cmd.Flags().String("from", "", auditFromUsage)
	return cmd
}

const day = 24 * time.Hour

func (p Program) newAuditRetention() *cobra.Command {
	return &cobra.Command{
		Use: "retention [DAYS]", Aliases: []string{"keep"}, Short: "Show or set the retention period of the audit log",
		Long: "Show or set how long all nodes keep the audit log. The change is recorded in the log.\n" +
			"A longer period takes effect immediately, a shorter one after a week.",
		Example: "  pontoon audit retention\n  pontoon audit retention 400d",
		Args:    p.maxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var set *adminv1.SetAuditRetentionRequest
			if len(args) == 1 {
				keep, err := config.ParseDuration(args[0])
				if err != nil {
					keep, err = config.ParseDuration(args[0] + "d") // a bare number counts days
				}
				if err != nil || keep <= 0 || keep%day != 0 || units.MinutesWarning(args[0]) != "" {
					return p.Usage(cmd, "got %q, expected 1 to 3660 days, such as 400d or 52w; a month is 30d", args[0])
				}
				set = &adminv1.SetAuditRetentionRequest{Keep: durationpb.New(keep)}
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), p.CallTime)
			defer cancel()
			c, err := p.Dial(ctx)
			if err == nil && set != nil {
				_, err = c.SetAuditRetention(ctx, set)
			}
			if err != nil {
				return err
			}
			now, err := c.GetAuditRetention(ctx, &adminv1.GetAuditRetentionRequest{})
			if err != nil {
				return err
			}
			return p.Show(now, func(w io.Writer) { writeAuditRetention(w, now) })
		},
	}
}

func writeAuditRetention(w io.Writer, r *adminv1.GetAuditRetentionResponse) {
	keep, inForce, by := r.GetKeep().AsDuration()/day, r.GetInForce().AsDuration()/day, "the default"
	if r.GetSet() != nil {
		by = fmt.Sprintf("set by %s on %s", auditCell(r.GetSetBy()), r.GetSet().AsTime().Format(time.RFC3339))
	}
	fmt.Fprintf(w, "the audit log is kept for %d days (%s)\n", keep, by)
	if inForce != keep {
		fmt.Fprintf(w, "for one week after that change, it is still kept for %d days\n", inForce)
	}
}

func (p Program) maxArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > n {
			return p.Usage(cmd, "unexpected argument %q", args[n])
		}
		return nil
	}
}
