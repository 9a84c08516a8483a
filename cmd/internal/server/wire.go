package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/api/proxy"
	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/acme"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cluster/audit"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/examine"
	"github.com/pontoon-registry/pontoon/cluster/mirror"
	"github.com/pontoon-registry/pontoon/cluster/notify"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/remotes"
	"github.com/pontoon-registry/pontoon/cluster/scan"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/doctor"
	"github.com/pontoon-registry/pontoon/cmd/faults"
	"github.com/pontoon-registry/pontoon/meta"
)

// registry is one node, wired. It owns what open made and run started.
type registry struct {
	cfg     *config.Config
	log     *slog.Logger
	started time.Time
	release string
	store   *store
	stores  *adopted.Stores
	cache   *cache.Cache
	proxy   *proxy.Proxy
	// same watches whether that is the store which the cluster's other nodes have.
	same *owner.Watch
	// trust issues the public certificate; the node has one of its own for other nodes.
	trust *cluster.Trust
	acme  *acme.Keeper
	node  *cluster.Node
	// gc forgets: the collector, the owner mark, and what was seen of both.
	gc     *collection
	backup *backups
	audit  *audit.Trail
	auth   *auth.Authenticator
	oci    *oci.Handler
	ownOCI *oci.Handler // on the operators' socket
	server *api.Server
	health *api.Health
	doctor *doctor.Node
	// elsewhere are the issuers and servers that auth believes.
	elsewhere *elsewhere
	// examiner writes the verdicts on signatures.
	examiner *examine.Examiner
	// notifier sends for webhooks.
	notifier *notify.Notifier
	// remotes has the clients of other registries. They and webhooks connect by egress.
	egress  *egress.Dialer
	remotes *remotes.Remotes
	mirrors *mirror.Mirrors
	scans   *scan.Scans
	// door is the operators' socket.
	door  net.Listener
	admin *http.Server
	// url is where clients reach the registry, once it listens.
	url      atomic.Pointer[string]
	announce func(url string)
	last     lastResort
	// settings are read again while the node runs.
	settings config.Reread
	// trustSeen is what trustFiles held at the start.
	trustSeen reread.Sum
	// unread is why the last reload of trust or store failed.
	unread atomic.Pointer[error]
	// departure is a leave, once an operator asks for one.
	departure departure
	// draining is closed when the node begins to end.
	draining chan struct{}
}

// stepDownTime bounds the handing over of leadership; without an answer the others elect.
const stepDownTime = 3 * time.Second

// storeCheckTime is how long readiness waits to hear of the store; the question itself goes on.
const storeCheckTime = 500 * time.Millisecond

// open introduces everybody to everybody, from the bytes up, with f between them (nothing in a release). On an error nothing
// stays open.
func open(ctx context.Context, c *config.Config, p Process, f *faults.Faults, log *slog.Logger) (_ *registry, err error) {
	r := &registry{cfg: c, log: log, started: time.Now(), release: p.Release, announce: func(string) {}, departure: newDeparture(), draining: make(chan struct{})}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.close())
		}
	}()
	if err := os.MkdirAll(c.Cluster.DataDir, 0o700); err != nil {
		return nil, fmt.Errorf("create cluster.datadir: %w", err)
	}
	secrets, err := c.Secrets(log)
	if err != nil {
		return nil, err
	}
	r.trustSeen.Changed(r.trustFiles())
	if r.trust, err = cluster.NewTrust(secrets, "public", f.Now()); err != nil {
		return nil, err
	}
	metrics := api.NewMetrics()
	if r.store, err = openStoreOf(ctx, c, metrics, true, log); err != nil {
		return nil, err
	}
	r.store.objects = f.Objects(r.store.objects)
	node := nodeConfig(c, p.Release, secrets, r.store, metrics, log)
	node.Seams, node.Tokens = f.Seams(), r.signedTokens()
	node.Abort = func(err error) { p.Exit(cluster.AbortCode(err)) } // the log takes its last lines first
	if r.node, err = cluster.Open(ctx, node); err != nil {
		return nil, err
	}
	if r.store.make != nil && r.node.ClusterID() == "" { // of a member's only Watch makes one: it may not be mounted
		if err := r.store.make(); err != nil {
			return nil, fmt.Errorf("open storage.filesystem: %w", err)
		}
	}
	ledger := f.Ledger(r.node)
	if err := r.checkStore(ctx); err != nil {
		return nil, err
	}
	if err := r.openStores(ledger, metrics); err != nil {
		return nil, err
	}
	if r.gc, err = newCollection(c, ledger, r.store, f, metrics, log); err != nil {
		return nil, err
	}
	r.same = watchStore(r.store, r.node, ledger, r.gc.mark.Prove, log)
	r.gc.same = r.same
	r.store.health.probe = r.tryStore
	r.gc.duty(r.node)
	r.leadLifecycle(ledger, f.Now())
	if err := r.openACME(ctx, ledger); err != nil {
		return nil, err
	}
	owns := func(ctx context.Context) error { return r.gc.Raise(ctx, 0) }
	if r.backup, err = newBackups(ctx, c, p.Release, r.node, ledger, owns, r.same, f, metrics, log); err != nil {
		return nil, err
	}
	if err := r.openAudit(p, ledger, owns, metrics); err != nil {
		return nil, err
	}
	if err := r.openRemotes(ledger, metrics); err != nil {
		return nil, err
	}
	if err := r.openDoors(ctx, p, ledger, f, metrics); err != nil {
		return nil, err
	}
	return r, nil
}

// openAudit opens the audit trail, and offers it to the other nodes.
func (r *registry) openAudit(p Process, ledger meta.Ledger, owns func(context.Context) error, metrics *api.Metrics) error {
	c, err := r.cfg.ForAudit(p.Stdout, r.log)
	if err != nil {
		return err
	}
	c.NodeID, c.Ledger, c.Ending = r.node.ID(), ledger, r.node.Ending()
	c.Archive, c.Owns = r.backup.archive, owns // no two nodes write one name, so the place needs no probe
	host := r.node.Transport()
	if host != nil {
		c.Dial = func(node string) (grpc.ClientConnInterface, error) { return host.Conn(node, transport.Bulk) }
	}
	if r.audit, err = audit.Open(c); err != nil {
		return fmt.Errorf("open audit.directory: %w", err)
	}
	if host != nil {
		r.audit.Serve(host.Registrar())
	}
	return metrics.WatchAudit(r.audit.Figures, r.audit.Lag)
}

// nodeConfig is what package cluster is told, with the release, and with the store's owner mark if it can hold one.
func nodeConfig(c *config.Config, release string, secrets []string, s *store, m *api.Metrics, log *slog.Logger) cluster.Config {
	node := c.ForCluster(secrets, m, log)
	node.Release = release
	if s.objects != nil {
		node.Mark = founder{s.mark(log), s}
	}
	return node
}

// checkStore refuses to start with a store that cannot be right. A member of a
// cluster starts all the same while its store does not answer, or refuses it: manifests, tags and HEADs need none, and Watch
// keeps a node unready whose bucket is not there.
func (r *registry) checkStore(ctx context.Context) error {
	err := r.store.check(ctx)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("open storage.%s: %w", r.cfg.Storage.Driver, err)
	why := r.store.explain(err)
	if r.node.ClusterID() == "" || why == "" && !errors.Is(err, blobs.ErrUnavailable) {
		return err
	}
	if why != "" {
		r.log.Warn("the store rejects this node's requests; starting anyway: manifests and tags are served, and layers once the problem is fixed",
			"store", r.store.place, "why", why)
		return nil
	}
	r.log.Warn("the store is not responding; starting anyway: manifests and tags are served, and layers once it responds", "error", err)
	return nil
}

// tryStore goes the way of a push, where a push may go that way.
func (r *registry) tryStore(ctx context.Context) error {
	if err := r.same.Admit(ctx); err != nil {
		return err
	}
	system, err := r.node.System()
	if err != nil {
		return err
	}
	return r.store.serves(ctx, system.GetEpoch())
}

// openDoors builds what the world sees: login, registry, health, server, and the operators' socket.
func (r *registry) openDoors(ctx context.Context, p Process, ledger meta.Ledger, f *faults.Faults, metrics *api.Metrics) (err error) {
	if r.elsewhere, err = openElsewhere(r.cfg, metrics, r.log); err != nil {
		return err
	}
	login := r.cfg.ForAuth(metrics, r.log)
	login.Elsewhere = r.elsewhere.Elsewhere
	login.Ledger, login.NodeID, login.Keys = ledger, r.node.ID(), r.trust.TokenKeys
	if r.auth, err = auth.New(login); err != nil {
		return err
	}
	if err := r.elsewhere.watchLDAP(r.node, r.auth, metrics); err != nil {
		return err
	}
	if err := r.openWebhooks(ledger, metrics); err != nil {
		return err
	}
	registry := r.cfg.ForOCI(metrics, r.log)
	registry.Ledger, registry.StoreName, registry.Access = ledger, r.store.name, r.auth
	registry.Store = &storeFront{f.Store("store", r.store.blobs), r.same.Admit, r.store.explain}
	registry.Owned, registry.Admit, registry.Elsewhere = r.gc.owned, r.same.Admit, r.same.Elsewhere
	registry.Limit, registry.Adopted = r.auth.Limiter(), r.stores
	if err := r.openCache(&registry, f, metrics); err != nil {
		return err
	}
	if err := r.openProxy(&registry, metrics); err != nil {
		return err
	}
	if err := r.openRegistries(registry); err != nil {
		return err
	}
	r.openExaminer(ledger, registry.Store)
	if err := r.openScans(ledger, registry.Store, metrics); err != nil {
		return err
	}
	if err := r.openMirrors(ledger, registry.Store, metrics); err != nil {
		return err
	}
	if err := r.leadCensus(ledger, metrics); err != nil {
		return err
	}
	health := api.HealthConfig{
		Node: healthOf{r.node, new(atomic.Bool)},
		// A dead store stops layers and nothing else, and it is dead for every node: unready ones would serve nothing at all.
		// Nor may a store that hangs make /readyz slower than the patience of a balancer, 1 s by Kubernetes' default.
		// One that only this node has is another matter: the others serve what was pushed.
		Checks: []api.Check{
			{Name: "store", Advisory: true, Timeout: storeCheckTime, Run: r.store.ready},
			{Name: "same-store", Run: r.same.Ready},
			{Name: "stores", Advisory: true, Run: r.stores.Check},
			{Name: "address", Advisory: true, Run: r.node.Placed},
			{Name: "certificate", Advisory: true, Run: r.certificates},
			{Name: "files", Advisory: true, Timeout: storeCheckTime, Run: r.files},
			{Name: "audit", Advisory: true, Run: r.audit.Check},
			api.LogCheck(r.log), r.cfg.Limits.Check(),
		},
	}
	health.Checks = append(health.Checks, r.elsewhere.checks...)
	if r.cfg.NoTokens() != nil {
		health.Checks = append(health.Checks, api.Check{Name: "tokens", Advisory: true, Run: r.tokens})
	}
	if r.health, err = api.NewHealth(health); err != nil {
		return err
	}
	err = errors.Join(r.watch(metrics), metrics.WatchLog(r.log), metrics.WatchAccess(r.node, r.auth.FailedInARow), metrics.WatchLifecycle(r.node))
	if err != nil {
		return err
	}
	err = metrics.WatchStore(func() api.StoreFigures {
		return api.StoreFigures{Refusing: r.store.health.problem() != "", Other: r.same.Problem() != ""}
	})
	if err != nil {
		return err
	}
	serverConfig, err := r.cfg.ForAPI(p.Host, r.trust, metrics, r.log)
	if err != nil {
		return err
	}
	serverConfig.Handler, serverConfig.Health, serverConfig.OnListen = r.oci, r.health, r.listening
	serverConfig.Audit, serverConfig.Pulls = r.audit.Record, r.notifier
	if r.acme.On() {
		serverConfig.TLS.Ordered = r.acme
	}
	serverConfig.Mounts = map[string]http.Handler{auth.TokenPath: r.auth, auth.LoginPath: r.auth}
	r.doctor = doctor.NewNode(doctor.Config{
		Cluster: r.node, InUse: r.cfg, Settings: &r.settings, Status: r.Status, Users: r.auth.Users,
		Layers: r.store.bucket, Backups: r.backup.bucket, Now: f.Now(),
	})
	handler, err := r.operators(ledger, serverConfig.Mounts)
	if err != nil {
		return err
	}
	if err := r.openConsole(handler, serverConfig.Mounts); err != nil {
		return err
	}
	if r.server, err = api.New(serverConfig); err != nil {
		return err
	}
	r.last = lastResort{log: r.log, exit: p.Exit, drain: r.server.DrainBound(), end: endTime}
	r.admin = operatorsServer(admin.WithRegistry(handler, r.ownOCI), r.log)
	r.door, err = admin.Listen(ctx, filepath.Join(r.cfg.Cluster.DataDir, config.SocketName), r.log)
	return err
}

// operators builds the operators' API, and adds it to the mounts of the registry's listener if admin.allow says so.
func (r *registry) operators(ledger meta.Ledger, mounts map[string]http.Handler) (http.Handler, error) {
	c := admin.Config{
		Ledger: ledger, Members: r, Membership: r, Trust: r, Collector: r.gc, Backups: r.backup, Holds: r.gc.holds, NoRules: r.cfg.NoTokens(),
		NoDelete: !r.cfg.Storage.Delete, ReadOnly: r.cfg.ReadOnly(),
		Doctor: r.doctor, Audit: r.audit, Lifecycle: lifecycleOf(r.cfg), Draining: r.draining, Notifier: r.notifier, Fetcher: r.proxy,
	}
	c.Remotes, c.Store = r.remotes, r.configurations()
	c.Signatures = r.signatures()
	c.Mirrors, c.Sides = r.mirrors, r.mirrors
	c.NoACME, c.Applied = !r.acme.On(), r.node.Wait
	c.Stores, c.Adopter = r.stores, r.adopter(ledger)
	if r.cfg.Auth.Login() {
		c.Users, c.Elsewhere = r.auth.Users, r.auth
	}
	handler, err := admin.New(c)
	if err != nil {
		return nil, err
	}
	allowed, err := r.cfg.Admin.Ranges()
	if len(allowed) > 0 {
		mounts[admin.PathPrefix] = api.AllowFrom(allowed, admin.Remote(handler, r.auth))
	}
	return handler, err
}

// run serves until ctx ends or something fails for good, and then takes the node
// down. The order of the end is written here and nowhere else.
func (r *registry) run(ctx context.Context) error {
	serving, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	below := context.WithoutCancel(ctx)
	pulling, stopPulls := context.WithCancel(below)
	defer stopPulls()
	recording, stopAudit := context.WithCancel(below)
	defer stopAudit()
	deciding, stopNode := context.WithCancel(below)
	defer stopNode()

	drained, over := make(chan struct{}), make(chan struct{})
	var last sync.WaitGroup
	last.Go(func() { r.last.watch(serving, drained, over) })
	defer last.Wait()
	defer close(over)

	var node, pulls, trail, sides errgroup.Group
	node.Go(func() error { return r.node.Run(deciding) })
	sides.Go(func() error { // a node that cannot go on takes its door down with it, without waiting until it has ended
		select {
		case <-r.node.Ending():
			fail(nil)
		case <-serving.Done():
		}
		close(r.draining)
		return nil
	})
	pulls.Go(func() error { return r.oci.Run(pulling) })
	pulls.Go(func() error { return r.ownOCI.Run(pulling) })
	pulls.Go(func() error { return r.cache.Run(pulling) })
	pulls.Go(func() error { return r.proxy.Run(pulling) })
	pulls.Go(func() error { return r.notifier.Run(pulling) })
	pulls.Go(func() error { return r.elsewhere.issuers.Run(pulling) }) // logins need keys during the drain too
	trail.Go(func() error { return r.audit.Run(recording) })
	sides.Go(func() error { return r.serveSocket(fail) })
	sides.Go(func() error { return admin.Keep(serving, r.door) })
	sides.Go(func() error { return r.departure.await(serving, fail) })
	sides.Go(func() error { return r.reloadOn(serving) })
	sides.Go(func() error { return r.acme.Run(serving) })
	sides.Go(func() error { return r.auth.Run(serving) })
	sides.Go(func() error { return r.same.Run(serving) })
	sides.Go(func() error { return r.stores.Run(serving) })
	sides.Go(func() error { return r.store.health.run(serving) })
	sides.Go(func() error { return r.doctor.Run(serving) })
	sides.Go(func() error { return r.gc.watch(serving) })
	sides.Go(func() error { return r.announceReady(serving) })
	if d := r.elsewhere.ldap; d != nil {
		defer d.Close() // after the last login and the leader's recheck
		sides.Go(func() error { return d.Run(serving) })
	}

	// 1. Unready first, so that balancers turn away while we still accept; then no new connections; then
	//    running requests end, or are cut at http.draintimeout. They need all that is below.
	err := r.server.Run(serving)
	fail(err)
	close(drained)
	// 2. Hand leadership over while Raft still runs: the others need no election, so writes pause for milliseconds.
	r.stepDown(below)
	// 3. The last pull counts go into the log, through whoever leads now. Fills of the cache end.
	stopPulls()
	err = errors.Join(err, pulls.Wait())
	// 4. Nobody is served here any more: a node that leaves is removed, by whoever leads now.
	err = errors.Join(err, r.depart(below))
	// 5. The operators' door stays open until here, so that a drain can be watched and a leave answered.
	err = errors.Join(err, r.closeDoor(below), sides.Wait())
	// 6. The audit trail has the last act of all above, and is shipped.
	stopAudit()
	err = errors.Join(err, trail.Wait())
	// 7. Duties stop, Raft closes: nobody is left who would ask it.
	stopNode()
	err = errors.Join(err, node.Wait())
	// 8. State and store close last: all above read them.
	err = errors.Join(err, r.close())
	if err == nil {
		r.log.Info("stopped")
	}
	return err
}

func (r *registry) stepDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stepDownTime)
	defer cancel()
	if err := r.node.StepDown(ctx); err != nil {
		r.log.Warn("leadership transfer failed; the other nodes will elect a leader", "error", err)
	}
}

// close lets go of what open made, from the top down. What was not opened is skipped.
func (r *registry) close() error {
	var errs []error
	if r.door != nil {
		if err := r.door.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, fmt.Errorf("close the admin socket: %w", err))
		}
	}
	if r.scans != nil {
		r.scans.Close()
	}
	if r.remotes != nil {
		r.remotes.Close()
	}
	if r.node != nil {
		errs = append(errs, r.node.Close())
	}
	if r.backup != nil {
		errs = append(errs, r.backup.close())
	}
	if r.store != nil {
		errs = append(errs, r.store.close())
	}
	return errors.Join(errs...)
}
