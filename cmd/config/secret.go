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
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster"
)

// generatedSecretFile is the file in the data directory that holds the generated secret if cluster.secretfile is not set.
const generatedSecretFile = "secret"

// missingSecretRemedy starts with the copy, because a node with a new secret can neither reach its cluster nor decrypt stored values.
const missingSecretRemedy = "copy it from another node or from your own copy. " +
	"Only for a new cluster, create it once with `pontoon cluster secret FILE` and copy it to every node"

// SecretPath returns the path of the file that holds the cluster secrets.
func (c *Config) SecretPath() string {
	return cmp.Or(c.Cluster.SecretFile, filepath.Join(c.Cluster.DataDir, generatedSecretFile))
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
	return fmt.Sprintf("the cluster secret %s is inside cluster.datadir, and backups do not include it. "+
		"A restore without it loses the passwords and second factors of local users, webhooks, "+
		"passwords of remotes, ACME keys and the cluster's certificate authority: %s", path, remedy)
}

// checkSecretSurvives warns if backups are taken that a restore could not fully use.
func (v *validator) checkSecretSurvives() {
	if warning := v.SecretAtRisk(); warning != "" && v.Backup.Enabled {
		v.notice("cluster.secretfile", "%s", warning)
		v.Warnings = append(v.Warnings, v.keys.notices[len(v.keys.notices)-1])
	}
}

// FormerSecrets returns the secrets that the node generated before cluster.secretfile was set, if that file lacks them.
func (c *Config) FormerSecrets() []string {
	former, _, formerErr := cluster.ReadSecretFile(filepath.Join(c.Cluster.DataDir, generatedSecretFile))
	if formerErr != nil { // usually there is no such file
		return nil
	}
	current, _, _ := cluster.ReadSecretFile(c.SecretPath()) // Secrets reports the error
	return slices.DeleteFunc(former, func(secret string) bool { return slices.Contains(current, secret) })
}

// checkFormerSecret warns if stored values may be encrypted with a secret that the node no longer loads.
func (v *validator) checkFormerSecret() {
	if len(v.FormerSecrets()) == 0 {
		return
	}
	v.notice("cluster.secretfile", "lacks the secret in %s, with which this node may have encrypted passwords, webhooks, remotes and "+
		"ACME keys. If you have rotated that secret, delete the old file. Otherwise append the secret to %s as the last line, "+
		"until `pontoon cluster trust` shows that it is unused", filepath.Join(v.Cluster.DataDir, generatedSecretFile), v.SecretPath())
}

// Secrets reads the cluster secrets. If cluster.secretfile is not set, the first call generates one.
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
		return nil, fmt.Errorf("cluster.secretfile %s does not exist: %s", path, strings.ReplaceAll(missingSecretRemedy, "FILE", path))
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("cluster.secretfile: %s", permissionMessage(path))
	case err != nil:
		return nil, c.withSecretRemedy(err)
	}
	if warning != "" {
		log.Warn(warning)
	}
	return secrets, nil
}

// withSecretRemedy adds a remedy to an error about the secret file, such as an empty file.
func (c *Config) withSecretRemedy(err error) error {
	if c.Cluster.SecretFile == "" {
		return fmt.Errorf("%w: delete the file, and the next start creates a new secret; "+
			"clients that trust the certificate from `pontoon cluster ca` then need the new certificate", err)
	}
	return fmt.Errorf("%w: copy the file from another node, or create one for a new cluster with `pontoon cluster secret`", err)
}

// permissionMessage describes a file that the node's user cannot read, with the command that fixes it.
func permissionMessage(path string) string {
	owner, group := strconv.Itoa(os.Geteuid()), strconv.Itoa(os.Getegid())
	if u, err := user.LookupId(owner); err == nil {
		owner = u.Username
	}
	if g, err := user.LookupGroupId(group); err == nil {
		group = g.Name
	}
	return fmt.Sprintf("%s is not readable by %s, who runs this node: "+
		"run `chgrp %s %s && chmod 640 %s`, and give that group access to the parent directories",
		path, owner, group, path, path)
}

// WriteSecret writes a new secret to a file that only its owner can read. It fails if the file exists.
func WriteSecret(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("create a cluster secret: %w", err)
	}
	_, err = f.WriteString(cluster.GenerateSecret() + "\n")
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		// Remove a partial file, for example on a full disk. Every later start would reject it or accept a truncated
		// secret.
		return errors.Join(fmt.Errorf("create a cluster secret: %w", err), os.Remove(path))
	}
	return nil
}

// NeededInDataDir returns the paths inside the data directory that a restore needs: of the layers, the backups and the secret.
func (c *Config) NeededInDataDir() (paths []string) {
	candidates := []string{c.Backup.Directory, c.SecretPath()}
	if c.Storage.Driver == "filesystem" {
		candidates = append(candidates, c.Storage.Filesystem.RootDirectory)
	}
	dir, _ := filepath.Abs(c.Cluster.DataDir) // without a working directory, relative paths become empty, and are returned
	for _, path := range candidates {
		absolute, _ := filepath.Abs(path)
		if path != "" && within(absolute, dir) {
			paths = append(paths, path)
		}
	}
	return paths
}
