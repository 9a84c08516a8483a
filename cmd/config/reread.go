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

// Reread is the configuration as a running node reads it again: it takes the credentials of its buckets, and says of
// all else what needs a restart.
type Reread struct {
	// Read does what the start did. First is what that read. Nil: nothing is read again.
	Read  func() (*Loaded, error)
	First *Loaded
	Host  Host
	// Seen is what Files held at the start.
	Seen reread.Sum
	// said are the settings that wait for a restart, as the log has them.
	said []string
}

// NewReread is for right after first was read from path: a start may take long, and what changes meanwhile is a change.
func NewReread(first *Loaded, path string, h Host) Reread {
	s := Reread{First: first, Host: h, Read: func() (*Loaded, error) { return Load(path, h) }}
	s.Seen.Changed(s.Files())
	return s
}

// Files are all that the credentials may be read from: the configuration, what REGISTRY_…_FILE names, and the file of
// the SDK's own chain.
func (s *Reread) Files() []string {
	if s.Read == nil {
		return nil
	}
	files := []string{s.First.File, cmp.Or(s.Host.Getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(s.Host.Getenv("HOME"), ".aws", "credentials"))}
	for _, kv := range s.Host.Env {
		if name, path, _ := strings.Cut(kv, "="); strings.HasPrefix(name, EnvPrefix) && strings.HasSuffix(name, "_FILE") {
			files = append(files, s.First.keys.locate(unquote(path)))
		}
	}
	return files
}

// Once answers a file that can be read only once, such as the pipe of <(command): by now it is empty, or waits for its writer.
func (s *Reread) Once() string {
	for _, path := range s.Files() {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return path
		}
	}
	return ""
}

// Emptied refuses a file that held a credential at the start, and holds none now. Its writer has failed, or is not done:
// without keys the node would go on as whoever the SDK finds.
func (s *Reread) Emptied(now *Loaded) error {
	for _, path := range slices.Sorted(maps.Keys(now.keys.hollow)) {
		needed := takenAnew(path) && lastOf(path) != "sessiontoken" || strings.HasPrefix(path, endpointsPath)
		if needed && s.First.keys.hollow[path] == nil {
			return fmt.Errorf("%s: %w", path, now.keys.hollow[path])
		}
	}
	return nil
}

// News names the settings that wait for a restart, unless they are those that it named before.
func (s *Reread) News(now *Loaded) []string {
	waits := s.NeedRestart(now)
	if slices.Equal(waits, s.said) {
		return nil
	}
	s.said = waits
	return waits
}

// NeedRestart names the settings that are others now than at the start, but for those that a running node takes.
func (s *Reread) NeedRestart(now *Loaded) (names []string) {
	for i, k := range s.First.keys.keys {
		if k.class != honoured || takenAnew(k.path) || s.First.from[k.path] != "" && (k.path == ldapPassword || k.path == hmacPath) {
			continue
		}
		if fmt.Sprint(k.into.plain()) != fmt.Sprint(now.keys.keys[i].into.plain()) {
			names = append(names, k.path)
		}
	}
	return names
}

// fixed are the variables that hold credentials, where which says so of their key: a process keeps those that it began with.
// What a file holds that REGISTRY_…_FILE names is read again.
func (l *Loaded) fixed(which func(path string) bool) (names []string) {
	for _, k := range l.keys.keys {
		name, _, _ := strings.Cut(l.keys.source[k.path], ":")
		if takenAnew(k.path) && isVariable(name) && !strings.HasSuffix(name, "_FILE") && which(k.path) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// HiddenKeys says which credentials of the file are not in use, since a variable has others; empty: none.
func (l *Loaded) HiddenKeys() string {
	return overrides(l.fixed(func(path string) bool { return l.keys.hidden[path] }))
}

// FixedStoreKeys says which credentials of the layers' bucket wait for a restart; empty: none.
func (l *Loaded) FixedStoreKeys() string {
	return overrides(l.fixed(func(path string) bool { return parentOf(path) == "storage.s3" }))
}

// overrides says why SIGHUP does not change what variables say; empty without one.
func overrides(names []string) string {
	if len(names) == 0 {
		return ""
	}
	verb := " overrides"
	if len(names) > 1 {
		verb = " override"
	}
	return strings.Join(names, ", ") + verb + " the file; a variable changes only with a restart"
}

// takenAnew says whether a running node takes a setting.
func takenAnew(path string) bool {
	section, name := parentOf(path), lastOf(path)
	return (section == "storage.s3" || section == "backup.s3") && slices.Contains([]string{"accesskey", "secretkey", "sessiontoken"}, name)
}

// Shared answers the settings that should be equal on all nodes, since any node may take a request or lead. None is a secret.
func (l *Loaded) Shared() map[string]string {
	shared := []string{
		"gc", "trash", "pulls", "validation", "access", "audit.pulls", "storage.delete", "cluster.voters", "cluster.dead", "cluster.upgrade",
		"backup.enabled", "backup.schedule", "backup.log", "backup.keep", "backup.keepfor", "backup.s3.bucket", "backup.s3.rootdirectory",
		"notifications", "egress", "scan.scanners", "scan.inuse", "scan.trustvex", "scan.trustcopiedvex",
	}
	if l.HTTP.TLS.Mode == "acme" {
		shared = append(shared, acmePath+".hosts", acmePath+".directoryurl")
	}
	if l.Auth.Has("ldap") {
		shared = append(shared, "auth.ldap.profile", "auth.ldap.users", "auth.ldap.groups", "auth.ldap.recheck", "auth.ldap.maxfailures", "auth.ldap.failurewindow")
	}
	if l.Auth.Has("token") {
		shared = append(shared, "auth.token.service", "auth.token.issuer", "auth.token.signingalgorithms", "auth.token.repositories")
	}
	out := map[string]string{"auth": cmp.Or(strings.Join(l.Auth.ways, ", "), "none"), "http.tls": l.HTTP.TLS.Mode}
	for _, k := range l.keys.keys {
		if k.class == honoured && !k.secret && slices.ContainsFunc(shared, func(s string) bool { return strings.HasPrefix(k.path+".", s+".") }) {
			out[k.path] = fmt.Sprint(k.into.plain())
		}
	}
	if l.Auth.Has("oidc") {
		l.issuerList(l.keys).share(out)
	}
	return out
}
