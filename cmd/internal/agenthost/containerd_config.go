package agenthost

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// maxConfigFiles limits how many of containerd's configuration files are read, because imports can form a cycle.
const maxConfigFiles = 64

// containerdConfig is the relevant part of containerd's configuration.
type containerdConfig struct {
	file string
	// known is false if a file could not be read, or if the CRI plugin, which alone uses config_path, is disabled.
	known   bool
	version int
	// roots lists the folders of config_path.
	roots []string
}

// readConfig reads the config.toml next to CertsDir, where containerd and most distributions keep it, and its imports.
func (h Host) readConfig() containerdConfig {
	c := containerdConfig{file: filepath.Join(h.CertsDir, "..", "config.toml")}
	files := []string{c.file}
	for i := 0; i < min(len(files), maxConfigFiles); i++ {
		var file struct {
			Version  int
			Imports  []string
			Disabled []string `toml:"disabled_plugins"`
			Plugins  map[string]struct {
				Registry struct {
					ConfigPath string `toml:"config_path"`
				}
			}
		}
		_, err := toml.DecodeFile(files[i], &file)
		if err != nil || slices.Contains(file.Disabled, "cri") || slices.Contains(file.Disabled, "io.containerd.grpc.v1.cri") {
			return containerdConfig{}
		}
		c.known, c.version = true, max(c.version, file.Version)
		for _, plugin := range []string{"cri", "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images"} {
			if path := file.Plugins[plugin].Registry.ConfigPath; path != "" {
				c.roots = filepath.SplitList(path)
			}
		}
		for _, pattern := range file.Imports {
			if !filepath.IsAbs(pattern) {
				pattern = filepath.Join(filepath.Dir(files[i]), pattern)
			}
			matches, _ := filepath.Glob(pattern) // containerd does not start with an invalid pattern
			files = append(files, matches...)
		}
	}
	return c
}

// isCertsDir reports whether root names CertsDir, which a container may have mounted under a prefix such as /host.
func (h Host) isCertsDir(root string) bool {
	a, errA := os.Stat(root)
	b, errB := os.Stat(h.CertsDir)
	return strings.HasSuffix(filepath.Clean(h.CertsDir), filepath.Clean(root)) || errA == nil && errB == nil && os.SameFile(a, b)
}

// CheckConfigPath returns an error if containerd's configuration shows that pulls by the kubelet ignore CertsDir.
func (h Host) CheckConfigPath() error {
	switch c := h.readConfig(); {
	case !c.known || slices.ContainsFunc(c.roots, h.isCertsDir):
		return nil
	case len(c.roots) > 0:
		return fmt.Errorf("%s sets config_path to %s, but the agent edits %s: correct --containerd-certs-dir", c.file, strings.Join(c.roots, ":"), h.CertsDir)
	case c.version < 3: // version 3 implies containerd 2, whose default depends on the release
		return fmt.Errorf("%s does not set config_path, without which containerd 1 ignores hosts.toml: set config_path = %q in "+
			`[plugins."io.containerd.grpc.v1.cri".registry], and restart containerd`, c.file, h.CertsDir)
	}
	return nil
}
