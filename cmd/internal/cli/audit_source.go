package cli

import (
	"context"
	"fmt"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	trail "github.com/pontoon-registry/pontoon/cluster/audit"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// reader is a node, or files.
type auditSource interface {
	Search(context.Context, *adminv1.SearchAuditRequest, func(*adminv1.SearchAuditResponse) error) error
	Verify(context.Context, func(*adminv1.VerifyAuditResponse) error) error
}

const auditFromUsage = "read audit files from `FOLDER` instead of a node: an audit.directory, or a cluster's folder under pontoon-audit in the backups"

func (a *app) openAuditSource(cmd *cobra.Command) (auditSource, error) {
	if from := cmd.Flag("from"); from.Changed {
		return trail.ReadFolder(cmd.Context(), from.Value.String())
	}
	return nodeAuditSource{a}, nil
}

type nodeAuditSource struct{ app *app }

// Search implements reader.
func (n nodeAuditSource) Search(ctx context.Context, q *adminv1.SearchAuditRequest, take func(*adminv1.SearchAuditResponse) error) error {
	return stream(ctx, n.app, auditService, auditClient.SearchAudit, q, take)
}

// Verify implements reader.
func (n nodeAuditSource) Verify(ctx context.Context, take func(*adminv1.VerifyAuditResponse) error) error {
	return stream(ctx, n.app, auditService, auditClient.VerifyAudit, &adminv1.VerifyAuditRequest{}, take)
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
