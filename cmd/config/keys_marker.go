package config

import (
	"slices"
	"strings"
)

// markerSections are the sections of the stores that can have a marker location, in the order of Config.markers.
var markerSections = [2]string{"storage.marker", "replica.marker"}

// markerKeys returns the keys of the marker locations. The driver keys are those of the storage section, except those for layers.
func markerKeys(c *Config) (keys []key) {
	for i, section := range markerSections {
		keys = append(keys, key{
			path: section,
			into: text{&c.markers[i].Driver, driverName},
			doc: "Storage driver of the location that keeps the ownership marker if the " + parentOf(section) +
				" has no conditional writes: filesystem, s3, azure or gcs. " +
				"Default: the driver whose section is configured, otherwise the marker is kept with the layers.",
		})
		for _, k := range driverKeys(section, &c.markers[i]) {
			name := strings.TrimPrefix(k.path, section+".")
			tuningKeys := []string{"memory", "equalparts", "storageclass", "maxcalls", "maxconcurrency", "readtimeout"}
			if slices.Contains(tuningKeys, lastOf(name)) {
				continue
			}
			k.doc = "The same as storage." + name + ", for the marker location."
			if name == "filesystem.rootdirectory" {
				k.doc = "Directory that keeps the ownership marker. Every node must mount it."
			}
			keys = append(keys, k)
		}
	}
	return keys
}

// resolveMarkers sets StorageConfig.Marker for the stores that have a marker location.
func (c *Config) resolveMarkers(p *parser) {
	for i, store := range []*StorageConfig{&c.Storage, &c.Replica.Storage} {
		location := &c.markers[i]
		location.Driver = p.choose(markerSections[i], "", drivers...)
		if location.Driver != "" {
			store.Marker = location
		}
	}
}

func (c *Config) checkMarkers(p *parser) {
	for i, store := range []StorageConfig{c.Storage, c.Replica.Storage} {
		section, location := markerSections[i], c.markers[i]
		switch {
		case store.Marker == nil:
			if p.named(section) {
				p.problem(section, "names no bucket or directory: set %s.s3 or %[1]s.filesystem.rootdirectory, or remove the section",
					section)
			}
			continue
		case location.IsBucket():
			location.checkBucket(p, section, "ownership marker")
		case location.Filesystem.RootDirectory == "":
			p.problem(section+".filesystem.rootdirectory", "is missing: set it to a directory that all nodes mount")
			continue
		case !c.Cluster.Alone() && !location.Filesystem.Shared:
			p.problem(section, "a local directory (%s) cannot hold the ownership marker of a cluster: use %[2]s.s3, "+
				"or set %[2]s.filesystem.shared: true if every node mounts the same directory", location.Filesystem.RootDirectory, section)
		}
		if location.overlaps(store) {
			p.problem(section, "is %s, which overlaps the store whose marker it keeps: "+
				"choose a bucket with conditional writes, or a directory", location.Place())
		}
	}
}

// markerOf returns the marker location whose section contains a key, and that section. The location is nil for other keys.
func (c *Config) markerOf(path string) (section string, location *StorageConfig) {
	for i, section := range markerSections {
		if strings.HasPrefix(path+".", section+".") {
			return section, &c.markers[i]
		}
	}
	return "", nil
}
