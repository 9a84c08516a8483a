package s3

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// Config configures a Store. The names in brackets are the keys in the configuration file, which match those of
// Distribution where it has an equivalent.
type Config struct {
	// Region [region] is the bucket's region. It defaults to us-east-1 if RegionEndpoint is set, and is required
	// otherwise.
	Region string
	// RegionEndpoint [regionendpoint] is the server's URL or host:port. Default: Amazon's endpoint for the region.
	RegionEndpoint string
	// Bucket [bucket] is the name of an existing bucket. Required.
	Bucket string
	// RootDirectory [rootdirectory] is a prefix for all keys. Default: none. Warning: if two clusters use the same bucket
	// and root directory, only the ownership marker distinguishes them.
	RootDirectory string
	// AccessKey, SecretKey and SessionToken [accesskey secretkey sessiontoken] are static credentials. SessionToken
	// requires the other two. Default: the SDK's credential chain (environment, shared files, web identity, container,
	// instance).
	AccessKey, SecretKey, SessionToken string
	// Keys, if set, signs requests instead of the credentials above and can be renewed at run time. Default: the
	// credentials cannot be replaced.
	Keys *Keys
	// Authorize, if set, wraps the HTTP transport with one that authenticates requests. They are then not signed, and no
	// AWS configuration is read. An error of the wrapper that has a method Refusal() string is returned as it is.
	Authorize func(http.RoundTripper) http.RoundTripper
	// ForcePathStyle [forcepathstyle] puts the bucket name in the URL path. Default: in the host name, or in the path if
	// that is all that RegionEndpoint supports. Detecting this costs two small requests.
	ForcePathStyle bool
	// Insecure [secure: false] uses HTTP if RegionEndpoint has no scheme. Default: HTTPS. Warning: layers can be read in
	// transit, although the secret key is not sent.
	Insecure bool
	// SkipVerify [skipverify] disables certificate verification. Default: false. Warning: a man in the middle can read
	// and modify layers.
	SkipVerify bool
	// CAFile [cafile] is a PEM file of certificates to trust in addition to the system's. Default: none.
	CAFile string
	// Proxy [proxy] is the URL of an HTTP proxy. Default: the environment variables HTTPS_PROXY, HTTP_PROXY and NO_PROXY.
	Proxy string
	// Encrypt [encrypt] requests SSE-S3, or SSE-KMS if KeyID is set. Default: the bucket's setting.
	Encrypt bool
	// KeyID [keyid] is the KMS key. It requires Encrypt.
	KeyID string
	// StorageClass [storageclass] is a class such as STANDARD_IA. Default: the server's. Warning: objects in archive
	// classes cannot be read.
	StorageClass string
	// EqualParts [equalparts] is for servers that require consecutive part numbers and the same size for all parts but
	// the last. All parts are then 16 MiB, which limits a layer to 156 GiB. An upload must also be restarted if its
	// writer dies or if its requests do not end at multiples of 16 MiB.
	//
	// Default: false. Even then, parts are equal on Cloudflare R2, and on other servers for the first 8,000 MiB of a
	// chunked upload.
	EqualParts bool
	// Checksums [checksums] is "supported" to send a CRC-32C header with each object and part, or "required" to send
	// Content-MD5 instead, for servers that reject checksum headers. Default: "supported", which switches to Content-MD5
	// if the server rejects the header.
	Checksums string
	// Memory [memory] is the size of the buffer pool that all uploads and Store.Lend share, in bytes. Each upload uses
	// another 32 KiB. Default: 240 MiB; minimum: 8 MiB. Warning: a small pool slows concurrent uploads, which then spill
	// to the store.
	Memory int64
	// MaxCalls [maxcalls] limits concurrent calls, not counting open streams and racing writes. Default: 256; range: 1 to 10,000.
	MaxCalls int
	// MaxAttempts [maxattempts] is the maximum number of tries for a retryable call. Default: 4; range: 1 to 20.
	MaxAttempts int
	// CallTimeout [calltimeout] limits a call, including its retries. A call gets an extra second for every 256 KiB that
	// it transfers, and its time restarts whenever it transfers bytes. Default: 15 s; range: 1 s to 10 min.
	// Warning: clients wait this long when the store hangs.
	CallTimeout time.Duration
	// ReadTimeout [readtimeout] is how long a read from a stream may wait for data. Default: 60 s; range: 1 s to 10 min.
	ReadTimeout time.Duration
	// Repeated, if set, is called before every retry of a request or a broken stream. It must be fast and safe for
	// concurrent use.
	Repeated func()
	// UserAgent [useragent] is appended to the SDK's User-Agent header. Default: "pontoon".
	UserAgent string
	// Replica makes the store use the bucket's versioning, if it has any (S3-4). Default: false, which ignores versions.
	Replica bool
}

// withDefaults returns c with defaults in its unset fields.
func (c Config) withDefaults() Config {
	if c.Region == "" && c.RegionEndpoint != "" {
		c.Region = "us-east-1"
	}
	if c.Checksums == "" {
		c.Checksums = "supported"
	}
	if c.UserAgent == "" {
		c.UserAgent = "pontoon"
	}
	c.Memory = orDefault(c.Memory, 240<<20)
	c.MaxCalls = orDefault(c.MaxCalls, 256)
	c.MaxAttempts = orDefault(c.MaxAttempts, 4)
	c.CallTimeout = orDefault(c.CallTimeout, 15*time.Second)
	c.ReadTimeout = orDefault(c.ReadTimeout, time.Minute)
	return c
}

func orDefault[T int | int64 | time.Duration](v, otherwise T) T {
	if v == 0 {
		return otherwise
	}
	return v
}

// Validate returns the joined errors of all invalid fields.
func (c Config) Validate() error {
	c = c.withDefaults()
	var failed []error
	rejectIf := func(invalid bool, format string, args ...any) {
		if invalid {
			failed = append(failed, field.Prefixf("", "s3: ", format, args...))
		}
	}
	rejectIf(c.Bucket == "" || strings.ContainsAny(c.Bucket, "/ \t\n"), "bucket %q: must be the name of a bucket", c.Bucket)
	rejectIf(c.Region == "", "region: must be set, or regionendpoint")
	rejectIf((c.AccessKey == "") != (c.SecretKey == ""), "accesskey and secretkey: set both or neither")
	rejectIf(c.SessionToken != "" && c.AccessKey == "", "sessiontoken: needs accesskey and secretkey")
	rejectIf(c.KeyID != "" && !c.Encrypt, "keyid: needs encrypt: true")
	rejectIf(c.Checksums != "supported" && c.Checksums != "required", "checksums %q: must be supported or required", c.Checksums)
	rejectIf(c.Memory < objstore.MinMemory || c.Memory > 1<<40,
		"memory %d: must be %d (8 MiB) to 1 TiB, in bytes", c.Memory, int64(objstore.MinMemory))
	rejectIf(c.MaxCalls < 1 || c.MaxCalls > 10_000, "maxcalls %d: must be 1 to 10000", c.MaxCalls)
	rejectIf(c.MaxAttempts < 1 || c.MaxAttempts > 20, "maxattempts %d: must be 1 to 20", c.MaxAttempts)
	rejectIf(isTimeoutOutOfRange(c.CallTimeout), "calltimeout %v: must be 1s to 10m", c.CallTimeout)
	rejectIf(isTimeoutOutOfRange(c.ReadTimeout), "readtimeout %v: must be 1s to 10m", c.ReadTimeout)
	rejectIf(strings.ContainsAny(c.UserAgent, "\r\n"), "useragent: must be one line")
	if root := strings.Trim(c.RootDirectory, "/"); root != "" {
		for _, element := range strings.Split(root, "/") {
			rejectIf(element == "" || element == "." || element == "..", "rootdirectory %q: no empty, . or .. elements", c.RootDirectory)
		}
		rejectIf(len(root) > 256, "rootdirectory: at most 256 bytes, has %d", len(root))
	}
	failed = append(failed, checkURL("regionendpoint", c.endpoint()), checkURL("proxy", c.Proxy))
	return errors.Join(failed...)
}

// Unfit returns the reason why the bucket is unsuitable for a new registry, or "" if it is suitable. A registry that an
// earlier release created in such a bucket may keep using it.
func (c Config) Unfit() string {
	if strings.HasSuffix(c.Bucket, "--x-s3") || strings.HasSuffix(c.Bucket, "--xa-s3") { // a directory bucket, or its access point
		return fmt.Sprintf("bucket %s: is a directory bucket, which does not list keys in order: use a general purpose bucket", c.Bucket)
	}
	return ""
}

func isTimeoutOutOfRange(d time.Duration) bool { return d < time.Second || d > 10*time.Minute }

func checkURL(key, value string) error {
	if value == "" {
		return nil
	}
	u, err := url.Parse(value)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		// Omit the value, which may contain a password.
		return field.Prefixf("", "s3: ", "%s: must be http://host:port or https://host:port", key)
	}
	return nil
}

// endpoint returns RegionEndpoint with a scheme.
func (c Config) endpoint() string {
	switch {
	case c.RegionEndpoint == "" || strings.Contains(c.RegionEndpoint, "://"):
		return c.RegionEndpoint
	case c.Insecure:
		return "http://" + c.RegionEndpoint
	}
	return "https://" + c.RegionEndpoint
}

// prefix returns the root directory with a trailing slash, or "" if there is none.
func (c Config) prefix() string {
	if root := strings.Trim(c.RootDirectory, "/"); root != "" {
		return root + "/"
	}
	return ""
}
