// Package bucket opens a bucket of any supported object store: S3, Azure Blob Storage or Google Cloud Storage. The node, the
// validation of the configuration, `pontoon doctor` and the offline commands all open their buckets here, so they do not
// depend on the driver.
//
// # Guarantees
//
//   - Open loads certificates and credentials, but sends no request.
//   - Renew replaces credentials only after the bucket has accepted the new ones.
//
// # Non-guarantees
//
//   - A Bucket has no concurrency limit, circuit breaker or metrics. The caller adds the decorators of package blobs.
package bucket

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/ahead"
	"github.com/pontoon-registry/pontoon/blobs/azure"
	"github.com/pontoon-registry/pontoon/blobs/gcs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

// MarkerFolders are the folders of a marker location that hold the first markers, and the series that replace them. Only the rules
// that match them can harm the markers.
var MarkerFolders = [...]string{"_objects/pontoon-marker", "pontoon-marker"}

// Config describes a bucket. Driver is "s3", "azure" or "gcs", and selects one of the drivers' configurations.
type Config struct {
	Driver string
	S3     s3.Config
	Azure  azure.Config
	GCS    gcs.Config
	// Repeated, if set, is called before every retry. It must be fast and safe for concurrent use.
	Repeated func()
}

// Validate returns the joined errors of all invalid settings. Each begins with the driver's name.
func (c Config) Validate() error {
	switch c.Driver {
	case "azure":
		return c.Azure.Validate()
	case "gcs":
		return c.GCS.Validate()
	}
	return c.S3.Validate()
}

// Unfit returns the reason why the bucket is unsuitable for a new registry, or "" if it is suitable.
func (c Config) Unfit() string {
	if c.Driver != "s3" {
		return ""
	}
	return c.S3.Unfit()
}

// Driver holds the methods that the stores of all drivers share. They are documented in package s3.
type Driver interface {
	blobs.Store
	blobs.Objects
	blobs.KeyAppender
	ahead.Memory
	DeleteObject(ctx context.Context, name string) error
	Check(ctx context.Context) error
	Probe(ctx context.Context) error
	Holds(ctx context.Context, prefix string) (bool, error)
	Clock(ctx context.Context) (time.Time, error)
	Inspect(ctx context.Context, uploads time.Duration) ([]s3.Finding, error)
	Try(ctx context.Context) s3.Trial
	SetReplica(replica bool)
	Close() error
}

// Old is the data of a previous registry in a bucket.
type Old interface {
	blobs.Old
	// Glance returns up to n keys under the root directory, whether or not they belong to a registry.
	Glance(ctx context.Context, n int) ([]string, error)
}

// Bucket is an open bucket or container. It is safe for concurrent use.
type Bucket struct {
	Driver
	Archive blobs.Archive
	Old     Old
	// Versioned is the driver if it can use versioning and object lock, and otherwise nil.
	Versioned *s3.Store
	// Copy copies an object of from within the service, as s3.Store.Copy does. It returns blobs.ErrUnsupported if from is at
	// another service. It is nil if the driver cannot copy.
	Copy func(ctx context.Context, from Old, key string, size int64, to blobs.Name) (string, error)
	// Refusal returns advice for an error that affects all requests, such as invalid credentials, and "" for other errors.
	Refusal func(error) string
	// Denied reports whether an error means that valid credentials lack a permission.
	Denied func(error) bool
	// HidesRules is true if Inspect can never read the lifecycle rules.
	HidesRules bool

	// setCredentials makes the driver use the credentials in a Config. It is nil if they cannot be replaced.
	setCredentials func(context.Context, Config) error

	mu sync.Mutex // guards config and inUse
	// config is the configuration that the bucket was opened with, updated with the credentials in use.
	config Config
	inUse  credentials
}

// Open opens the bucket that c describes. Call Check to detect a wrong endpoint, name or key.
func Open(ctx context.Context, c Config) (b *Bucket, err error) {
	inUse := c.credentials() // before the driver reads a key file, so that a later change is noticed
	switch c.Driver {
	case "s3":
		b, err = openS3(ctx, c)
	case "azure":
		b, err = openAzure(ctx, c)
	case "gcs":
		b, err = openGCS(ctx, c)
	default:
		err = fmt.Errorf("the driver %q has no buckets", c.Driver)
	}
	if err != nil {
		return nil, err
	}
	b.config, b.inUse = c, inUse
	return b, nil
}

// Grant returns the advice for a permission that is named in the result of Try.
func (b *Bucket) Grant(permission string) string {
	switch b.config.Driver {
	case "azure":
		return "assign the role " + permission + " to the node's identity"
	case "gcs":
		return "grant " + permission + " to the node's service account"
	}
	return "allow " + permission + " in the policy of the node's keys or role"
}

// SetReplica tells the driver whether the bucket is a replica, which versioning protects. It does nothing on a nil Bucket.
func (b *Bucket) SetReplica(replica bool) {
	if b != nil {
		b.Driver.SetReplica(replica)
	}
}
