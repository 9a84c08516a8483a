package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// On a full disk, the node must not open the Raft log or the state: both write, and Raft panics if it cannot persist a
// term. Exiting would hide the reason from clients and operators. Instead, the node waits for free space without Raft,
// and reports that on the registry's listener and the admin socket:
//
//	disk full ─► delete the ballast ─► serve errors, unready ─► space available ─► close the listeners ─► normal start
//
// Nothing else has been opened, so the normal start can follow in the same process, without a supervisor. Deleting the
// ballast file frees the space for the socket, the log lines and, on a first start, the cluster secret.

// diskPollInterval is how often a waiting node checks the free space.
const diskPollInterval = time.Second

// waitForDiskSpace returns when the node can be opened, which is immediately unless the disk is full.
func waitForDiskSpace(ctx context.Context, c *config.Config, p Process, log *slog.Logger) error {
	if err := createDataDir(c); err != nil {
		return err
	}
	space := cluster.NewSpace(c.Cluster.DataDir, c.Cluster.MinFree, c.Cluster.Ballast)
	usage, err := space.Look()
	if err == nil && usage.Level == cluster.Full { // the cache is not running, so it cannot shrink itself
		if err := cache.GiveWay(ctx, c.ForCache(log)); err != nil {
			log.Warn("could not free disk space from the layer cache", "error", err)
		}
		usage, err = space.Look()
	}
	if err != nil {
		log.Warn("could not determine the free disk space", "error", err) // let the node try to start anyway
		return nil
	}
	if usage.Level != cluster.Full {
		return nil
	}
	if err := space.Release(); err != nil {
		return err
	}
	log.Error("the disk is full; the node will start when space is available", "error", usage.Err())
	n := &diskFullNode{cfg: c, log: log, space: space, started: time.Now(), release: p.Release}
	if err := n.run(ctx, p); err != nil {
		return err
	}
	if ctx.Err() == nil {
		log.Info("disk space is available again: starting the node")
	}
	return context.Cause(ctx)
}

// diskFullNode replaces a node that cannot start because its disk is full. It implements api.Node and admin.Members.
type diskFullNode struct {
	cfg     *config.Config
	log     *slog.Logger
	space   *cluster.Space
	started time.Time
	release string
}

// errSpaceAvailable ends the wait for disk space.
var errSpaceAvailable = errors.New("there is space again")

// run serves until space is available or ctx is canceled. It returns nil in both cases.
func (n *diskFullNode) run(ctx context.Context, p Process) error {
	server, err := n.newServer(p.Host)
	if err != nil {
		return err
	}
	handler, err := admin.New(admin.Config{Members: n, Closed: n.adminError})
	if err != nil {
		return err
	}
	socket := adminSocket{server: newAdminSocketServer(handler, n.log)}
	if err := socket.listen(ctx, n.cfg.Cluster.DataDir, nil, n.log); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return server.Run(ctx) })
	g.Go(func() error { return socket.serve(func(error) {}) }) // The error cancels the group.
	g.Go(func() error {
		<-ctx.Done()
		return socket.server.Close()
	})
	g.Go(func() error { return admin.Keep(ctx, socket.listener) })
	g.Go(func() error { return n.watch(ctx) })
	if err := g.Wait(); err != nil && !errors.Is(err, errSpaceAvailable) {
		return err
	}
	return nil
}

// watch returns errSpaceAvailable when there is enough free space, or nil when ctx is canceled.
func (n *diskFullNode) watch(ctx context.Context) error {
	tick := time.NewTicker(diskPollInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if usage, err := n.space.Look(); err == nil && usage.Level == cluster.Roomy {
			return errSpaceAvailable
		}
	}
}

// newServer returns an HTTP server that serves health and metrics, and rejects all registry requests.
func (n *diskFullNode) newServer(h config.Host) (*api.Server, error) {
	secrets, err := n.cfg.Secrets(n.log)
	if err != nil {
		return nil, err
	}
	trust, err := cluster.NewTrust(secrets, "public", nil)
	if err != nil {
		return nil, err
	}
	health, err := api.NewHealth(api.HealthConfig{Node: n, Checks: []api.Check{api.LogCheck(n.log)}})
	if err != nil {
		return nil, err
	}
	m := metrics.New()
	if err := errors.Join(m.WatchNode(n.nodeStats), m.WatchLog(n.log)); err != nil {
		return nil, err
	}
	c, err := n.cfg.ForAPI(h, trust, m, n.log)
	if err != nil {
		return nil, err
	}
	c.Handler, c.Health, c.DrainDelay, c.DrainTimeout = http.HandlerFunc(n.serveUnavailable), health, -1, time.Second
	return api.New(c)
}

// serveUnavailable responds with the registry's 503 error. Only operators see the details.
func (n *diskFullNode) serveUnavailable(rw http.ResponseWriter, _ *http.Request) {
	const body = `{"errors":[{"code":"UNAVAILABLE","message":"the disk of this node is full: try again to reach another node"}]}` + "\n"
	rw.Header().Set("Content-Type", "application/json; charset=utf-8")
	rw.Header().Set("Content-Length", strconv.Itoa(len(body)))
	rw.Header().Set("Retry-After", "5")
	rw.WriteHeader(http.StatusServiceUnavailable)
	_, _ = rw.Write([]byte(body)) // the client may have disconnected
}

func (n *diskFullNode) nodeStats() metrics.NodeStats {
	return withDiskStats(metrics.NodeStats{}, n.space.Last())
}

// Ready implements api.Node.
func (n *diskFullNode) Ready(context.Context) error { return fmt.Errorf("not ready: %w", n.err()) }

// err returns why the node has not started. It is never nil, even just after space has become available.
func (n *diskFullNode) err() error {
	if err := n.space.Last().Err(); err != nil {
		return err
	}
	return errSpaceAvailable
}

// Started implements api.Node.
func (n *diskFullNode) Started() bool { return false }

// DebugState implements api.Node. There is no state yet, so it returns the reason for waiting.
func (n *diskFullNode) DebugState() any {
	return struct {
		Waiting string `json:"waiting"`
	}{n.err().Error()}
}

// Status implements admin.Members.
func (n *diskFullNode) Status(context.Context) (*adminv1.GetStatusResponse, error) {
	text := n.err().Error()
	return &adminv1.GetStatusResponse{
		Node: &adminv1.NodeStatus{
			Name: n.cfg.Cluster.NodeName, Release: n.release, Started: timestamppb.New(n.started),
			DataDirectory: n.cfg.Cluster.DataDir, Phase: text, Checks: []*adminv1.Check{{Name: "disk", Detail: text}},
		},
		Cluster: &adminv1.ClusterStatus{Name: n.cfg.Cluster.Name},
	}, nil
}

// adminError returns the error for all admin calls that need a running node.
func (n *diskFullNode) adminError() error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE, "this node has not started yet: %v", n.err())
}
