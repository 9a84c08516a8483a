package config

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

const regionsPath = "regions"

// RegionConfig is an entry of the regions list: the store of one region.
type RegionConfig struct {
	// Name is the cluster.region of the nodes that use the store.
	Name string
	// Section is the path of the section that holds the driver's section: storage, or for example regions.1.
	Section string
	// Storage is the storage section with this store's driver.
	Storage StorageConfig
	// Own is true if the entry has no location and therefore refers to that of the storage section.
	Own bool
	// Bandwidth limits background copies to the store, in bytes per second.
	Bandwidth int64
}

// Region returns the entry of the regions list with the given name.
func (c *Config) Region(name string) (RegionConfig, bool) {
	i := slices.IndexFunc(c.Regions, func(r RegionConfig) bool { return r.Name == name })
	if i < 0 {
		return RegionConfig{}, false
	}
	return c.Regions[i], true
}

// otherRegions returns the entries of the regions list that have a location.
func (c *Config) otherRegions() []RegionConfig {
	return slices.DeleteFunc(slices.Clone(c.Regions), func(r RegionConfig) bool { return r.Own })
}

// regionalStores returns the stores of otherRegions.
func (c *Config) regionalStores() (stores []StorageConfig) {
	for _, r := range c.otherRegions() {
		stores = append(stores, r.Storage)
	}
	return stores
}

func regionsKeys() []key {
	return []key{{
		path: regionsPath,
		into: &sections{noun: "regions", blank: func(s string) []key { return new(RegionConfig).keys(s) }},
		doc: "The store of each region, the same on every node. A store is used after `pontoon region add`. " +
			"The entry without a driver's section refers to the location in storage.",
	}}
}

// keys returns the keys of an entry. The driver keys are those of the storage section.
func (c *RegionConfig) keys(section string) []key {
	keys := keysBelow(section, []key{
		{path: "name", into: text{&c.Name, label}, doc: "The cluster.region of the nodes that use this store. Required."},
		{path: "bandwidth", into: rate{byteSize{&c.Bandwidth, 1 << 10, 1 << 40}}, def: "128MiB",
			doc: "Maximum rate at which layers are read to fill this store in the background."},
	})
	for _, k := range driverKeys(section, &c.Storage) {
		name := strings.TrimPrefix(k.path, section+".")
		k.doc = "The same as storage." + name + ", for this region."
		if name == "filesystem.rootdirectory" {
			k.doc = "Directory of this region's store. Every node must mount it."
		}
		keys = append(keys, k)
	}
	return keys
}

func (c *Config) readRegions(p *parser) {
	all := p.sectionsAt(regionsPath)
	for i, n := range cmp.Or(all.node, scalar("")).Content {
		section := join(regionsPath, strconv.Itoa(i))
		parsed := RegionConfig{Section: section}
		item := p.entry(section, parsed.keys(section), Resolve(n))
		r := c.resolveRegion(item, parsed)
		if len(item.problems) == 0 {
			c.checkRegionUnique(item, section, r)
		}
		all.merge(p, section, item)
		for _, driver := range drivers { // The defaults of other drivers would select them in a printed configuration.
			if r.Own || driver != r.Storage.Driver {
				delete(all.shown[i], driver)
			}
		}
		c.Regions = append(c.Regions, r)
	}
	if len(c.Regions) == 0 {
		return
	}
	if len(c.otherRegions()) == len(c.Regions) {
		p.problem(regionsPath, "does not name the region of the storage section (%s): add an entry that has only a name", c.Storage.Place())
	}
	if _, listed := c.Region(c.Cluster.Region); c.Cluster.Region == "" {
		p.problem("cluster.region", "is missing, but regions is set: set it to this node's region, such as %s", c.Regions[0].Name)
	} else if !listed {
		p.notice(p.source["cluster.region"], "cluster.region", "is %s, which has no entry in regions: this node uses another region's store",
			c.Cluster.Region)
	}
}

// resolveRegion selects and validates the driver of an entry.
func (c *Config) resolveRegion(p *parser, r RegionConfig) RegionConfig {
	if r.Name == "" && len(p.problems) == 0 {
		p.problem(r.Section, "needs a name, such as `name: eu`: the cluster.region of the nodes that use this store")
	}
	named := slices.DeleteFunc(slices.Clone(drivers), func(driver string) bool { return !p.named(join(r.Section, driver)) })
	if len(named) == 0 {
		r.Own, r.Section, r.Storage = true, "storage", c.Storage
		return r
	}
	r.Storage.Driver = named[0]
	r.Storage = c.Storage.WithStore(r.Storage)
	switch directory := r.Storage.Filesystem; {
	case len(named) > 1:
		p.problem(r.Section, "both %s and %s are set, expected one", named[1], named[0])
	case r.Storage.IsBucket():
		r.Storage.checkBucket(p, r.Section, "layers")
	case directory.RootDirectory == "":
		p.problem(join(r.Section, "filesystem.rootdirectory"), "is missing: set it to a directory that all nodes mount")
	case !c.Cluster.Alone() && !directory.Shared:
		p.problem(r.Section, "a local directory (%s) cannot be the store of a region: use s3, azure or gcs, "+
			"or set filesystem.shared: true if every node mounts the same directory", directory.RootDirectory)
	}
	return r
}

// checkRegionUnique rejects an entry that shares its name or its storage with another store. Two copies in one bucket would be
// lost together, even below different root directories.
func (c *Config) checkRegionUnique(p *parser, section string, r RegionConfig) {
	shares := func(other StorageConfig) bool { return r.Storage.overlaps(other) || r.Storage.SameBucket(other) }
	for _, other := range c.Regions {
		switch {
		case other.Name == r.Name:
			p.problem(section, "region %s is listed twice: a region has one store", r.Name)
		case r.Own && other.Own:
			p.problem(section, "regions %s and %s both refer to the storage section: give one of them its own bucket", other.Name, r.Name)
		case !r.Own && !other.Own && shares(other.Storage):
			p.problem(section, "regions %s and %s share a bucket or directory (%s): give each region its own",
				other.Name, r.Name, r.Storage.Place())
		}
	}
	switch {
	case r.Own:
	case shares(c.Storage):
		p.problem(section, "shares a bucket or directory with the storage section (%s): "+
			"choose another, or keep only the name if that is the store of region %s", c.Storage.Place(), r.Name)
	case c.Replica.Configured() && r.Storage.overlaps(c.Replica.Storage):
		p.problem(section, "is %s, which overlaps the replica: choose another bucket or directory", r.Storage.Place())
	case (c.Backup.Directory != "" || c.Backup.ownBucket) && r.Storage.overlaps(c.BackupLocation()):
		p.problem(section, "is %s, which overlaps the backup location: choose another bucket or directory", r.Storage.Place())
	}
}

// RegionSetting returns the key under which Loaded.Shared lists the location of a region's store.
func RegionSetting(name string) string { return join(regionsPath, name) }
