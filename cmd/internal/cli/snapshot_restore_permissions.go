package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
)

// restoredRights says where the rights of a restored cluster are from.
type restoredPermissions struct {
	From stateSummary `json:"from"`
	// Doubt says why that may not be the newest state that was backed up.
	Doubt string `json:"doubt,omitempty"`
	// Revision is that of the rules. Secrets counts those that were alive; Revoked says that the restore ended them.
	Revision uint64 `json:"revision"`
	Secrets  int    `json:"secrets"`
	Revoked  bool   `json:"revoked"`
}

// foundWithRights makes the loaded state a new cluster's, with the rights of the newest state that can be read.
func (a *app) bootstrapWithPermissions(ctx context.Context, into *cluster.Restoration, from *openedSnapshot, have *backup.Loaded) (*restoredPermissions, error) {
	m := a.startProgress()
	defer m.end()
	newest, err := backup.LoadNewest(ctx, from.Snapshot, have, into.Scratch, loadProgress(m, "newest permissions: "))
	if err != nil {
		return nil, err
	}
	into.TakeRights(newest.Store)
	if err := into.Found(time.Now()); err != nil {
		return nil, err
	}
	v := into.View()
	defer v.Close()
	rights := &restoredPermissions{From: summarizeState(newest.Loaded), Revision: v.Access().Rules().Policy().GetRevision()}
	if newest.Doubt != nil {
		rights.Doubt = newest.Doubt.Error()
	}
	rights.Secrets, err = into.LiveSecrets(time.Now())
	return rights, err
}

// settleSecrets revokes them if the operator wants it. Where some are in doubt, the operator has to say.
func (a *app) revokeSecretsIfRequested(into *cluster.Restoration, r snapshotRestoreOptions, rights *restoredPermissions) (err error) {
	rights.Revoked = r.revokeSecrets
	if rights.Doubt != "" && rights.Secrets > 0 && !r.revokeSecrets && !r.keepSecrets {
		rights.Revoked, err = a.askToRevoke(rights)
	}
	if err != nil || !rights.Revoked {
		return err
	}
	return into.RevokeSecrets(time.Now())
}

// askToRevoke has no default: one answer stops every pipeline, the other may let a thief in. A script's input is not read.
func (a *app) askToRevoke(rights *restoredPermissions) (bool, error) {
	_, _ = io.WriteString(a.err, rights.origin()) // the answer decides, not the question
	if isTerminal(a.in) && isTerminal(a.raw.err) {
		_, _ = fmt.Fprintf(a.err, "Revoke all robot secrets and personal access tokens (%d)? [y/n] ", rights.Secrets)
		line, _ := bufio.NewReader(io.LimitReader(a.in, 1024)).ReadString('\n')
		switch strings.ToLower(strings.TrimSpace(line)) {
		case "y", "yes":
			return true, nil
		case "n", "no":
			return false, nil
		}
	}
	return false, &usageError{text: fmt.Sprintf("nothing was restored: secrets that were revoked after the snapshot would work again. "+
		"Use --revoke-secrets to revoke all robot secrets and personal access tokens (%d), or --keep-secrets", rights.Secrets)}
}

// origin says as of when the rights are.
func (r *restoredPermissions) origin() string {
	text := "Permissions come from the newest state in the backup."
	if r.Doubt != "" {
		text = "The newest permissions may be missing: " + r.Doubt + "."
	}
	return fmt.Sprintf("%s\nAccess rules (revision %d), secrets and disabled accounts are as of index %d, %s.\n"+
		"If you revoked a secret, disabled an account or removed a permission after that, do it again.\n",
		text, r.Revision, r.From.Index, r.From.Time.Format(time.RFC3339))
}

func (r *restoredPermissions) write(w io.Writer) {
	_, _ = fmt.Fprintf(w, "\n%s", r.origin())
	switch {
	case r.Secrets == 0:
	case r.Revoked:
		_, _ = fmt.Fprintf(w, "All secrets are revoked (%d). Create new ones with `pontoon robot rotate` and `pontoon token create`.\n", r.Secrets)
	default:
		_, _ = fmt.Fprintf(w, "Valid secrets: %d. `pontoon robot list` and `pontoon token list` show them.\n", r.Secrets)
	}
}
