// Package stores opens the buckets and directories of earlier registries that the stores setting lists, and provides the
// commands that manage them.
//
// Deprecated: The code is now in cmd/internal/bucket, cmd/internal/cli and cmd/internal/storage.
// This package remains for compatibility.
package stores

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Own holds the driver of the cluster's own store.
//
// Deprecated: Build adopted.Store values directly.
type Own struct {
	Bucket    *s3.Store
	Directory *fs.Store
}

// Watcher observes the calls to one store.
//
// Deprecated: Use blobs.Observer and blobs.Watcher.
type Watcher = storage.StoreWatcher

// Opened is a set of open stores.
//
// Deprecated: Build adopted.Store values directly.
type Opened = storage.LegacyStores

// Open opens the stores in all. It calls watch once for each store.
//
// Deprecated: Build adopted.Store values directly.
func Open(ctx context.Context, all []config.OldStoreConfig, own Own, watch func(name string) Watcher) (*Opened, error) {
	driver := storage.OwnDriver{Directory: own.Directory}
	if own.Bucket != nil {
		driver.Bucket = bucket.OfS3(own.Bucket)
	}
	return storage.OpenLegacyStores(ctx, all, driver, watch)
}

// Join connects a node's stores to the other nodes and registers their leader job. Call it before the node runs.
//
// Deprecated: Use adopted.New.
func Join(c adopted.Config, node *cluster.Node) *adopted.Stores {
	return storage.JoinLegacyStores(c, node)
}

// Program holds the functions that the commands call.
//
// Deprecated: Run the pontoon program instead.
type Program struct {
	verb.Frame
	// Dial connects to the node.
	Dial func(context.Context) (adminv1connect.OldStoreServiceClient, error)
}

// Verbs returns the commands "import status", "import migrate" and "import decommission".
//
// Deprecated: Run the pontoon program instead.
func Verbs(p Program) []*cobra.Command {
	return cli.Released{Frame: p.Frame, Dial: cli.ReleasedDial(p.Dial)}.Commands("import status", "import migrate", "import decommission")
}
