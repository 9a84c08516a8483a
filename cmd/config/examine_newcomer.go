package config

import (
	"os"
	"path/filepath"
	"syscall"
)

// newcomer tells who brings a configuration of distribution where it means something else here. Each notice ends with what to
// write, and whoever has written it, either way, hears no more of it.
func (e *examination) newcomer() {
	if e.HTTP.TLS.Mode == "issued" && !e.keys.says("http.tls") {
		e.tell("http.tls", "is not set, so %s serves HTTPS with a certificate that the cluster issues, and rejects plain HTTP with status 400: "+
			"set `http.tls: none` if a proxy terminates TLS, or set http.tls.certificate and http.tls.key", e.HTTP.Addr)
	}
	if e.fromDistribution() && !e.keys.named("storage.delete") {
		e.tell("storage.delete", "is not set, so clients can delete images, unlike in distribution: "+
			"set `storage.delete.enabled: false` to prevent this, or true to confirm it")
	}
	e.lasting()
}

// fromDistribution guesses who wrote the configuration: it says where the images are, as distribution demands, and nothing of
// what Pontoon has besides and whoever runs it decides.
func (e *examination) fromDistribution() bool {
	return e.keys.named("storage") && e.Cluster.Alone() && !e.keys.named("gc") && !e.keys.named("backup")
}

// lasting names the directory that must last. Distribution has one, the layers'; a container often mounts only that.
// The state does not move beside the layers by itself: those may be on a network file system, which is no place for a log.
func (e *examination) lasting() {
	data, layers := e.Cluster.DataDir, e.Storage.Filesystem.RootDirectory
	if e.Storage.Driver == "filesystem" && e.Storage.Filesystem.Shared && within(layers, data) {
		e.tell("storage.filesystem.rootdirectory", "%s is inside cluster.datadir: emptying that directory to replace this node would delete the layers of all nodes; mount it outside cluster.datadir", layers)
	}
	if e.keys.named("cluster.datadir") || !e.Cluster.Alone() || e.wrong("cluster.datadir") {
		return // it was chosen, or other nodes have the same
	}
	passing := e.host.Passing != nil && e.host.Passing(data)
	switch {
	case e.Storage.Driver == "filesystem" && e.keys.named("storage.filesystem.rootdirectory") && !within(layers, data):
		also := ""
		if passing {
			also = ", but is deleted with this container"
		}
		e.tell("cluster.datadir", "%s holds tags and manifests and must be as durable as the layers in %s%s: mount and back up both, and set `cluster.datadir: %s`",
			data, layers, also, data)
	case passing && (e.Storage.Driver == "s3" || !e.host.Passing(distributionRoot)):
		e.tell("cluster.datadir", "%s holds tags and manifests and is deleted with this container: mount a volume there, and set `cluster.datadir: %s`", data, data)
	}
}

// distributionRoot is what containers of distribution mount.
const distributionRoot = "/var/lib/registry"

// inContainer answers whether a directory is there, or would be made, on the file system that a container has for itself.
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
