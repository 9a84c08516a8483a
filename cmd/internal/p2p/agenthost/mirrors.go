package agenthost

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// containerd chooses the folder by the registry in an image's name. If this registry is the mirror of another registry, the agent's
// entry must therefore also be in that registry's folder, or in _default.

func (h Host) isOwnFolder(dir string) bool { return slices.Contains(h.folders(h.CertsDir), dir) }

// mirrorNote distinguishes this agent's section in another registry's folder from the sections of other registries' agents.
func (h Host) mirrorNote() string { return "mirror=" + h.url().Host }

func (h Host) hasMirrorEntry(f folder) bool { return slices.Contains(f.notes, h.mirrorNote()) }

// otherFolders yields the readable folders of other registries. It reads each just before it yields it, because folders can
// share a file through symbolic links.
func (h Host) otherFolders(yield func(folder) bool) {
	entries, _ := os.ReadDir(h.CertsDir) // CheckEntry reports an unusable CertsDir
	for _, entry := range entries {
		dir := filepath.Join(h.CertsDir, entry.Name())
		if h.isOwnFolder(dir) || strings.HasSuffix(dir, temporaryName) {
			continue
		}
		f, err := readFolder(dir)
		if err == nil && !yield(f) {
			return
		}
	}
}

// mirrorPosition returns how many hosts containerd would ask for a layer before this registry, without the agent's entry. It
// returns -1 if containerd does not ask this registry.
func (h Host) mirrorPosition(f folder) (int, error) {
	settings, err := parseHosts(f.text)
	return slices.IndexFunc(settings.pullOrder(), func(e endpoint) bool { return e.addresses(h.url().Host) }), err
}

// editMirrors adds the agent's entry to the files whose first host is this registry, and removes it from the others.
func (h Host) editMirrors() error {
	var errs []error
	for f := range h.otherFolders {
		position, err := h.mirrorPosition(f)
		switch {
		case err != nil: // containerd ignores the file too
		case f.marked && !h.hasMirrorEntry(f):
		case position == 0:
			errs = append(errs, h.writeEntry(f))
		case f.marked:
			errs = append(errs, f.restore())
		}
	}
	return errors.Join(errs...)
}

// CheckMirrors returns an error for each file with which containerd uses this registry as a mirror without the agent.
func (h Host) CheckMirrors() (errs []error) {
	for f := range h.otherFolders {
		position, errWithout := h.mirrorPosition(f)
		settings, err := parseHosts(f.current)
		switch {
		case errWithout != nil || err != nil || position < 0 || slices.ContainsFunc(settings.hosts, h.isAgent):
		case position > 0:
			errs = append(errs, fmt.Errorf("%s lists another host before %s: change their order", f.file(), h.url().Host))
		default:
			errs = append(errs, fmt.Errorf("%s has no entry for this agent: wait %v, and then see the agent's log",
				f.file(), refreshInterval))
		}
	}
	return errs
}
