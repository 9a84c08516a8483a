package agenthost

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// maxConfigFiles limits how many of containerd's configuration files are read, because imports can form a cycle.
const maxConfigFiles = 64

const defaultConfigFile = "/etc/containerd/config.toml"

// containerdConfig is the relevant part of containerd's configuration.
type containerdConfig struct {
	file string
	// known is false if a file could not be read, or if the CRI plugin, which alone uses config_path, is disabled.
	known   bool
	version int
	// roots lists the folders of config_path.
	roots []string
	// localPull is true if the CRI plugin pulls without the transfer service.
	localPull bool
}

// criConfig is the relevant part of the CRI plugin's configuration.
type criConfig struct {
	Registry struct {
		ConfigPath     string `toml:"config_path"`
		Configs, Auths map[string]toml.Primitive
	}
	UseLocalImagePull          bool  `toml:"use_local_image_pull"`
	DiscardUnpackedLayers      bool  `toml:"discard_unpacked_layers"`
	ImagePullWithSyncFs        bool  `toml:"image_pull_with_sync_fs"`
	DisableSnapshotAnnotations *bool `toml:"disable_snapshot_annotations"`
	MaxConcurrentDownloads     *int  `toml:"max_concurrent_downloads"`
	// Containerd holds some of these settings in files before version 3.
	Containerd *criConfig
}

// pullsLocally reports whether a setting turns the transfer service off. It follows CheckLocalImagePullConfigs in
// internal/cri/config of containerd 2.4.
func (c *criConfig) pullsLocally() bool {
	if c == nil {
		return false
	}
	annotates := c.DisableSnapshotAnnotations != nil && !*c.DisableSnapshotAnnotations
	limitsDownloads := c.MaxConcurrentDownloads != nil && *c.MaxConcurrentDownloads != 3
	return c.UseLocalImagePull || c.DiscardUnpackedLayers || c.ImagePullWithSyncFs || annotates || limitsDownloads ||
		len(c.Registry.Configs)+len(c.Registry.Auths) > 0 || c.Containerd.pullsLocally()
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
			Plugins  map[string]criConfig
		}
		_, err := toml.DecodeFile(files[i], &file)
		if errors.Is(err, fs.ErrNotExist) && strings.HasSuffix(files[i], defaultConfigFile) {
			err = nil // containerd then uses its defaults
		}
		if err != nil || slices.Contains(file.Disabled, "cri") || slices.Contains(file.Disabled, "io.containerd.grpc.v1.cri") {
			return containerdConfig{}
		}
		c.known, c.version = true, max(c.version, file.Version)
		for _, plugin := range []string{"cri", "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images"} {
			cri := file.Plugins[plugin]
			c.localPull = c.localPull || cri.pullsLocally()
			if path := cri.Registry.ConfigPath; path != "" {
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
	sameDirectory := errA == nil && errB == nil && os.SameFile(a, b)
	return strings.HasSuffix(filepath.Clean(h.CertsDir), filepath.Clean(root)) || sameDirectory
}

// HasContainerd2 reports whether containerd's configuration has a version that containerd 1 rejects.
func (h Host) HasContainerd2() bool { return h.readConfig().version >= 3 }

// CheckConfigPath returns an error if containerd's configuration shows that pulls by the kubelet may ignore CertsDir.
//
// Since containerd 2.1, the transfer service pulls for the kubelet, and takes config_path as one folder
// (https://github.com/containerd/containerd/issues/12415). The default is empty, or two folders since containerd 2.2.
func (h Host) CheckConfigPath() error {
	c := h.readConfig()
	plugin, path := "io.containerd.grpc.v1.cri", strings.Join(c.roots, ":")
	if c.version >= 3 {
		plugin = "io.containerd.cri.v1.images"
	}
	advice := fmt.Sprintf("set config_path = %q in [plugins.%q.registry], and restart containerd", h.CertsDir, plugin)
	switch {
	case !c.known:
		return nil
	case len(c.roots) == 0:
		return fmt.Errorf("%s does not set config_path, without which the kubelet's pulls ignore hosts.toml: %s", c.file, advice)
	case !slices.ContainsFunc(c.roots, h.isCertsDir):
		return fmt.Errorf("%s sets config_path to %s, but the agent edits %s: correct --containerd-certs-dir", c.file, path, h.CertsDir)
	case len(c.roots) > 1 && !c.localPull:
		return fmt.Errorf("%s has several folders in config_path, with which the kubelet's pulls ignore hosts.toml "+
			"in containerd 2.1 and later: %s", c.file, advice)
	}
	return nil
}
