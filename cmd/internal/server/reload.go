package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// reloadPollInterval is how often the node checks cluster.secretfile, the files of cluster.tls and the files with storage
// credentials for changes. The registry's certificates and password files are watched by the packages that use them.
const reloadPollInterval = 10 * time.Second

// runReloader reloads the cluster's certificates, its secrets and the storage credentials on SIGHUP and when their files
// change, until ctx is canceled. After a failed reload, the old values remain in use and the next poll retries.
// SIGHUP also forces a reload of the registry's certificate, whose files package api polls itself.
func (r *registry) runReloader(ctx context.Context) error {
	hup := make(chan os.Signal, 1)
	if r.process.Simulation == nil {
		signal.Notify(hup, syscall.SIGHUP)
		defer signal.Stop(hup)
	}
	tick := time.NewTicker(reloadPollInterval)
	defer tick.Stop()
	trust := &reloadGroup{reason: "a cluster secret or CA file changed", files: func() []string { return r.secrets.files },
		checksum: r.secrets.checksum, steps: []func() error{r.reloadSecrets, r.reloadOperatorCA}}
	store := &reloadGroup{reason: "a file with storage credentials may have changed", files: r.settings.source.Files,
		checksum: r.settings.source.Seen, steps: []func() error{func() error { return r.reloadStore(ctx) }}}
	poll := func() {
		for _, group := range []*reloadGroup{trust, store} {
			// Retry after a failure, because files that belong together are never replaced at the same instant.
			if group.changed() || group.err != nil {
				group.err = r.reload(group.reason, group.steps...)
			}
		}
	}
	if r.settings.source.Read != nil {
		r.stores.First.SetFixedCredentials(r.settings.source.First.FixedStoreKeys())
	}
	poll()
	for {
		r.settings.reloadErr.Store(new(errors.Join(trust.err, store.err)))
		health.Done(ctx, r.checkFiles(ctx), time.Now().Add(reloadPollInterval))
		select {
		case <-ctx.Done():
			return nil
		case <-hup:
			// Update the checksums, so that the next poll does not reload the same changes.
			trust.changed()
			store.changed()
			// Reload the groups separately, so that an unresponsive store does not keep new secrets from being used.
			trust.err = r.reload("SIGHUP", append([]func() error{r.listener.server.Reload}, trust.steps...)...)
			store.err = r.reload("SIGHUP, for the store", store.steps...)
		case <-tick.C:
			poll()
		}
	}
}

// reloadGroup is a set of files and the steps that reload them.
type reloadGroup struct {
	reason   string
	files    func() []string
	steps    []func() error
	checksum reread.Sum
	err      error
}

// changed reports whether a file has changed since the last call.
func (group *reloadGroup) changed() bool { return group.checksum.Changed(group.files()) }

// checkFiles is the health check that reports changed files that could not be loaded.
func (r *registry) checkFiles(context.Context) error {
	errs := []error{r.listener.server.Unread(), r.auth.Unread()}
	if failed := r.settings.reloadErr.Load(); failed != nil {
		errs = append(errs, *failed)
	}
	if d := r.providers.ldap; d != nil {
		errs = append(errs, d.Unread())
	}
	if err := errors.Join(errs...); err != nil {
		problems := redact.Text(strings.ReplaceAll(err.Error(), "\n", "; "))
		return errors.New("the previous values remain in use, and a restart may fail: " + problems)
	}
	return nil
}

// reload runs all steps, logs the outcome and returns their errors.
func (r *registry) reload(reason string, steps ...func() error) error {
	var errs []error
	for _, step := range steps {
		errs = append(errs, step())
	}
	if err := errors.Join(errs...); err != nil {
		r.log.Error("reload failed; the previous values remain in use", "why", reason, "error", err)
		return err
	}
	r.log.Info("reloaded", "why", reason, "secrets", r.secrets.trust.SecretIDs())
	return nil
}

// reloadSecrets gives the current secrets to r.secrets.trust and the Raft node. The list is validated before it replaces the old
// one.
func (r *registry) reloadSecrets() error {
	if r.cfg.Cluster.SecretFile == "" { // Secrets would replace a missing file.
		if _, err := os.Stat(r.cfg.SecretPath()); err != nil {
			return fmt.Errorf("read the cluster secret: %w: restore the file. Without it, the next start creates a new secret, "+
				"which cannot decrypt the stored credentials", err)
		}
	}
	secrets, err := r.cfg.Secrets(r.log)
	if err != nil {
		return err
	}
	if err := r.secrets.trust.Reload(secrets); err != nil {
		return err
	}
	if !r.isMember() {
		r.standby.SetSecretIDs(r.secrets.trust.SecretIDs())
		return nil
	}
	return errors.Join(r.node.SetSecrets(secrets), r.secrets.rememberSecrets(secrets))
}

// reloadOperatorCA reloads the files of cluster.tls, which a standby does not use.
func (r *registry) reloadOperatorCA() error {
	if !r.isMember() {
		return nil
	}
	return r.node.ReloadOperatorCA()
}

// reloadStore reads the configuration again and applies its credentials to the buckets of layers, backups and the
// replica, and to the notification endpoints. It logs other changes, which require a restart.
func (r *registry) reloadStore(ctx context.Context) error {
	s := &r.settings.source
	if s.Read == nil {
		return nil
	}
	if path := s.Once(); path != "" {
		r.log.Warn("the storage credentials cannot be reloaded, because the configuration cannot be read again: "+
			"restart the node to change them", "from", path)
		return nil
	}
	c, err := s.Read()
	if err == nil {
		err = s.Emptied(c)
	}
	if err != nil {
		return err
	}
	r.settings.needRestart.Store(new(s.NeedRestart(c)))
	if needRestart := s.News(c); len(needRestart) > 0 {
		r.log.Warn("the configuration has changes that require a restart: "+strings.Join(needRestart, ", "), "config", c.File)
	}
	if reason := c.HiddenKeys(); reason != "" {
		r.log.Warn("the credentials in the configuration file are not in use: "+reason, "config", c.File)
	}
	if r.isMember() {
		r.notifier.Renew(c.Notifications.Endpoints)
		err = r.storage.RenewBackupCredentials(ctx, c.Config)
	}
	return errors.Join(err, r.stores.RenewCredentials(ctx, c.Config))
}
