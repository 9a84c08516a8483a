package cli

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/admin"
	trail "github.com/pontoon-registry/pontoon/cluster/audit"
	"github.com/pontoon-registry/pontoon/cmd/config"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// auditSource reads the audit log from a node or from files.
type auditSource interface {
	Search(context.Context, *adminv1.SearchAuditRequest, func(*adminv1.SearchAuditResponse) error) error
	Verify(context.Context, func(*adminv1.VerifyAuditResponse) error) error
}

const auditFromUsage = "read audit files from `FOLDER` instead of a node: " +
	"an audit.directory, or a cluster's folder under pontoon-audit in the backups"

func (a *app) openAuditSource(cmd *cobra.Command) (auditSource, error) {
	if from := cmd.Flag("from"); from.Changed {
		files, err := trail.ReadFolder(cmd.Context(), from.Value.String())
		if err != nil {
			return nil, err
		}
		files.AdminActions = admin.AuditActions()
		return fileAuditSource{files}, a.decryptAuditFiles(cmd.Context(), files)
	}
	if len(a.decryption.files) > 0 {
		return nil, usageErrorf(cmd, "--identity needs --from: a node decrypts with backup.encryption.identityfile")
	}
	return nodeAuditSource{a}, nil
}

// decryptAuditFiles supplies the keys for files that were copied from encrypted backups.
func (a *app) decryptAuditFiles(ctx context.Context, files *trail.Reading) error {
	var configured config.BackupEncryptionConfig
	c, loadErr := config.Load(a.configPath, a.process.Host)
	if loadErr == nil { // Plain files and --identity need no configuration.
		configured = c.BackupEncryption
	}
	keys, err := a.backupKeys(configured)
	if err != nil {
		return err
	}
	if err := files.Decrypt(ctx, keys); err != nil {
		return errors.Join(err, loadErr)
	}
	return nil
}

type fileAuditSource struct{ *trail.Reading }

// Search implements auditSource.
func (f fileAuditSource) Search(ctx context.Context, q *adminv1.SearchAuditRequest, handle func(*adminv1.SearchAuditResponse) error) error {
	return admin.AuditPager{Search: f.Reading.Search}.Page(ctx, q, handle)
}

type nodeAuditSource struct{ app *app }

// Search implements auditSource.
func (n nodeAuditSource) Search(ctx context.Context, q *adminv1.SearchAuditRequest, handle func(*adminv1.SearchAuditResponse) error) error {
	return stream(ctx, n.app, auditService, auditClient.SearchAudit, q, handle)
}

// Verify implements auditSource.
func (n nodeAuditSource) Verify(ctx context.Context, handle func(*adminv1.VerifyAuditResponse) error) error {
	return stream(ctx, n.app, auditService, auditClient.VerifyAudit, &adminv1.VerifyAuditRequest{}, handle)
}

// incompleteAuditError returns an error that lists the nodes and files that could not be read, or nil if there are none.
func incompleteAuditError(missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	return connect.NewError(connect.CodeUnavailable, fmt.Errorf("the results may be incomplete. Missing:%s", formatFirstItems(missing)))
}

// formatFirstItems formats the first ten texts as indented lines, and counts the rest.
func formatFirstItems(texts []string) (out string) {
	const maxItems = 10
	for i, text := range texts {
		if i == maxItems {
			return out + fmt.Sprintf("\n  and %d more", len(texts)-maxItems)
		}
		out += "\n  " + quoteUnprintable(text)
	}
	return out
}
