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

// loginFiles are docker's config.json and podman's auth.json, which have one format, with the helpers that they name.
type loginFiles []*configfile.ConfigFile

// paths answers where logins belong; docker may be empty. Variables name the only files, since jobs keep apart by them.
// Podman reads docker's file after its own, so it needs none, but an old login in one that it has would win.
func paths() (docker string, podman []string, err error) {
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
	lasting := filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config")), "containers/auth.json")
	return filepath.Join(home, ".docker/config.json"), slices.DeleteFunc([]string{session, lasting}, absent), nil
}

func absent(path string) bool {
	_, err := os.Stat(path)
	return err != nil
}

// openFiles leaves docker's out where creating it would hide podman's other logins from crane, cosign and pontoon itself.
func openFiles(host string) (files loginFiles, _ error) {
	docker, podman, err := paths()
	if err != nil {
		return nil, err
	}
	others := false
	for _, path := range podman {
		f, err := openFile(path)
		if err != nil {
			return nil, err
		}
		files, others = append(files, f), others || len(f.CredentialHelpers) > 0
		for name := range f.AuthConfigs {
			others = others || name != host
		}
	}
	if docker == "" || others && absent(docker) && os.Getenv("DOCKER_CONFIG") == "" {
		return files, nil
	}
	f, err := openFile(docker)
	if err != nil {
		return nil, err
	}
	if !f.ContainsAuth() { // as docker does, and only until its file has a login
		f.CredentialsStore = credentials.DetectDefaultStore("")
	}
	return append(files, f), nil
}

func openFile(path string) (*configfile.ConfigFile, error) {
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

func (files loginFiles) names() (names []string) {
	for _, f := range files {
		names = append(names, f.Filename)
	}
	return names
}

func (files loginFiles) store(ctx context.Context, host string, c credential) error {
	for _, f := range files {
		if err := remote.WithHelper(ctx, func() error {
			return f.GetCredentialsStore(host).Store(types.AuthConfig{ServerAddress: host, Username: c.Username, Password: c.Password})
		}); err != nil {
			return fmt.Errorf("store the login for %s: %w", f.Filename, err)
		}
	}
	return nil
}

// erase answers the different logins that it found, also beside an error.
func (files loginFiles) erase(ctx context.Context, host string) (found []credential, failure error) {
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
