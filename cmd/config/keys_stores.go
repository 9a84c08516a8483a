package config

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

const storesPath = "stores"

// OwnStore is the name of the storage section's store in the metadata. It is persisted and must never change.
const OwnStore = "main"

// OldStoreConfig is an entry of the stores list: the location of a previous registry's layers.
type OldStoreConfig struct {
	Name string
	// Storage holds the driver, the driver's section and RedirectDisable.
	Storage StorageConfig
	// Own is true if the entry has no location and therefore refers to that of the storage section.
	Own bool
	// Bandwidth limits verification and migration, in bytes per second.
	Bandwidth int64
}

// Place returns a string that identifies the store's bucket or directory.
func (c OldStoreConfig) Place() string { return c.Storage.Place() }

func storesKeys() []key {
	return []key{{
		path: storesPath,
		into: &sections{noun: "stores", blank: func(s string) []key { return new(OldStoreConfig).keys(s) }},
		doc: "Buckets or directories of previous registries, for `pontoon import in-place`. " +
			"An entry without a driver's section refers to the location in storage.",
	}}
}

// keys returns the keys of an entry. They mirror the storage section so that distribution's settings can be pasted. Keys
// that do not affect reading are ignored.
func (c *OldStoreConfig) keys(section string) []key {
	keys := []key{
		{path: "name", into: text{&c.Name, label}, doc: "Name of the store in `pontoon import` commands. Required. It cannot be main."},
		{path: "bandwidth", into: rate{byteSize{&c.Bandwidth, 1 << 10, 1 << 40}}, def: "32MiB",
			doc: "Maximum rate at which layers are read from this store to verify or migrate them."},
		{path: "redirect.disable", into: flag{&c.Storage.RedirectDisable},
			doc: "Never redirects layer downloads to this store, even if storage.redirect.disable is false."},
	}
	for _, path := range []string{"delete", "maintenance", "cache", "tag"} {
		keys = append(keys, key{path: path, class: ignored, doc: "this store is read-only"})
	}
	for _, k := range append(storageKeys(&c.Storage), otherKeys()...) {
		driver, _, _ := strings.Cut(strings.TrimPrefix(k.path, "storage."), ".")
		if k.path == "storage.filesystem.rootdirectory" {
			k.doc = "Directory that contains the previous registry's docker/registry directory. Required for a filesystem store."
		} else if k.class == supported {
			k.doc = "The same as " + k.path + ", for this store."
		}
		k.path, _ = strings.CutPrefix(k.path, "storage.")
		if k.path == "s3.objectacl" {
			k.class, k.doc = ignored, "this store is read-only"
		}
		if slices.Contains(drivers, driver) || removedDrivers[driver] != "" {
			keys = append(keys, k)
		}
	}
	return keysBelow(section, keys)
}

func (c *Config) readStores(p *parser) {
	all := p.sectionsAt(storesPath)
	for i, n := range cmp.Or(all.node, scalar("")).Content {
		s, section := OldStoreConfig{}, join(storesPath, strconv.Itoa(i))
		item := p.entry(section, s.keys(section), Resolve(n))
		item.rejectUnsupported()
		s.resolve(item, section, c.Storage)
		for _, other := range c.Stores {
			if other.Name == s.Name || other.Place() == s.Place() {
				item.problem(section, "has the same name or location as store %s (%s): both must be unique", other.Name, other.Place())
			}
		}
		all.merge(p, section, item)
		c.Stores = append(c.Stores, s)
	}
}

func (c *OldStoreConfig) resolve(p *parser, section string, mainStorage StorageConfig) {
	if c.Name == "" || c.Name == OwnStore {
		p.problem(section, "needs a name, such as `name: old`; %s is reserved for the storage section", OwnStore)
	}
	named := slices.DeleteFunc(slices.Clone(drivers), func(driver string) bool { return !p.named(join(section, driver)) })
	if len(named) == 0 {
		c.Own, c.Storage = true, c.Storage.WithStore(mainStorage)
		return
	}
	c.Storage.Driver = named[0]
	switch {
	case len(named) > 1:
		p.problem(section, "both %s and %s are set, expected one", named[1], named[0])
	case c.Storage.IsBucket():
		c.Storage.checkBucket(p, section, "layers")
	case c.Storage.Filesystem.RootDirectory == "":
		p.problem(join(section, "filesystem.rootdirectory"),
			"is missing: set it to the directory that contains docker/registry; distribution's default is /var/lib/registry")
	}
}
