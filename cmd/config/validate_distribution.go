package config

import (
	"os"
	"path/filepath"
	"syscall"
)

// checkDistributionDefaults adds notices where a configuration written for distribution behaves differently in Pontoon.
// Each notice names a setting, and setting it to any value silences the notice.
func (v *validator) checkDistributionDefaults() {
	if v.HTTP.TLS.Mode == "issued" && !v.keys.hasValues("http.tls") {
		v.notice("http.tls",
			"is not set, so %s serves HTTPS with a certificate that the cluster issues, and rejects plain HTTP with status 400: "+
				"set `http.tls: none` if a proxy terminates TLS, or set http.tls.certificate and http.tls.key", v.HTTP.Addr)
	}
	if v.fromDistribution() && !v.keys.named("storage.delete") {
		v.notice("storage.delete", "is not set, so clients can delete images, unlike in distribution: "+
			"set `storage.delete.enabled: false` to prevent this, or true to confirm it")
	}
	v.checkDurability()
}

// fromDistribution guesses whether the configuration was written for distribution: it has the storage section, which
// distribution requires, and configures no cluster, gc or backup.
func (v *validator) fromDistribution() bool {
	return v.keys.named("storage") && v.Cluster.Alone() && !v.keys.named("gc") && !v.keys.named("backup")
}

// checkDurability adds notices if the data directory might not be persistent. Distribution stores only layers, so
// containers often mount only that directory. The data directory does not default to it, because it may be on a network
// file system, which is unsuitable for the Raft log.
func (v *validator) checkDurability() {
	data, layers := v.Cluster.DataDir, v.Storage.Filesystem.RootDirectory
	if v.Storage.Driver == "filesystem" && v.Storage.Filesystem.Shared && within(layers, data) {
		v.notice("storage.filesystem.rootdirectory", "%s is inside cluster.datadir: "+
			"emptying that directory to replace this node would delete the layers of all nodes; mount it outside cluster.datadir", layers)
	}
	if v.keys.named("cluster.datadir") || !v.Cluster.Alone() || v.hasProblem("cluster.datadir") {
		return // set explicitly, replicated on other nodes, or already reported
	}
	ephemeral := v.host.Passing != nil && v.host.Passing(data)
	switch {
	case v.Storage.Driver == "filesystem" && v.keys.named("storage.filesystem.rootdirectory") && !within(layers, data):
		also := ""
		if ephemeral {
			also = ", but is deleted with this container"
		}
		v.notice("cluster.datadir", "%s holds tags and manifests and must be as durable as the layers in %s%s: "+
			"mount and back up both, and set `cluster.datadir: %s`",
			data, layers, also, data)
	case ephemeral && (v.Storage.IsBucket() || !v.host.Passing(distributionRoot)):
		v.notice("cluster.datadir", "%s holds tags and manifests and is deleted with this container: "+
			"mount a volume there, and set `cluster.datadir: %s`", data, data)
	}
}

// distributionRoot is the volume that distribution's containers mount.
const distributionRoot = "/var/lib/registry"

// inContainer reports whether dir is, or would be created, on a container's own root file system.
func inContainer(dir string) bool {
	if !exists("/.dockerenv") && !exists("/run/.containerenv") && os.Getenv("KUBERNETES_SERVICE_HOST") == "" {
		return false
	}
	for !exists(dir) && filepath.Dir(dir) != dir {
		dir = filepath.Dir(dir)
	}
	return deviceOf(dir) == deviceOf("/")
}

func deviceOf(path string) uint64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(s.Dev) // the types differ between systems
	}
	return 0
}
