package login

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/docker/cli/cli/config/configfile"
	"github.com/docker/cli/cli/config/credentials"
	"github.com/docker/cli/cli/config/types"

	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
)

// credentialFiles are docker's config.json and podman's auth.json. Both have the same format, and may name credential
// helpers.
type credentialFiles []*configfile.ConfigFile

// credentialPaths returns the paths of docker's file, which may be empty, and of podman's files.
//
// If DOCKER_CONFIG or REGISTRY_AUTH_FILE is set, only those files are used, because CI jobs use the variables to isolate
// their logins. Otherwise podman's files are included only if they exist. Podman falls back to docker's file, but an old
// login in its own file would take precedence.
func credentialPaths() (docker string, podman []string, err error) {
	if dir := os.Getenv("DOCKER_CONFIG"); dir != "" {
		docker = filepath.Join(dir, "config.json")
	}
	if file := os.Getenv("REGISTRY_AUTH_FILE"); file != "" && filepath.Clean(file) != docker {
		podman = []string{file}
	}
	if docker != "" || podman != nil {
		return docker, podman, nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", nil, fmt.Errorf("%w: set it or DOCKER_CONFIG", err)
	}
	session := fmt.Sprintf("/run/containers/%d/auth.json", os.Getuid())
	if dir := os.Getenv("XDG_RUNTIME_DIR"); dir != "" {
		session = filepath.Join(dir, "containers/auth.json")
	}
	persistent := filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config")), "containers/auth.json")
	return filepath.Join(home, ".docker/config.json"), slices.DeleteFunc([]string{session, persistent}, isAbsent), nil
}

func isAbsent(path string) bool {
	_, err := os.Stat(path)
	return err != nil
}

// openCredentialFiles opens the files that should hold the login for host. It omits docker's file if creating it would
// hide podman's other logins from crane, cosign and pontoon itself.
func openCredentialFiles(host string) (files credentialFiles, _ error) {
	docker, podman, err := credentialPaths()
	if err != nil {
		return nil, err
	}
	hasOtherLogins := false
	for _, path := range podman {
		f, err := openCredentialFile(path)
		if err != nil {
			return nil, err
		}
		files, hasOtherLogins = append(files, f), hasOtherLogins || len(f.CredentialHelpers) > 0
		for name := range f.AuthConfigs {
			hasOtherLogins = hasOtherLogins || name != host
		}
	}
	if docker == "" || (hasOtherLogins && isAbsent(docker) && os.Getenv("DOCKER_CONFIG") == "") {
		return files, nil
	}
	f, err := openCredentialFile(docker)
	if err != nil {
		return nil, err
	}
	if !f.ContainsAuth() { // like docker, detect a helper only while the file has no login
		f.CredentialsStore = credentials.DetectDefaultStore("")
	}
	return append(files, f), nil
}

func openCredentialFile(path string) (*configfile.ConfigFile, error) {
	f := configfile.New(path)
	in, err := os.Open(path)
	if err == nil {
		defer in.Close()
		err = f.LoadFromReader(yamlfile.UTF8(in))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the logins in %s: %w", path, err)
	}
	return f, nil
}

func (files credentialFiles) names() (names []string) {
	for _, f := range files {
		names = append(names, f.Filename)
	}
	return names
}

func (files credentialFiles) store(ctx context.Context, host string, c credential) error {
	for _, f := range files {
		if err := remote.WithHelper(ctx, func() error {
			return f.GetCredentialsStore(host).Store(types.AuthConfig{ServerAddress: host, Username: c.Username, Password: c.Password})
		}); err != nil {
			return fmt.Errorf("store the login for %s: %w", f.Filename, err)
		}
	}
	return nil
}

// erase removes the logins for host, and returns the distinct ones that it found, even with an error.
func (files credentialFiles) erase(ctx context.Context, host string) (found []credential, failure error) {
	for _, f := range files {
		var stored types.AuthConfig
		store := f.GetCredentialsStore(host)
		err := remote.WithHelper(ctx, func() (err error) { stored, err = store.Get(host); return err })
		if err == nil && stored.Password != "" {
			if c := (credential{stored.Username, stored.Password}); !slices.Contains(found, c) {
				found = append(found, c)
			}
			err = remote.WithHelper(ctx, func() error { return store.Erase(cmp.Or(stored.ServerAddress, host)) })
		}
		if err != nil {
			failure = errors.Join(failure, fmt.Errorf("erase the login for %s: %w", f.Filename, err))
		}
	}
	return found, failure
}
