package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/pontoon-registry/pontoon/cluster"
)

// ownSecret is where a node that was given no secret keeps one of its own, in its data directory.
const ownSecret = "secret"

// SecretPath is the file that holds the cluster's secrets.
func (c *Config) SecretPath() string {
	return cmp.Or(c.Cluster.SecretFile, filepath.Join(c.Cluster.DataDir, ownSecret))
}

// SecretAtRisk returns a warning if the cluster secret would be lost together with the data directory, and otherwise "".
func (c *Config) SecretAtRisk() string {
	path := c.SecretPath()
	file, _ := filepath.Abs(path) // without a working directory both are empty, and the warning is given
	dir, _ := filepath.Abs(c.Cluster.DataDir)
	if !within(file, dir) {
		return ""
	}
	remedy := "copy it to a safe place outside that directory, and set cluster.secretfile to the copy"
	if !exists(path) {
		remedy = "create one outside that directory with `pontoon cluster secret FILE`, and set cluster.secretfile to it"
	}
	return fmt.Sprintf("the cluster secret %s is inside cluster.datadir, and backups do not include it. A restore without it loses webhooks, "+
		"passwords of remotes, ACME keys and the cluster's certificate authority: %s", path, remedy)
}

// checkSecretSurvives warns if backups are taken that a restore could not fully use.
func (e *examination) checkSecretSurvives() {
	if warning := e.SecretAtRisk(); warning != "" && e.Backup.Enabled {
		e.tell("cluster.secretfile", "%s", warning)
		e.Warnings = append(e.Warnings, e.keys.notices[len(e.keys.notices)-1])
	}
}

// Secrets reads the cluster's secrets; a node that was given none makes one at its first start.
func (c *Config) Secrets(log *slog.Logger) ([]string, error) {
	path := c.SecretPath()
	if c.Cluster.SecretFile == "" {
		if err := WriteSecret(path); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	secrets, warning, err := cluster.ReadSecretFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("cluster.secretfile %s does not exist: create it once with `pontoon cluster secret %s` "+
			"and copy it to every node", path, path)
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("cluster.secretfile: %s", notForUs(path))
	case err != nil:
		return nil, c.noSecret(err)
	}
	if warning != "" {
		log.Warn(warning)
	}
	return secrets, nil
}

// noSecret adds the way on to what is wrong with the file of secrets, such as that it was emptied.
func (c *Config) noSecret(err error) error {
	if c.Cluster.SecretFile == "" {
		return fmt.Errorf("%w: delete the file, and the next start creates a new secret; clients that trust the certificate from `pontoon cluster ca` then need the new certificate", err)
	}
	return fmt.Errorf("%w: copy the file from another node, or create one for a new cluster with `pontoon cluster secret`", err)
}

// notForUs says of a file that only others may read whom this node runs as, and what root types about it.
func notForUs(path string) string {
	who, group := strconv.Itoa(os.Geteuid()), strconv.Itoa(os.Getegid())
	if u, err := user.LookupId(who); err == nil {
		who = u.Username
	}
	if g, err := user.LookupGroupId(group); err == nil {
		group = g.Name
	}
	return fmt.Sprintf("%s is not readable by %s, who runs this node: run `chgrp %s %s && chmod 640 %s`, and give that group access to the parent directories",
		path, who, group, path, path)
}

// WriteSecret makes a secret in a file that was not there, readable by its owner only.
func WriteSecret(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("create a cluster secret: %w", err)
	}
	_, err = f.WriteString(cluster.GenerateSecret() + "\n")
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		// Such as a full disk: half a secret would be taken for a whole one, or refused, at every later start.
		return errors.Join(fmt.Errorf("create a cluster secret: %w", err), os.Remove(path))
	}
	return nil
}
