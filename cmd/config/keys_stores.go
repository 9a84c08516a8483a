package config

import (
	"cmp"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const storesPath = "stores"

// OwnStore is the name by which the ledger knows the store of section storage. Rows hold it, so it never changes.
const OwnStore = "main"

// OldStoreConfig is an entry of stores: where a registry that was there before keeps its layers.
type OldStoreConfig struct {
	Name string
	// Storage has the driver with its section, and RedirectDisable.
	Storage StorageConfig
	// Own says that the entry names no place, and so means that of section storage.
	Own bool
	// Bandwidth is in bytes per second.
	Bandwidth int64
}

// Place names the bucket or directory, and all that tells it from another one.
func (c OldStoreConfig) Place() string {
	if c.Storage.Driver == "s3" {
		c.Storage.S3.RootDirectory = strings.Trim(c.Storage.S3.RootDirectory, "/")
		return c.Storage.S3.Place()
	}
	return "filesystem " + filepath.Clean(c.Storage.Filesystem.RootDirectory)
}

func storesKeys() []key {
	return []key{{
		path: storesPath, into: &sections{what: "stores", blank: func(s string) []key { return new(OldStoreConfig).keys(s) }},
		doc: "Buckets or directories of previous registries, for `pontoon import in-place`. An entry without s3 or filesystem refers to the location in storage.",
	}}
}

// keys are those of section storage, so that distribution's can be pasted. What does not bear on reading is passed over.
func (c *OldStoreConfig) keys(section string) []key {
	keys := []key{
		{path: "name", into: text{&c.Name, label}, doc: "Name of the store in `pontoon import` commands. Required. It cannot be main."},
		{path: "bandwidth", into: rate{amount{&c.Bandwidth, 1 << 10, 1 << 40}}, def: "32MiB",
			doc: "Maximum rate at which layers are read from this store to verify or migrate them."},
		{path: "redirect.disable", into: flag{&c.Storage.RedirectDisable},
			doc: "Never redirects layer downloads to this store, even if storage.redirect.disable is false."},
	}
	for _, path := range []string{"delete", "maintenance", "cache", "tag"} {
		keys = append(keys, key{path: path, class: needless, doc: "this store is read-only"})
	}
	for _, k := range append(storageKeys(&c.Storage), otherKeys()...) {
		driver, _, _ := strings.Cut(strings.TrimPrefix(k.path, "storage."), ".")
		if k.path == "storage.filesystem.rootdirectory" {
			k.doc = "Directory that contains the previous registry's docker/registry directory. Required for a filesystem store."
		} else if k.class == honoured {
			k.doc = "The same as " + k.path + ", for this store."
		}
		if k.path, _ = strings.CutPrefix(k.path, "storage."); k.path == "s3.objectacl" {
			k.class, k.doc = needless, "this store is read-only"
		}
		if slices.Contains([]string{"s3", "filesystem", "azure", "gcs", "oss", "swift"}, driver) {
			keys = append(keys, k)
		}
	}
	return keysBelow(section, keys)
}

func (c *Config) readStores(k *keyring) {
	all := k.sectionsAt(storesPath)
	for i, n := range cmp.Or(all.said, scalar("")).Content {
		s, section := OldStoreConfig{}, join(storesPath, strconv.Itoa(i))
		one := k.entry(section, s.keys(section), Resolve(n))
		one.refuse()
		s.settle(one, section, c.Storage)
		for _, other := range c.Stores {
			if other.Name == s.Name || other.Place() == s.Place() {
				one.problem(section, "has the same name or location as store %s (%s): both must be unique", other.Name, other.Place())
			}
		}
		all.keep(k, section, one)
		c.Stores = append(c.Stores, s)
	}
}

func (c *OldStoreConfig) settle(k *keyring, section string, own StorageConfig) {
	if c.Name == "" || c.Name == OwnStore {
		k.problem(section, "needs a name, such as `name: old`; %s is reserved for the storage section", OwnStore)
	}
	bucket, directory := k.named(join(section, "s3")), k.named(join(section, "filesystem"))
	switch {
	case bucket && directory:
		k.problem(section, "both s3 and filesystem are set, expected one")
	case bucket:
		c.Storage.Driver = "s3"
		c.Storage.S3.check(k, join(section, "s3"))
	case directory:
		c.Storage.Driver = "filesystem"
		if c.Storage.Filesystem.RootDirectory == "" {
			k.problem(join(section, "filesystem.rootdirectory"), "is missing: set it to the directory that contains docker/registry; distribution's default is /var/lib/registry")
		}
	default:
		c.Own, c.Storage.Driver, c.Storage.S3, c.Storage.Filesystem = true, own.Driver, own.S3, own.Filesystem
	}
}
