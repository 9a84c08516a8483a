package gcs

import (
	"cmp"
	"errors"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/meta/field"
)

const defaultEndpoint = "https://storage.googleapis.com"

// Config configures a Store. The names in brackets are the keys in the configuration file, which match those of
// Distribution where it has an equivalent.
type Config struct {
	// Bucket [bucket] is the name of an existing bucket. Required.
	Bucket string
	// RootDirectory [rootdirectory] is a prefix for all object names. Default: none.
	RootDirectory string
	// KeyFile [keyfile] is the path of a service account key or of a credential configuration for workload identity
	// federation, in JSON. Default: the file in GOOGLE_APPLICATION_CREDENTIALS, or else the metadata server.
	KeyFile string
	// Credentials [credentials] is the content of such a file. It excludes KeyFile.
	Credentials string
	// Endpoint [endpoint] is the URL of the service. Default: https://storage.googleapis.com. An http:// endpoint is an
	// emulator: it gets no token from the metadata server unless GCE_METADATA_HOST names one.
	Endpoint string
	// CAFile [cafile] is a PEM file of certificates to trust in addition to the system's. Default: none.
	CAFile string
	// SkipVerify [skipverify] disables certificate verification. Default: false. Warning: a man in the middle can read
	// tokens, and read and modify layers.
	SkipVerify bool
	// Proxy [proxy] is the URL of an HTTP proxy. Default: the environment variables HTTPS_PROXY, HTTP_PROXY and NO_PROXY.
	// The metadata server is never reached through a proxy.
	Proxy string
	// Memory [memory], MaxCalls [maxconcurrency], MaxAttempts [maxattempts], CallTimeout [calltimeout] and ReadTimeout
	// [readtimeout] have the meaning, default and range of the same fields of s3.Config.
	Memory                   int64
	MaxCalls, MaxAttempts    int
	CallTimeout, ReadTimeout time.Duration
	// Repeated, if set, is called before every retry of a request or a broken stream. It must be fast and safe for
	// concurrent use.
	Repeated func()
	// Replica makes Inspect accept versioning and soft delete, which protect a replica. Default: false.
	Replica bool
}

// bucketPattern matches the characters that https://cloud.google.com/storage/docs/buckets#naming allows.
var bucketPattern = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{1,220}[a-z0-9]$`)

// Validate returns the joined errors of all invalid fields. It reads no files.
func (c Config) Validate() error {
	var failed []error
	reject := func(format string, args ...any) { failed = append(failed, field.Prefixf("", "gcs: ", format, args...)) }
	if !bucketPattern.MatchString(c.Bucket) {
		reject("bucket %q: must be the name of a bucket, without gs:// or a path", c.Bucket)
	}
	if c.KeyFile != "" && c.Credentials != "" {
		reject("keyfile and credentials: set only one of them")
	}
	if u, err := url.Parse(c.endpoint()); err != nil || u.Host == "" || u.User != nil || u.Scheme+"://"+u.Host != c.endpoint() ||
		(u.Scheme != "http" && u.Scheme != "https") {
		reject("endpoint: must be https://host or http://host:port, without a path")
	}
	shared := c.forLayers()
	if shared.MaxCalls < 0 || shared.MaxCalls > 10_000 { // the key has another name in package s3
		reject("maxconcurrency %d: must be 1 to 10000", shared.MaxCalls)
	}
	shared.Bucket, shared.RegionEndpoint, shared.MaxCalls = "valid", defaultEndpoint, 0
	var joined interface{ Unwrap() []error }
	if errors.As(shared.Validate(), &joined) {
		for _, err := range joined.Unwrap() {
			_, problem := field.Split(err)
			reject("%s", problem)
		}
	}
	return errors.Join(failed...)
}

// forLayers returns the configuration of the S3 driver that stores the layers.
func (c Config) forLayers() s3.Config {
	return s3.Config{
		Region: "auto", RegionEndpoint: c.endpoint(), Bucket: c.Bucket, RootDirectory: c.RootDirectory, ForcePathStyle: true,
		Checksums: "required", CAFile: c.CAFile, Proxy: c.Proxy, Memory: c.Memory, MaxCalls: c.MaxCalls, MaxAttempts: c.MaxAttempts,
		CallTimeout: c.CallTimeout, ReadTimeout: c.ReadTimeout, Repeated: c.Repeated, SkipVerify: c.SkipVerify,
	}
}

// isEmulator reports whether the endpoint uses plain HTTP.
func (c Config) isEmulator() bool { return strings.HasPrefix(c.endpoint(), "http://") }

// prefix returns the root directory with a trailing slash, or "" if there is none. Distribution's gcs driver builds object
// names in the same way.
func (c Config) prefix() string {
	if root := strings.Trim(c.RootDirectory, "/"); root != "" {
		return root + "/"
	}
	return ""
}

func (c Config) endpoint() string { return strings.TrimRight(cmp.Or(c.Endpoint, defaultEndpoint), "/") }
