package config

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/reread"
)

// Reread reloads the configuration of a running node. Bucket credentials take effect without a restart; for other
// settings it reports that a restart is needed.
type Reread struct {
	// Read loads the configuration as at startup; nil disables reloading. First is the configuration loaded at startup.
	Read  func() (*Loaded, error)
	First *Loaded
	Host  Host
	// Seen is the checksum of the contents of Files at startup.
	Seen reread.Sum
	// reported lists the settings that News last reported as needing a restart.
	reported []string
}

// NewReread returns a Reread for the configuration loaded from path. Call it immediately after loading, so that changes
// made during a slow startup are detected.
func NewReread(first *Loaded, path string, h Host) Reread {
	s := Reread{First: first, Host: h, Read: func() (*Loaded, error) { return Load(path, h) }}
	s.Seen.Changed(s.Files())
	return s
}

// Files returns the files that can hold credentials: the configuration file, the files named by REGISTRY_…_FILE
// variables, the AWS SDK's credentials file, and the key files for Google Cloud Storage.
func (s *Reread) Files() []string {
	if s.Read == nil {
		return nil
	}
	awsCredentials := cmp.Or(s.Host.Getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(s.Host.Getenv("HOME"), ".aws", "credentials"))
	files := []string{s.First.File, awsCredentials}
	for _, kv := range s.Host.Env {
		if name, path, _ := strings.Cut(kv, "="); strings.HasPrefix(name, EnvPrefix) && strings.HasSuffix(name, "_FILE") {
			files = append(files, s.First.keys.expandPath(unquote(path)))
		}
	}
	if c := s.First.Config; c != nil {
		for _, store := range append(c.regionalStores(), c.Storage, c.Replica.Storage, c.BackupLocation(), c.markers[0], c.markers[1]) {
			if path := cmp.Or(store.GCS.KeyFile, s.Host.Getenv("GOOGLE_APPLICATION_CREDENTIALS")); store.Driver == "gcs" && path != "" {
				files = append(files, path)
			}
		}
	}
	return files
}

// Once returns the path of a file that can be read only once, such as the pipe of <(command), or "" if there is none.
// Reading such a file again would return nothing or block.
func (s *Reread) Once() string {
	for _, path := range s.Files() {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return path
		}
	}
	return ""
}

// Emptied returns an error if a file that held a credential at startup is now empty. Its writer has failed or not
// finished, and without keys the node would fall back to the SDK's credential chain.
func (s *Reread) Emptied(current *Loaded) error {
	for _, path := range slices.Sorted(maps.Keys(current.keys.emptyFiles)) {
		needed := (isReloadable(path) && lastOf(path) != "sessiontoken") || strings.HasPrefix(path, endpointsPath)
		if needed && s.First.keys.emptyFiles[path] == nil {
			return fmt.Errorf("%s: %w", path, current.keys.emptyFiles[path])
		}
	}
	return nil
}

// News returns the settings that need a restart, or nil if the list has not changed since the last call.
func (s *Reread) News(current *Loaded) []string {
	pending := s.NeedRestart(current)
	if slices.Equal(pending, s.reported) {
		return nil
	}
	s.reported = pending
	return pending
}

// NeedRestart returns the settings that have changed since startup and that a running node cannot reload.
func (s *Reread) NeedRestart(current *Loaded) (names []string) {
	for i, k := range s.First.keys.keys {
		secretFromFile := s.First.valueFiles[k.path] != "" && (k.path == ldapPassword || k.path == hmacPath)
		if k.class != supported || isReloadable(k.path) || secretFromFile {
			continue
		}
		if fmt.Sprint(k.into.plain()) != fmt.Sprint(current.keys.keys[i].into.plain()) {
			names = append(names, k.path)
		}
	}
	return names
}

// credentialVariables returns the variables that directly hold bucket credentials whose key satisfies match. They cannot
// change while the process runs. REGISTRY_…_FILE variables are excluded, because their files are reread.
func (l *Loaded) credentialVariables(match func(path string) bool) (names []string) {
	for _, k := range l.keys.keys {
		name, _, _ := strings.Cut(l.keys.source[k.path], ":")
		if isReloadable(k.path) && isVariable(name) && !strings.HasSuffix(name, "_FILE") && match(k.path) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// HiddenKeys returns a message about the credentials in the file that variables override, or "" if there are none.
func (l *Loaded) HiddenKeys() string {
	return overrideMessage(l.credentialVariables(func(path string) bool { return l.keys.overridden[path] }))
}

// FixedStoreKeys returns a message about the primary store's credentials that come from variables and therefore change only
// with a restart, or "" if there are none.
func (l *Loaded) FixedStoreKeys() string {
	return overrideMessage(l.credentialVariables(func(path string) bool { return driverOf("storage", path) == l.Storage.Driver }))
}

// overrideMessage explains why SIGHUP does not change the values of the named variables. It returns "" if there are none.
func overrideMessage(names []string) string {
	if len(names) == 0 {
		return ""
	}
	verb := " overrides"
	if len(names) > 1 {
		verb = " override"
	}
	return strings.Join(names, ", ") + verb + " the file; a variable changes only with a restart"
}

// isReloadable reports whether a setting is one of the bucket credentials, which a running node can reload.
func isReloadable(path string) bool {
	section, name, _ := strings.Cut(strings.Replace(path, ".marker.", ".", 1), ".")
	if section == regionsPath {
		_, name, _ = strings.Cut(name, ".")
	}
	return slices.Contains([]string{"storage", "backup", "replica", regionsPath}, section) && (parentOf(name) == "azure.credentials" ||
		slices.Contains([]string{"s3.accesskey", "s3.secretkey", "s3.sessiontoken", "azure.accountkey", "gcs.credentials"}, name))
}
