// Package agenthost connects `pontoon agent` to its host: it edits containerd's hosts.toml, checks containerd's configuration, and
// serves the probes and the watchdog that restart a hung agent.
//
// # Guarantees
//
//   - The agent's entry is one marked section of hosts.toml. Each edit is atomic, and the section records how to undo
//     it. Remove therefore restores the folder byte for byte, also after a crash.
//   - Edits that others make outside of the section are kept.
//   - The registry keeps the certificates, headers and mirrors that containerd used for it before.
//   - Another registry's file is edited only if containerd already asks this registry first for its layers.
//   - A file that cannot be parsed is not changed.
//
// # Non-guarantees
//
//   - containerd's config.toml is only read.
//   - hosts.toml has no lock. An edit that another program makes at the same moment can be lost.
package agenthost

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

// DefaultDataDir is the default of the agent's --data-dir.
const DefaultDataDir = "/var/lib/pontoon-agent"

// recordName is the file in the data folder from which `pontoon doctor` learns how the agent was started.
const recordName = "host.json"

// Host describes how containerd reaches the agent of one registry.
type Host struct {
	// Registry is the URL of the registry, without a path.
	Registry string `json:"registry"`
	// CertsDir is containerd's config_path. It is empty if the agent edits nothing.
	CertsDir string `json:"certsDir"`
	// Header is the value of grant.RedirectHeader. Remove and ConfigureTLS do not need it.
	Header string `json:"header"`
}

// Load returns the Host that was saved in an agent's data folder.
func Load(dataDir string) (h Host, err error) {
	err = disk.ReadJSON(filepath.Join(dataDir, recordName), &h)
	return h, err
}

// Save records h in an agent's data folder.
func (h Host) Save(dataDir string) error {
	return disk.WriteJSON(filepath.Join(dataDir, recordName), h)
}

func (h Host) url() *url.URL {
	scheme, host, _ := strings.Cut(withScheme(h.Registry), "://")
	return &url.URL{Scheme: scheme, Host: strings.TrimSuffix(host, "/")}
}

// folders returns the registry's possible folders under root, in the order in which containerd looks for them.
func (h Host) folders(root string) (dirs []string) {
	host := h.url().Host
	if i := strings.LastIndex(host, ":"); i > 0 {
		dirs = append(dirs, filepath.Join(root, host[:i]+"_"+host[i+1:]+"_"))
	}
	return append(dirs, filepath.Join(root, host))
}

// activeFolder reads the registry's folder that containerd uses, or the one to create.
func (h Host) activeFolder() (folder, error) {
	dirs := h.folders(h.CertsDir)
	return readFolder(cmp.Or(firstExisting(dirs), dirs[len(dirs)-1]))
}

// shadowedFolder returns the folder that containerd uses while the registry has none in CertsDir, or "".
func (h Host) shadowedFolder() string {
	dirs := []string{filepath.Join(h.CertsDir, "_default")}
	roots := h.readConfig().roots
	if len(roots) == 0 { // the default of nerdctl and of recent releases of containerd 2
		roots = []string{h.CertsDir, filepath.Join(h.CertsDir, "../../docker/certs.d")}
	}
	if i := slices.IndexFunc(roots, h.isCertsDir); i >= 0 {
		for _, root := range roots[i+1:] {
			dirs = append(append(dirs, h.folders(root)...), filepath.Join(root, "_default"))
		}
	}
	return firstExisting(dirs)
}

func firstExisting(paths []string) string {
	if i := slices.IndexFunc(paths, exists); i >= 0 {
		return paths[i]
	}
	return ""
}

// Install adds the agent's entry to the registry's hosts.toml and to those that use it as a mirror, or updates it.
func (h Host) Install() error { return errors.Join(h.edit(true), h.editMirrors()) }

func (h Host) edit(add bool) error {
	f, err := h.activeFolder()
	if err != nil || (!add && !f.marked) {
		return err
	}
	return h.writeEntry(f)
}

func (h Host) writeEntry(f folder) error {
	text, err := h.withEntry(f)
	if err != nil || text == f.current {
		return err
	}
	return f.write(text)
}

// Remove undoes Install, and reports whether there was an entry.
func (h Host) Remove() (removed bool, _ error) {
	for _, dir := range h.folders(h.CertsDir) {
		f, err := readFolder(dir)
		if err != nil {
			return removed, err
		}
		if err := f.restore(); err != nil {
			return removed, err
		}
		removed = removed || f.marked
	}
	var errs []error
	for f := range h.otherFolders {
		if h.hasMirrorEntry(f) {
			removed, errs = true, append(errs, f.restore())
		}
	}
	return removed, errors.Join(errs...)
}

// CheckEntry returns an error unless the first host from which containerd pulls layers has the agent's header.
func (h Host) CheckEntry() error {
	f, err := h.activeFolder()
	if err != nil {
		return err
	}
	settings, err := parseHosts(f.current)
	if err != nil {
		return fmt.Errorf("parse %s: %w", f.file(), err)
	}
	for _, e := range append(settings.hosts, settings.server) {
		for _, name := range e.Capabilities {
			if !slices.Contains([]string{"pull", "resolve", "push", "referrers"}, strings.ToLower(name)) {
				return fmt.Errorf("containerd ignores %s because of the unknown capability %q: write pull, resolve or push", f.file(), name)
			}
		}
	}
	if !slices.ContainsFunc(settings.hosts, h.isAgent) {
		return fmt.Errorf("%s is missing or has no entry for this agent: "+
			"restart the agent, and stop other programs from replacing the file", f.file())
	}
	for _, e := range settings.hosts[:slices.IndexFunc(settings.hosts, h.isAgent)] {
		if e.canPull() {
			return fmt.Errorf("%s lists another host before the agent's entry: restart the agent", f.file())
		}
	}
	return nil
}

func (h Host) isAgent(e endpoint) bool {
	return slices.Contains(e.Header[grant.RedirectHeader], h.Header)
}

// ConfigureTLS adds the client certificates that containerd uses for the registry to conf, and its CAs too if withCA is true.
// It adds all that it can read. skip_verify is not applied, because the agent sends a secret.
func (h Host) ConfigureTLS(conf *tls.Config, withCA bool) error {
	f, err := h.activeFolder()
	if err != nil {
		return err
	}
	text, err := h.withEntry(f)
	if err != nil {
		return err
	}
	settings, err := parseHosts(text)
	e, errs := settings.endpointOf(h.url().Host).relativeTo(f.dir), []error{err}
	if !withCA {
		e.CA = nil
	}
	for _, file := range e.CA {
		pem, err := os.ReadFile(file)
		if err == nil {
			if err = pemfile.AddTo(conf.RootCAs, pem); err != nil {
				err = fmt.Errorf("%s %w", file, err)
			}
		}
		errs = append(errs, err)
	}
	for _, files := range e.Client {
		if pair, err := pemfile.LoadKeyPair(files[0], files[1]); err != nil {
			errs = append(errs, fmt.Errorf("read the client certificate %s: %w", files[0], err))
		} else {
			conf.Certificates = append(conf.Certificates, pair)
		}
	}
	return errors.Join(errs...)
}
