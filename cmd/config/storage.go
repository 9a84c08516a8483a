package config

import (
	"cmp"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/meta/field"
)

var (
	// bucketDrivers are the drivers of object stores, and drivers are all drivers. Each has a section of its name.
	bucketDrivers = []string{"s3", "azure", "gcs"}
	drivers       = append([]string{"filesystem"}, bucketDrivers...)
)

// IsBucket reports whether c describes a bucket or container of an object store.
func (c StorageConfig) IsBucket() bool { return slices.Contains(bucketDrivers, c.Driver) }

// ForBucket returns the configuration of package bucket.
func (c StorageConfig) ForBucket() bucket.Config {
	return bucket.Config{Driver: c.Driver, S3: c.S3.ForDriver(), Azure: c.Azure.forDriver(), GCS: c.GCS.forDriver()}
}

// bucketFields points to the settings that every bucket driver has.
type bucketFields struct {
	// noun is the service's word for a bucket, and the key of name. others lists the other keys that select the location.
	noun, others string
	// callsKey is the key of maxCalls.
	callsKey         string
	name, root       *string
	maxCalls, memory *int64
}

// fields returns the settings of the selected driver. For a directory, it returns those of S3.
func (c *StorageConfig) fields() bucketFields {
	switch c.Driver {
	case "azure":
		a := &c.Azure
		return bucketFields{
			"container", "accountname, serviceurl and rootdirectory", "maxcalls",
			&a.Container, &a.RootDirectory, &a.MaxCalls, &a.Memory,
		}
	case "gcs":
		g := &c.GCS
		return bucketFields{"bucket", "endpoint and rootdirectory", "maxconcurrency", &g.Bucket, &g.RootDirectory, &g.MaxCalls, &g.Memory}
	}
	s := &c.S3
	return bucketFields{"bucket", "regionendpoint and rootdirectory", "maxcalls", &s.Bucket, &s.RootDirectory, &s.MaxCalls, &s.Memory}
}

// nameKey returns the key in the given section that names the bucket, such as storage.azure.container.
func (c StorageConfig) nameKey(section string) string {
	return section + "." + c.Driver + "." + c.fields().noun
}

// Limits returns the maximum number of concurrent requests to the bucket, and the memory for its buffers in bytes.
func (c StorageConfig) Limits() (maxCalls int, memory int64) {
	f := c.fields()
	return int(*f.maxCalls), *f.memory
}

// At returns c with another bucket and root directory at the same service.
func (c StorageConfig) At(name, root string) StorageConfig {
	f := c.fields()
	*f.name, *f.root = name, root
	return c
}

// Below returns the bucket c with a folder appended to its root directory.
func (c StorageConfig) Below(folder string) StorageConfig {
	f := c.fields()
	return c.At(*f.name, path.Join(*f.root, folder))
}

// WithStore returns c with the driver and the drivers' sections of other.
func (c StorageConfig) WithStore(other StorageConfig) StorageConfig {
	other.Delete, other.ReadOnly, other.RedirectDisable = c.Delete, c.ReadOnly, c.RedirectDisable
	return other
}

// SameBucket reports whether both describe the same bucket, whatever their root directories.
func (c StorageConfig) SameBucket(other StorageConfig) bool {
	whole := func(c StorageConfig) string { return c.At(*c.fields().name, "").Place() }
	return c.IsBucket() && other.IsBucket() && whole(c) == whole(other)
}

// SameService reports whether c and other are buckets with the same endpoint, AWS region or Azure account.
func (c StorageConfig) SameService(other StorageConfig) bool {
	return c.IsBucket() && other.IsBucket() && c.At(*other.fields().name, "").SameBucket(other)
}

// AliasOf returns the location of other at the endpoint of c. possible is true if they are different parts of buckets of one name.
func (c StorageConfig) AliasOf(other StorageConfig) (alias StorageConfig, possible bool) {
	if !c.IsBucket() || !other.IsBucket() {
		return c, false
	}
	ours, theirs := c.fields(), other.fields()
	return c.At(*theirs.name, *theirs.root), *ours.name == *theirs.name && *ours.root != *theirs.root
}

// CheckResponds returns an error if c is a directory whose mount hangs.
func (c StorageConfig) CheckResponds() error {
	if c.IsBucket() {
		return nil
	}
	return fs.CheckResponds(c.Filesystem.RootDirectory)
}

// SameFileSystem reports whether c is a local directory on the file system of dir.
func (c StorageConfig) SameFileSystem(dir string) bool {
	if c.IsBucket() {
		return false
	}
	device := deviceOf(dir)
	return device != 0 && device == deviceOf(c.Filesystem.RootDirectory)
}

// Place returns a string that identifies the bucket or directory. It is recorded in the metadata. A bucket of Google Cloud
// Storage has the same Place with the drivers s3 and gcs.
func (c StorageConfig) Place() string {
	if !c.IsBucket() {
		return "filesystem " + filepath.Clean(c.Filesystem.RootDirectory)
	}
	var service string
	switch c.Driver {
	case "azure":
		service = "azure " + c.Azure.forDriver().Endpoint()
	case "gcs":
		service = "s3 " + cmp.Or(c.GCS.Endpoint, "storage.googleapis.com")
	default:
		service = "s3 " + cmp.Or(c.S3.RegionEndpoint, c.S3.Region)
	}
	f := c.fields()
	place := service + "/" + *f.name
	if root := strings.Trim(*f.root, "/"); root != "" {
		place += " below " + root
	}
	return NormalizePlace(place)
}

// googleThroughS3 matches the start of a Place at Google's global, regional or private endpoints, which all serve the same buckets.
var googleThroughS3 = regexp.MustCompile(`^s3 (?i:(https?://)?storage[a-z0-9.-]*\.googleapis\.com(:443|:80)?)/+`)

// NormalizePlace converts a location that an earlier release has recorded to the form that Place returns.
func NormalizePlace(place string) string { return googleThroughS3.ReplaceAllString(place, "gcs ") }

// Description returns a short name of the store, for logs and status.
func (c StorageConfig) Description() string {
	switch c.Driver {
	case "s3":
		return "s3 " + c.S3.RegionEndpoint + "/" + c.S3.Bucket
	case "azure":
		return "azure " + c.Azure.AccountName + "/" + c.Azure.Container
	case "gcs":
		return "gcs " + c.GCS.Bucket
	}
	return "filesystem " + c.Filesystem.RootDirectory
}

// Question returns the part of an error message that asks whether the given section names the right store.
func (c StorageConfig) Question(section string) string {
	if !c.IsBucket() {
		return "is " + c.Filesystem.RootDirectory + " mounted, and is it the right directory (" + section + ".filesystem.rootdirectory)?"
	}
	f := c.fields()
	return "is the " + f.noun + " " + *f.name + " right (" + c.nameKey(section) + "), and are " + f.others + "?"
}

// overlaps reports whether the two locations are the same, or one contains the other. It compares only their names.
func (c StorageConfig) overlaps(other StorageConfig) bool {
	asPath := func(c StorageConfig) string { return strings.Replace(c.Place(), " below ", "/", 1) + "/" }
	a, b := asPath(c), asPath(other)
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// checkBucket records the problems of the selected driver's settings in the given section. content says what the bucket holds.
func (c StorageConfig) checkBucket(p *parser, section, content string) {
	before, f, driverSection := len(p.problems), c.fields(), join(section, c.Driver)
	if *f.name == "" {
		p.problem(c.nameKey(section), "is missing: set it to the %s that holds the %s", f.noun, content)
	}
	if c.Driver == "s3" && (c.S3.AccessKey == "") != (c.S3.SecretKey == "") {
		p.problem(driverSection+".accesskey", "set both accesskey and secretkey, or neither to use the credential chain of the AWS SDK")
	}
	if key := driverSection + ".credentials"; c.Driver == "gcs" && c.GCS.KeyFile != "" && c.GCS.Credentials != "" && p.named(key) {
		p.notice(p.source[key], key, "ignored: keyfile is set, and takes precedence")
	}
	if len(p.problems) > before {
		return
	}
	for _, err := range flatten(c.ForBucket().Validate()) { // the driver defines the rules
		_, problem := field.Split(err)
		p.problem(driverSection, "%s", problem)
	}
}

// driverOf returns the driver whose section contains a key of the given section, or "".
func driverOf(section, path string) string {
	rest, inSection := strings.CutPrefix(path, section+".")
	if driver, _, nested := strings.Cut(rest, "."); inSection && nested && slices.Contains(drivers, driver) {
		return driver
	}
	return ""
}

// driverKeys returns the keys of all drivers' sections, bound to c and moved from storage to the given section.
func driverKeys(section string, c *StorageConfig) (keys []key) {
	for _, k := range storageKeys(c) {
		if driverOf("storage", k.path) != "" {
			k.path = section + strings.TrimPrefix(k.path, "storage")
			keys = append(keys, k)
		}
	}
	return keys
}

// driverName validates the name of a driver.
func driverName(s string) string {
	want := oneOf(drivers...)(s)
	if instead := removedDrivers[s]; instead != "" {
		return want + ": " + instead
	}
	return want
}

// removedDrivers holds the replacements for the drivers that distribution no longer has.
var removedDrivers = map[string]string{
	"swift": "use Swift's S3 API: in storage.s3, set regionendpoint to the URL of the proxy server, bucket to the container, " +
		"rootdirectory to the prefix " +
		"followed by /files, forcepathstyle to true, and accesskey and secretkey to the output of `openstack ec2 credentials create`",
	"oss": "use the S3 API of OSS: " +
		"in storage.s3, set regionendpoint to https://REGION.aliyuncs.com (such as oss-cn-hangzhou), accesskey to accesskeyid, " +
		"secretkey to accesskeysecret and checksums to required, and keep region, bucket and rootdirectory",
	"rados": "use the Ceph Object Gateway: " +
		"in storage.s3, set regionendpoint to its URL, bucket to a new bucket, forcepathstyle to true, and accesskey and " +
		"secretkey to the output of `radosgw-admin user create`; then copy the images with `pontoon import registry`",
}
