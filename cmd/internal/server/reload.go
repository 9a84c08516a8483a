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
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// trustPoll is how often the files of cluster.secretfile and cluster.tls are looked at, and those that name the store's credentials;
// the registry's certificates and passwords are watched where they are used.
const trustPoll = 10 * time.Second

// reloadOn reads certificates, secrets and the store's credentials again at every SIGHUP, and when their files
// change; the registry's own certificate at SIGHUP only. What cannot be read leaves the old in use, and is tried again.
func (r *registry) reloadOn(ctx context.Context) error {
	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	defer signal.Stop(hup)
	tick := time.NewTicker(trustPoll)
	defer tick.Stop()
	trust := &reloading{why: "a cluster secret or CA file changed", files: r.trustFiles, seen: r.trustSeen,
		steps: []func() error{r.reloadSecrets, r.node.ReloadOperatorCA}}
	store := &reloading{why: "a file with storage credentials may have changed", files: r.settings.Files, seen: r.settings.Seen,
		steps: []func() error{func() error { return r.reloadStore(ctx) }}}
	poll := func() {
		for _, l := range []*reloading{trust, store} {
			// Two files that belong together are never replaced at the same moment.
			if l.look() || l.failed != nil {
				l.failed = r.reload(l.why, l.steps...)
			}
		}
	}
	r.tellFixedKeys()
	poll()
	for {
		r.unread.Store(new(errors.Join(trust.failed, store.failed)))
		select {
		case <-ctx.Done():
			return nil
		case <-hup:
			trust.look()
			store.look()
			// Each for itself: a store that does not answer keeps no secret from being taken.
			trust.failed = r.reload("SIGHUP", append([]func() error{r.server.Reload}, trust.steps...)...)
			store.failed = r.reload("SIGHUP, for the store", store.steps...)
		case <-tick.C:
			poll()
		}
	}
}

// reloading is what is read again when its files change.
type reloading struct {
	why    string
	files  func() []string
	steps  []func() error
	seen   reread.Sum
	failed error
}

// look says whether a file has changed since the last look.
func (l *reloading) look() bool { return l.seen.Changed(l.files()) }

// files is the check that names files which have changed and cannot be used.
func (r *registry) files(context.Context) error {
	errs := []error{r.server.Unread(), r.auth.Unread()}
	if failed := r.unread.Load(); failed != nil {
		errs = append(errs, *failed)
	}
	if d := r.elsewhere.ldap; d != nil {
		errs = append(errs, d.Unread())
	}
	if err := errors.Join(errs...); err != nil {
		return errors.New("the previous values remain in use, and a restart may fail: " + redact.Text(strings.ReplaceAll(err.Error(), "\n", "; ")))
	}
	return nil
}

// trustFiles are all that the cluster's trust is read from.
func (r *registry) trustFiles() []string {
	t := r.cfg.Cluster.TLS
	return []string{r.cfg.SecretPath(), t.Certificate, t.Key, t.CA}
}

// reload logs what its steps answer, and hands it on for status.
func (r *registry) reload(why string, steps ...func() error) error {
	var errs []error
	for _, step := range steps {
		errs = append(errs, step())
	}
	if err := errors.Join(errs...); err != nil {
		r.log.Error("reload failed; the previous values remain in use", "why", why, "error", err)
		return err
	}
	r.log.Info("reloaded", "why", why, "secrets", r.trust.SecretIDs())
	return nil
}

// reloadSecrets gives new secrets to both authorities; the list is checked before it replaces anything.
func (r *registry) reloadSecrets() error {
	secrets, err := r.cfg.Secrets(r.log)
	if err != nil {
		return err
	}
	if err := r.trust.Reload(secrets); err != nil {
		return err
	}
	return r.node.SetSecrets(secrets)
}

// reloadStore gives the credentials that the configuration names now to the buckets of layers and of backups, and to notifications.
func (r *registry) reloadStore(ctx context.Context) error {
	s := &r.settings
	if s.Read == nil {
		return nil
	}
	if path := s.Once(); path != "" {
		r.log.Warn("the storage credentials cannot be reloaded, because the configuration cannot be read again: restart the node to change them", "from", path)
		return nil
	}
	c, err := s.Read()
	if err == nil {
		err = s.Emptied(c)
	}
	if err != nil {
		return err
	}
	if waits := s.News(c); len(waits) > 0 {
		r.log.Warn("the configuration has changes that require a restart: "+strings.Join(waits, ", "), "config", c.File)
	}
	if why := c.HiddenKeys(); why != "" {
		r.log.Warn("the credentials in the configuration file are not in use: "+why, "config", c.File)
	}
	r.notifier.Renew(c.Notifications.Endpoints)
	return errors.Join(
		r.renew(ctx, "storage.s3", r.store.renew, c.Storage.S3),
		r.renew(ctx, "backup.s3", r.backup.renew, c.Backup.S3))
}

func (r *registry) renew(ctx context.Context, section string, renew func(context.Context, config.S3Config) (bool, error), c config.S3Config) error {
	if renew == nil {
		return nil
	}
	changed, err := renew(ctx, c)
	if err != nil {
		return fmt.Errorf("%s: %w", section, err)
	}
	if changed {
		r.log.Info("new credentials are in use", "section", section)
	}
	return nil
}

// tellFixedKeys has status say which credentials of the layers' bucket wait for a restart.
func (r *registry) tellFixedKeys() {
	if r.settings.Read == nil {
		return
	}
	if why := r.settings.First.FixedStoreKeys(); why != "" {
		r.store.health.keysFrom(why)
	}
}
