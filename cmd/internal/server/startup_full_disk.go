package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// On a full disk neither log nor state may be opened: both write, and Raft
// panics when it cannot persist a term. But a process that only ends tells
// nobody anything. So, before anything of the node is opened, it waits for space,
// without Raft, and every door says so:
//
//	full at start ─► ballast given back ─► doors only, unready ─► space again ─► doors closed ─► the normal start
//
// Nothing of the node was opened, so the normal start in the same process is as
// good as one in a new process, and needs no supervisor. The ballast is what lets the
// socket, the log lines and, for a first start, the secret be written at all.

// spacePoll is how often a node that waits asks for the free space.
const spacePoll = time.Second

// awaitSpace returns when the node may be opened: at once, unless the disk is full.
func awaitSpace(ctx context.Context, c *config.Config, p Process, log *slog.Logger) error {
	if err := createDataDir(c); err != nil {
		return err
	}
	space := cluster.NewSpace(c.Cluster.DataDir, c.Cluster.MinFree, c.Cluster.Ballast)
	figures, err := space.Look()
	if err == nil && figures.Level == cluster.Full { // no node runs that would have its cache give way
		if err := cache.GiveWay(ctx, c.ForCache(log)); err != nil {
			log.Warn("could not free disk space from the layer cache", "error", err)
		}
		figures, err = space.Look()
	}
	if err != nil {
		log.Warn("could not determine the free disk space", "error", err) // the node will say the same, or fail at its first write
		return nil
	}
	if figures.Level != cluster.Full {
		return nil
	}
	if err := space.Release(); err != nil {
		return err
	}
	log.Error("the disk is full; the node will start when space is available", "error", figures.Err())
	w := &waiting{cfg: c, log: log, space: space, started: time.Now(), release: p.Release}
	if err := w.run(ctx, p); err != nil {
		return err
	}
	if ctx.Err() == nil {
		log.Info("disk space is available again: starting the node")
	}
	return context.Cause(ctx)
}

// waiting is a node that has not been opened for want of space. It answers at every door.
type waiting struct {
	cfg     *config.Config
	log     *slog.Logger
	space   *cluster.Space
	started time.Time
	release string
}

// errSpace ends a wait: there is room.
var errSpace = errors.New("there is space again")

// run serves until there is space or ctx ends; both are nil.
func (w *waiting) run(ctx context.Context, p Process) error {
	server, err := w.server(p.Host)
	if err != nil {
		return err
	}
	handler, err := admin.New(admin.Config{Members: w, Closed: w.refusal})
	if err != nil {
		return err
	}
	door, err := admin.Listen(ctx, filepath.Join(w.cfg.Cluster.DataDir, config.SocketName), w.log)
	if err != nil {
		return err
	}
	operators := operatorsServer(handler, w.log)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return server.Run(ctx) })
	g.Go(func() error {
		if err := operators.Serve(api.Bound(operators, door, doorConnections, nil)); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("admin socket: %w", err)
		}
		return nil
	})
	g.Go(func() error {
		<-ctx.Done()
		return operators.Close()
	})
	g.Go(func() error { return admin.Keep(ctx, door) })
	g.Go(func() error { return w.watch(ctx) })
	if err := g.Wait(); err != nil && !errors.Is(err, errSpace) {
		return err
	}
	return nil
}

// watch answers errSpace once there is room.
func (w *waiting) watch(ctx context.Context) error {
	tick := time.NewTicker(spacePoll)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if f, err := w.space.Look(); err == nil && f.Level == cluster.Roomy {
			return errSpace
		}
	}
}

// server is the registry's, with everything refused but health.
func (w *waiting) server(h config.Host) (*api.Server, error) {
	secrets, err := w.cfg.Secrets(w.log)
	if err != nil {
		return nil, err
	}
	trust, err := cluster.NewTrust(secrets, "public", nil)
	if err != nil {
		return nil, err
	}
	health, err := api.NewHealth(api.HealthConfig{Node: w, Checks: []api.Check{api.LogCheck(w.log)}})
	if err != nil {
		return nil, err
	}
	metrics := api.NewMetrics()
	if err := errors.Join(metrics.WatchNode(w.figures), metrics.WatchLog(w.log)); err != nil {
		return nil, err
	}
	c, err := w.cfg.ForAPI(h, trust, metrics, w.log)
	if err != nil {
		return nil, err
	}
	c.Handler, c.Health, c.DrainDelay, c.DrainTimeout = http.HandlerFunc(w.refuse), health, -1, time.Second
	return api.New(c)
}

// refuse answers a client as the registry does while it cannot serve; what is wrong is for operators only.
func (w *waiting) refuse(rw http.ResponseWriter, _ *http.Request) {
	const body = `{"errors":[{"code":"UNAVAILABLE","message":"the disk of this node is full: try again to reach another node"}]}` + "\n"
	rw.Header().Set("Content-Type", "application/json; charset=utf-8")
	rw.Header().Set("Content-Length", strconv.Itoa(len(body)))
	rw.Header().Set("Retry-After", "5")
	rw.WriteHeader(http.StatusServiceUnavailable)
	_, _ = rw.Write([]byte(body)) // the client may be gone
}

func (w *waiting) figures() api.NodeFigures {
	return diskFigures(api.NodeFigures{}, w.space.Last())
}

// Ready is api.Node's.
func (w *waiting) Ready(context.Context) error { return fmt.Errorf("not ready: %w", w.err()) }

// err is what the node waits for, also in the moment after there is space again.
func (w *waiting) err() error {
	if err := w.space.Last().Err(); err != nil {
		return err
	}
	return errSpace
}

// Started is api.Node's.
func (w *waiting) Started() bool { return false }

// DebugState is api.Node's: there is no state.
func (w *waiting) DebugState() any {
	return struct {
		Waiting string `json:"waiting"`
	}{w.err().Error()}
}

// Status is admin.Members'.
func (w *waiting) Status(context.Context) (*adminv1.GetStatusResponse, error) {
	text := w.err().Error()
	return &adminv1.GetStatusResponse{
		Node: &adminv1.NodeStatus{
			Name: w.cfg.Cluster.NodeName, Release: w.release, Started: timestamppb.New(w.started),
			DataDirectory: w.cfg.Cluster.DataDir, Phase: text, Checks: []*adminv1.Check{{Name: "disk", Detail: text}},
		},
		Cluster: &adminv1.ClusterStatus{Name: w.cfg.Cluster.Name},
	}, nil
}

// refusal is what every other call of an operator is answered.
func (w *waiting) refusal() error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE, "this node has not started yet: %v", w.err())
}
