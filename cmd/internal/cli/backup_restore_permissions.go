package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/userkeys"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// restoredPermissions describes the state that a restored cluster took its access rules and secrets from.
type restoredPermissions struct {
	From stateSummary `json:"from"`
	// Doubt, if set, explains why From may not be the newest state that was backed up.
	Doubt string `json:"doubt,omitempty"`
	// Revision is the revision of the access rules. Secrets counts the valid secrets, and Revoked reports that the
	// restore revoked them.
	Revision uint64 `json:"revision"`
	Secrets  int    `json:"secrets"`
	Revoked  bool   `json:"revoked"`
	// Passwords counts the passwords of local users, to which Revoked applies too. Invited counts the users without a password.
	Passwords     int                    `json:"passwords"`
	Invited       int                    `json:"invited"`
	Undecryptable userkeys.Undecryptable `json:"undecryptable"`
	// lacksRevocation is true if a revocation is known to be missing.
	lacksRevocation bool
}

// bootstrapWithPermissions turns the loaded state into a new cluster, with the permissions of the newest state that can
// be read.
func (a *app) bootstrapWithPermissions(
	ctx context.Context, into *cluster.Restoration, from *openedSnapshot, restored *restoredSnapshot, acceptReaders bool,
) (*restoredPermissions, error) {
	line := a.startProgress()
	newest, err := backup.LoadNewest(ctx, from.Snapshot, restored.Loaded, into.Scratch, loadProgress(line, "newest permissions: "))
	line.end()
	if err == nil && newest.Store != nil {
		err = a.checkReaders(into.Store(), newest.Store, acceptReaders)
	}
	if err != nil {
		return nil, err
	}
	into.TakeRights(newest.Store)
	if err := into.Found(time.Now()); err != nil {
		return nil, err
	}
	v := into.View()
	defer v.Close()
	permissions := &restoredPermissions{From: summarizeState(newest.Loaded), Revision: v.Access().Rules().Policy().GetRevision()}
	if newest.Doubt == nil {
		newest.Doubt = a.checkLaterRevocations(ctx, from.source, restored.heads, newest.Loaded)
	}
	permissions.lacksRevocation = errors.As(newest.Doubt, new(missingRevocationError)) ||
		restored.heads.MissingFromBackup(newest.Loaded) != 0
	if newest.Doubt != nil {
		permissions.Doubt = newest.Doubt.Error()
	}
	err = v.Access().EachUser(func(_ string, u *metav1.User) bool {
		if u.GetPassword() == nil {
			permissions.Invited++
		} else {
			permissions.Passwords++
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	permissions.Secrets, err = into.LiveSecrets(time.Now())
	return permissions, err
}

// checkSecuritySettings warns of each security setting that differs from the restored cluster's. It fails if the login would be
// lost, unless accepted is set or backups are turned off, as in a drill. It closes v.
func (a *app) checkSecuritySettings(c *config.Loaded, v *meta.View, accepted bool) error {
	defer v.Close()
	switch {
	case c.Auth.Login() || accepted:
	case v.Access().RequiresLogin() && !c.Backup.Enabled && c.Named("backup.enabled"):
		_, _ = fmt.Fprintln(a.err, "warning: the old cluster required a login, and this configuration gives every client "+
			"all permissions: copy the section auth before you start the node, or keep clients away")
	case v.Access().RequiresLogin():
		return &exitError{exitConflict, errors.New("nothing was restored: the old cluster required a login, and this configuration " +
			"would give every client all permissions. Copy the section auth, or use --accept-readers")}
	case !v.Access().RecordsLogin():
		_, _ = fmt.Fprintln(a.err, "warning: this configuration requires no login, and the backup does not record whether "+
			"the old cluster did: check the section auth before you start the node")
	}
	recorded := v.Access().SecuritySettings()
	for _, s := range c.Security() {
		if value, known := recorded[s.GetName()]; known && value != s.GetValue() {
			_, _ = fmt.Fprintf(a.err, "warning: %s is %q in this configuration, and was %q in the old cluster: "+
				"check it before you start the node\n", s.GetName(), s.GetValue(), value)
		}
	}
	return nil
}

// checkReaders lists the repositories whose restored images gain readers. It fails if those include all users, unless accepted is set.
func (a *app) checkReaders(restored, newest *kv.Store, accepted bool) error {
	gained, err := meta.GainedReaders(restored, newest)
	if err != nil || len(gained) == 0 {
		return err
	}
	_, _ = fmt.Fprintln(a.err, "warning: the restore brings back deleted or moved images, and the newest permissions add these readers:")
	public := false
	for _, name := range slices.Sorted(maps.Keys(gained)) {
		_, _ = fmt.Fprintf(a.err, "  %s  %s\n", name, quoteUnprintable(strings.Join(gained[name], ", ")))
		public = public || slices.Contains(gained[name], policy.Anonymous) || slices.Contains(gained[name], policy.Everybody)
	}
	_, err = fmt.Fprintln(a.err, "Keep clients away from the restored node until you have moved, deleted or restricted them.")
	if public && !accepted {
		return &exitError{exitConflict, errors.New("nothing was restored: private images would become public. " +
			"Restore to a later time, or use --accept-readers")}
	}
	return err
}

// revokeSecretsIfRequested revokes all secrets if the operator asks for that. If the newest permissions may be missing,
// the operator must choose.
func (a *app) revokeSecretsIfRequested(
	into *cluster.Restoration, opts snapshotRestoreOptions, permissions *restoredPermissions,
) (err error) {
	permissions.Revoked = opts.revokeSecrets
	switch {
	case permissions.Doubt == "" || opts.revokeSecrets || opts.keepSecrets:
	case permissions.Secrets+permissions.Passwords > 0:
		permissions.Revoked, err = a.askToRevoke(permissions)
	case permissions.lacksRevocation:
		err = &usageError{text: fmt.Sprintf("nothing was restored, because the state lacks a revocation (%s). "+
			"Use --keep-secrets, and repeat the revocation before clients connect", permissions.Doubt)}
	}
	if err != nil || !permissions.Revoked {
		return err
	}
	return into.RevokeSecrets(time.Now())
}

// askToRevoke asks whether to revoke all secrets. There is no default: revoking stops every pipeline, and keeping may
// revive a leaked secret. It reads a reply only from a terminal.
func (a *app) askToRevoke(permissions *restoredPermissions) (bool, error) {
	_, _ = io.WriteString(a.err, permissions.origin()) // only the reply matters, so a write error is ignored
	if isTerminal(a.in) && isTerminal(a.raw.err) {
		_, _ = fmt.Fprintf(a.err, "Revoke %s? [y/n] ", permissions.revocable())
		line, _ := bufio.NewReader(io.LimitReader(a.in, 1024)).ReadString('\n')
		switch strings.ToLower(strings.TrimSpace(line)) {
		case "y", "yes":
			return true, nil
		case "n", "no":
			return false, nil
		}
	}
	return false, &usageError{text: fmt.Sprintf("nothing was restored: secrets that were revoked after the backup would work again. "+
		"Use --revoke-secrets to revoke %s, or --keep-secrets", permissions.revocable())}
}

// revocable describes the credentials that --revoke-secrets revokes.
func (p *restoredPermissions) revocable() string {
	text := fmt.Sprintf("all robot secrets and personal access tokens (%d)", p.Secrets)
	if p.Passwords > 0 {
		text += fmt.Sprintf(" and the passwords of all local users (%d)", p.Passwords)
	}
	return text
}

// origin describes the point in time that the permissions come from.
func (p *restoredPermissions) origin() string {
	text := "Permissions come from the newest state in the backup."
	if p.Doubt != "" {
		text = "The newest permissions may be missing: " + p.Doubt + "."
	}
	return fmt.Sprintf("%s\nAccess rules (revision %d), secrets and users are as of index %d, %s.\n"+
		"If you revoked a secret, changed a password, disabled an account or removed a permission after that, do it again.\n",
		text, p.Revision, p.From.Index, p.From.Time.Format(time.RFC3339))
}

func (p *restoredPermissions) write(w io.Writer) {
	_, _ = fmt.Fprintf(w, "\n%s", p.origin())
	switch {
	case p.Secrets == 0:
	case p.Revoked:
		_, _ = fmt.Fprintf(w, "All secrets are revoked (%d). "+
			"Create new ones with `pontoon robot rotate NAME` and `pontoon token create --user NAME`.\n",
			p.Secrets)
	default:
		_, _ = fmt.Fprintf(w, "Valid secrets: %d. `pontoon robot list` and `pontoon token list` show them.\n", p.Secrets)
	}
	if p.Revoked && p.Passwords > 0 {
		_, _ = fmt.Fprintf(w, "All passwords of local users are revoked (%d). On a node, run `pontoon user reset NAME` for each user.\n",
			p.Passwords)
	}
	if p.Invited > 0 {
		_, _ = fmt.Fprintf(w, "Invitation and reset links no longer work. Users who need a new link: %d. "+
			"`pontoon user list --needs-reset` shows them.\n", p.Invited)
	}
}
