package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// StandbyStatusPath and StandbyFailoverPath are the JSON endpoints on the admin socket of a standby node, which has no admin API.
const (
	StandbyStatusPath   = "/standby/status"
	StandbyFailoverPath = "/standby/failover"
)

// standbyNode is a node of a standby site. It has only the components of a registry that serve pulls.
type standbyNode struct {
	*registry
	state    *standby.Standby
	handover *handover
	// failedOver is closed when a failover on this node has filled the data directory.
	failedOver chan struct{}
}

// isStandby reports whether the node starts as a standby. After a failover, it has a state and is an ordinary node.
func isStandby(c *config.Config) bool {
	return c.Standby.Enabled && cluster.HasState(c.Cluster.DataDir) == nil
}

// serveStandby runs r as a standby until ctx is canceled. After a failover on any node, it calls runNode, and keeps serving until
// that node takes the listeners.
func serveStandby(ctx context.Context, r *registry, runNode func(*handover) error) (err error) {
	serving, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s := &standbyNode{registry: r, handover: &handover{stop: func() { stop(nil) }}, failedOver: make(chan struct{})}
	defer func() { err = errors.Join(err, s.handover.close(), r.close()) }()
	if err := createDataDir(r.cfg); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{r.openTrust, r.openStore, s.openState, s.openAuth, s.openServer} {
		if err := step(serving); err != nil {
			return err
		}
	}
	var socket, jobs errgroup.Group
	socket.Go(func() error { return r.serveAdminSocket(stop) })
	jobs.Go(func() error { return s.run(serving, stop) })
	replaced := s.state.Replaced()
	if r.cfg.Cluster.Alone() { // There is no node to join.
		replaced = nil
	}
	select {
	case <-serving.Done():
	case <-s.failedOver:
	case <-replaced:
	}
	err = errors.Join(r.closeAdminSocket(context.WithoutCancel(ctx)), socket.Wait())
	if err == nil && serving.Err() == nil {
		r.log.Info("starting as a node of the cluster that the failover has created")
		err = runNode(s.handover)
	}
	stop(nil)
	return errors.Join(err, jobs.Wait())
}

// run serves pulls until ctx is canceled and running requests have finished. It then deletes the standby's state.
func (s *standbyNode) run(ctx context.Context, stop context.CancelCauseFunc) error {
	var jobs errgroup.Group
	jobs.Go(func() error { s.state.Run(ctx); return nil })
	jobs.Go(func() error { return s.providers.issuers.Run(ctx) })
	jobs.Go(func() error { return s.announceReady(ctx) })
	if d := s.providers.ldap; d != nil {
		defer d.Close()
		jobs.Go(func() error { return d.Run(ctx) })
	}
	err := s.server.Run(ctx)
	stop(err)
	return errors.Join(err, jobs.Wait(), s.state.Close())
}

// openState opens the admin socket before it empties the standby's directory, because that fails if another process runs here.
func (s *standbyNode) openState(ctx context.Context) (err error) {
	if s.store.objects == nil {
		return errors.New("the storage of a standby must support conditional writes")
	}
	keys, err := s.cfg.BackupEncryption.Keys()
	if err != nil {
		return err
	}
	if s.adminListener, err = admin.Listen(ctx, filepath.Join(s.cfg.Cluster.DataDir, config.SocketName), s.log); err != nil {
		return err
	}
	s.store.bucket.SetReplica(true) // to read the layers behind delete markers
	s.state, err = standby.Open(standby.Config{
		Location: s.store.location, StoreName: s.store.name, Prepare: s.checkMounted, SecretIDs: s.trust.SecretIDs(),
		Layers: s.store.blobs, Objects: s.store.objects, Archive: keys.Archive(s.store.archive),
		DataDir: s.cfg.Cluster.DataDir, Node: s.cfg.Cluster.NodeName, MaxAge: s.cfg.Standby.MaxAge, Log: s.log,
	})
	if err != nil {
		return err
	}
	s.adminServer = newAdminSocketServer(readBodyFirst(s.adminHandler(ctx)), s.log)
	if err := s.process.tracing.RegisterMetrics(s.metrics); err != nil {
		return err
	}
	return s.metrics.WatchStandby(func() metrics.StandbyStats {
		status := s.state.Status()
		return metrics.StandbyStats{AsOf: status.Time, Serving: status.Serving, Problems: len(status.Problems)}
	})
}

// checkMounted switches to the directory that is now at the store's path, and returns an error if there is none.
func (s *standbyNode) checkMounted() error {
	if s.store.reopenDir == nil {
		return nil
	}
	if _, err := s.store.reopenDir(); err != nil {
		return fmt.Errorf("%w: mount the replica there, or correct storage.filesystem.rootdirectory", err)
	}
	return nil
}

// readBodyFirst reads a request's body before it calls next. Otherwise a response could close the connection while the client is
// still writing, and the client would report a broken pipe instead of the response.
func readBodyFirst(next http.Handler) http.Handler {
	const maxBody, timeout = 16 << 20, 5 * time.Second
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.SetReadDeadline(time.Now().Add(timeout)) // A streaming client may wait for the response first.
		body, _ := io.ReadAll(io.LimitReader(r.Body, 1024))  // next rejects a body that is incomplete.
		_, _ = io.CopyN(io.Discard, r.Body, maxBody)
		_ = control.SetReadDeadline(time.Time{})
		r.Body = io.NopCloser(bytes.NewReader(body))
		next.ServeHTTP(w, r)
	})
}

func (s *standbyNode) openAuth(context.Context) (err error) {
	if s.providers, err = openIdentityProviders(s.cfg, s.metrics, s.log); err != nil {
		return err
	}
	c := s.cfg.ForAuth(s.metrics, s.log)
	c.Elsewhere, c.Ledger, c.NodeID, c.Keys = s.providers.Elsewhere, s.state, "standby", s.trust.TokenKeys
	s.auth, err = auth.New(c)
	return err
}

func (s *standbyNode) openServer(ctx context.Context) (err error) {
	o := s.cfg.ForOCI(s.metrics, s.log)
	o.Ledger, o.Store, o.StoreName, o.Access, o.Limit = s.state, s.state.Layers(s.store.blobs), s.store.name, s.auth, s.auth.Limiter()
	o.Store = s.process.tracing.Store(o.Store)
	o.Standby, o.ReadOnly, o.Warnings = true, standby.ErrReadOnly, []string{"this is a read-only standby site, which may lack the latest changes"}
	o.Adopted = replicatedImports{s.store.blobs}
	o.Owned = func(context.Context) error { return errNotArrived }
	if s.oci, err = oci.New(o); err != nil {
		return err
	}
	checks := append(s.providers.checks, api.Check{Name: "standby", Advisory: true, Run: s.state.Check})
	if s.health, err = api.NewHealth(api.HealthConfig{Node: standbyHealth{s.state}, Checks: checks}); err != nil {
		return err
	}
	c, err := s.cfg.ForAPI(s.process.Host, s.trust, s.metrics, s.log)
	if err != nil {
		return err
	}
	c.Handler, c.Health, c.OnListen = s.oci, s.health, s.onListen
	c.Tracer = s.process.tracing.Tracer()
	c.Mounts = map[string]http.Handler{auth.TokenPath: s.auth}
	if err := s.handover.lend(ctx, &c); err != nil {
		return err
	}
	s.server, err = api.New(c)
	return err
}

// adminHandler serves the admin socket. A failover runs under ctx, so that it finishes even if the command is interrupted.
func (s *standbyNode) adminHandler(ctx context.Context) http.Handler {
	mux := http.NewServeMux()
	signal := sync.OnceFunc(func() { close(s.failedOver) })
	mux.HandleFunc("POST "+StandbyStatusPath, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(s.state.Status()) // The client reports a broken connection.
	})
	mux.HandleFunc("POST "+StandbyFailoverPath, func(w http.ResponseWriter, r *http.Request) {
		var o standby.Options
		if err := json.NewDecoder(r.Body).Decode(&o); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		report, err := s.state.Failover(ctx, o)
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
			return
		}
		_ = json.NewEncoder(w).Encode(report) // The log has the report too.
		if !o.Preview {
			signal()
		}
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		err := errors.New("this node is a standby: run `pontoon standby status` here, or run this command at the primary site")
		_ = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeFailedPrecondition, err))
	})
	return mux
}

// standbyHealth adapts a standby to api.Node.
type standbyHealth struct{ *standby.Standby }

// Started implements api.Node. A restart would not help a standby that waits for the replica.
func (standbyHealth) Started() bool { return true }

// DebugState implements api.Node.
func (h standbyHealth) DebugState() any { return h.Status() }

var errNotArrived = errors.New("the layer may not have been copied to the replica yet")

// replicatedImports gives a standby the replica's copies of the layers that were imported in place. It implements oci.Adopted.
type replicatedImports struct{ replica blobs.Source }

// Source implements oci.Adopted.
func (s replicatedImports) Source(string) (blobs.Source, error) {
	return standby.Imported{Source: s.replica}, nil
}

// MayBeLost implements oci.Adopted.
func (replicatedImports) MayBeLost(context.Context, string, string, int64) error {
	return errNotArrived
}
