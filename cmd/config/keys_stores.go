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
		doc: "buckets and directories of registries that were there before, to adopt layers in: a list, each with name, and s3 or filesystem as in storage; also bandwidth",
	}}
}

// keys are those of section storage, so that distribution's can be pasted. What does not bear on reading is passed over.
func (c *OldStoreConfig) keys(section string) []key {
	keys := []key{
		{path: "name", into: text{&c.Name, label}},
		{path: "bandwidth", into: rate{amount{&c.Bandwidth, 1 << 10, 1 << 40}}, def: "32MiB"},
		{path: "redirect.disable", into: flag{&c.Storage.RedirectDisable}},
	}
	for _, path := range []string{"delete", "maintenance", "cache", "tag"} {
		keys = append(keys, key{path: path, class: needless, doc: "this store is only read"})
	}
	for _, k := range append(storageKeys(&c.Storage), otherKeys()...) {
		driver, _, _ := strings.Cut(strings.TrimPrefix(k.path, "storage."), ".")
		if k.path, _ = strings.CutPrefix(k.path, "storage."); k.path == "s3.objectacl" {
			k.class, k.doc = needless, "this store is only read"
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
				one.problem(section, "has the name or the place of store %s (%s), expected its own", other.Name, other.Place())
			}
		}
		all.keep(k, section, one)
		c.Stores = append(c.Stores, s)
	}
}

func (c *OldStoreConfig) settle(k *keyring, section string, own StorageConfig) {
	if c.Name == "" || c.Name == OwnStore {
		k.problem(section, "needs a name, and another than %s, which is that of section storage: such as `name: old`", OwnStore)
	}
	bucket, directory := k.named(join(section, "s3")), k.named(join(section, "filesystem"))
	switch {
	case bucket && directory:
		k.problem(section, "both s3 and filesystem are named, expected one")
	case bucket:
		c.Storage.Driver = "s3"
		c.Storage.S3.check(k, join(section, "s3"))
	case directory:
		c.Storage.Driver = "filesystem"
		if c.Storage.Filesystem.RootDirectory == "" {
			k.problem(join(section, "filesystem.rootdirectory"), "is missing: name the directory that holds docker/registry; distribution's default is /var/lib/registry")
		}
	default:
		c.Own, c.Storage.Driver, c.Storage.S3, c.Storage.Filesystem = true, own.Driver, own.S3, own.Filesystem
	}
}
