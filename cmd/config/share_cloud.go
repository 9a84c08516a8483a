package config

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// storesBySection returns the stores whose driver has a section in the configuration, by the path of that section.
func (l *Loaded) storesBySection() map[string]StorageConfig {
	all := map[string]StorageConfig{}
	add := func(section string, store StorageConfig) {
		if path := join(section, store.Driver); l.keys.named(path) {
			all[path] = store
		}
	}
	add(l.StorageSection(), l.Storage)
	add("replica", l.Replica.Storage)
	add("storage.marker", l.markers[0])
	add("replica.marker", l.markers[1])
	if l.Backup.Enabled && l.Backup.ownBucket {
		add("backup", l.BackupLocation())
	}
	for _, r := range l.OtherRegions() {
		add(r.Section, r.Storage)
	}
	for i, old := range l.Stores {
		add(join(storesPath, strconv.Itoa(i)), old.Storage)
	}
	return all
}

// addCloudCredentials turns the long-lived credentials in the variables of cloud SDKs into settings. It lists temporary or
// host-specific ones in Needed.
func (s *sharing) addCloudCredentials(h Host) error {
	stores := s.from.storesBySection()
	for _, section := range slices.Sorted(maps.Keys(stores)) {
		switch store := stores[section]; store.Driver {
		case "s3":
			s.addAWSCredentials(h, section, store.S3)
		case "azure":
			if store.Azure.AccountKey == "" {
				s.need(h, "AZURE_TENANT_ID", "AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET", "AZURE_FEDERATED_TOKEN_FILE", "AZURE_AUTHORITY_HOST")
			}
		case "gcs":
			if path := h.Getenv("GOOGLE_APPLICATION_CREDENTIALS"); path != "" && store.GCS.KeyFile == "" && store.GCS.Credentials == "" {
				if err := s.addFile(section+".keyfile", path); err != nil {
					return err
				}
			}
		}
	}
	slices.Sort(s.Needed)
	s.Needed = slices.Compact(s.Needed)
	return nil
}

func (s *sharing) addAWSCredentials(h Host, section string, store S3Config) {
	if store.RegionEndpoint == "" {
		s.need(h, "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3")
	}
	if store.AccessKey != "" {
		return
	}
	id, secret := h.Getenv("AWS_ACCESS_KEY_ID"), h.Getenv("AWS_SECRET_ACCESS_KEY")
	if id != "" && secret != "" && h.Getenv("AWS_SESSION_TOKEN") == "" {
		s.put(section+".accesskey", literal(id))
		s.put(section+".secretkey", literal(secret))
		return
	}
	s.need(h, "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE",
		"AWS_CONFIG_FILE", "AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_FULL_URI",
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
	if path := filepath.Join(h.Getenv("HOME"), ".aws", "credentials"); exists(path) {
		s.Needed = append(s.Needed, path)
	}
}

// need adds the variables that are set to Needed.
func (s *sharing) need(h Host, variables ...string) {
	for _, name := range variables {
		if h.Getenv(name) != "" {
			s.Needed = append(s.Needed, "$"+name)
		}
	}
}

// UsesCloudEnvironment reports whether a store takes its credentials or endpoint from the variables or the home directory of h.
func (l *Loaded) UsesCloudEnvironment(h Host) bool {
	s := &sharing{from: l}
	err := s.addCloudCredentials(h)
	return err != nil || s.root != nil || len(s.Files) > 0 || len(s.Needed) > 0
}

// CheckStoreMounted returns an error if the layers of an existing cluster are in a directory that this host has not mounted.
func (l *Loaded) CheckStoreMounted() error {
	if l.Storage.IsBucket() {
		return nil
	}
	root := l.Storage.Filesystem.RootDirectory
	if _, err := os.Stat(filepath.Join(root, "_objects")); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s does not contain the cluster's storage: mount the shared directory there", root)
	}
	return nil
}

// Mounts returns the shared directories that the node writes to.
func (l *Loaded) Mounts() (dirs []string) {
	for _, store := range append([]StorageConfig{l.Storage, l.markers[0], l.Replica.Storage, l.markers[1]}, l.regionalStores()...) {
		if store.Driver == "filesystem" {
			dirs = append(dirs, store.Filesystem.RootDirectory)
		}
	}
	if l.Backup.Enabled && l.Backup.Directory != "" {
		dirs = append(dirs, l.Backup.Directory)
	}
	return dirs
}
