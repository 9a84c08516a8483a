package config

import (
	"cmp"
	"path"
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

// OtherRegions returns the regions list without the entry of cluster.region, whose store is Config.Storage.
func (c *Config) OtherRegions() []RegionConfig {
	return slices.DeleteFunc(slices.Clone(c.Regions), func(r RegionConfig) bool { return r.Name == c.Cluster.Region })
}

// regionalStores returns the stores of OtherRegions.
func (c *Config) regionalStores() (stores []StorageConfig) {
	for _, r := range c.OtherRegions() {
		stores = append(stores, r.Storage)
	}
	return stores
}

func regionsKeys() []key {
	return []key{{
		path: regionsPath,
		into: &sections{noun: "regions", blank: func(s string) []key { return new(RegionConfig).keys(s) }},
		doc: "The store of each region, the same on every node. A node uses that of its cluster.region, after `pontoon region add`. " +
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
	if len(c.Regions) > 0 {
		c.checkRegions(p)
	}
}

// checkRegions validates the list against the other sections.
func (c *Config) checkRegions(p *parser) {
	var names []string
	unlisted := p.named(join("storage", c.Storage.Driver)) || c.Storage.Marker != nil
	for _, r := range c.Regions {
		names = append(names, r.Name)
		unlisted = unlisted && r.Storage.Place() != c.Storage.Place()
	}
	if unlisted {
		p.problem(regionsPath, "does not name the region of the storage section (%s): add an entry that has only a name, "+
			"or remove storage.%s if that store is no longer used", c.Storage.Place(), c.Storage.Driver)
	}
	if !slices.Contains(names, c.Cluster.Region) && !slices.Contains(names, "") { // A missing name has its own message.
		p.problem("cluster.region", "is %s, but it selects this node's store from regions: set it to one of %s",
			cmp.Or(c.Cluster.Region, "missing"), strings.Join(names, ", "))
	}
	if c.Replica.Configured() {
		p.problem(regionsPath, "cannot be combined with a replica: remove the replica section first; "+
			"for an independent copy, see `pontoon backup save --help`")
	}
	if c.Standby.Enabled {
		p.problem(regionsPath, "cannot be used on a standby, which has one store: remove it, or remove standby.enabled after a failover")
	}
}

// usesStorageSection reports whether any node uses the location in the storage section.
func (c *Config) usesStorageSection() bool {
	return len(c.Regions) == 0 || slices.ContainsFunc(c.Regions, func(r RegionConfig) bool { return r.Own })
}

// StorageSection returns the path of the section that describes Config.Storage: storage, or an entry of regions.
func (c *Config) StorageSection() string {
	home, _ := c.Region(c.Cluster.Region)
	return cmp.Or(home.Section, "storage")
}

// inOwnRegion returns c with the store of cluster.region in Storage. It does not modify c, to which the keys are bound, so
// the settings that are printed or sent to a joining node remain those of the file.
func (c *Config) inOwnRegion() *Config {
	home, listed := c.Region(c.Cluster.Region)
	if !listed || home.Own {
		return c
	}
	local := *c
	local.Storage = home.Storage
	if b := &local.Backup; !b.OwnLocation() {
		backups := home.Storage
		*backups.fields().memory = minBucketMemory
		b.SetBucket(backups)
	}
	local.Stores = slices.Clone(c.Stores)
	for i := range local.Stores {
		local.Stores[i].Own = false // They stay in the store of the storage section.
	}
	return &local
}

// fitRegions returns the regions list with the limits of a budget. Storage must have been fitted already.
func (c *Config) fitRegions(b budget) []RegionConfig {
	fitted := slices.Clone(c.Regions)
	for i := range fitted {
		r := &fitted[i]
		if r.Name == c.Cluster.Region {
			r.Storage = c.Storage
		} else if r.Storage.IsBucket() {
			f := r.Storage.fields()
			*f.maxCalls, *f.memory = min(*f.maxCalls, b.regionCalls), min(*f.memory, b.regionMemory)
		}
	}
	return fitted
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
	if r.Storage.Place() == c.Storage.Place() {
		r.Storage.Marker = c.Storage.Marker
	}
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
	for _, other := range c.Regions {
		switch {
		case other.Name == r.Name:
			p.problem(section, "region %s is listed twice: a region has one store", r.Name)
		case r.Own && other.Own:
			p.problem(section, "regions %s and %s both refer to the storage section: give one of them its own bucket", other.Name, r.Name)
		case r.Storage.overlaps(other.Storage) || r.Storage.SameBucket(other.Storage):
			p.problem(section, "regions %s and %s share a bucket or directory (%s): give each region its own",
				other.Name, r.Name, r.Storage.Place())
		}
	}
	if c.Backup.OwnLocation() && !r.Own && r.Storage.overlaps(c.BackupLocation()) {
		p.problem(section, "is %s, which overlaps the backup location: remove that from the backup section, "+
			"so that backups are stored in every region", r.Storage.Place())
	}
}

// summary describes an entry for a comparison between nodes. It omits endpoints and mount points, which may differ.
func (c *RegionConfig) summary() string {
	f := c.Storage.fields()
	return c.Name + ": " + cmp.Or(path.Join(*f.name, *f.root), "directory")
}

// sharedRegions returns the value of the regions list in Loaded.Shared.
func (c *Config) sharedRegions() string {
	var entries []string
	for _, r := range c.Regions {
		entries = append(entries, r.summary())
	}
	slices.Sort(entries)
	return strings.Join(entries, ", ")
}

// AgreesOnRegions reports whether another node's Loaded.Shared has the same buckets for the named regions.
func (c *Config) AgreesOnRegions(shared map[string]string, names []string) bool {
	entries := strings.Split(shared[regionsPath], ", ")
	return !slices.ContainsFunc(c.Regions, func(r RegionConfig) bool {
		return slices.Contains(names, r.Name) && !slices.Contains(entries, r.summary())
	})
}
