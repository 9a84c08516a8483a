package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/lifecycle"
	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/cmd/remotes"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// callTime bounds a call of the CLI; removals of large repositories have their own.
const callTime = 30 * time.Second

// client calls the node's services over its socket, or those of any node behind --registry.
type client struct {
	status       adminv1connect.StatusServiceClient
	repositories adminv1connect.RepositoryServiceClient
	browse       adminv1connect.BrowseServiceClient
	locks        adminv1connect.LockServiceClient
	trust        adminv1connect.TrustServiceClient
	proxies      adminv1connect.ProxyServiceClient
	webhooks     adminv1connect.WebhookServiceClient
	certificate  adminv1connect.CertificateServiceClient
	members      adminv1connect.MemberServiceClient
	oldStores    adminv1connect.OldStoreServiceClient
	collection   adminv1connect.CollectionServiceClient
	snapshots    adminv1connect.SnapshotServiceClient
	access       adminv1connect.AccessServiceClient
	doctor       adminv1connect.DoctorServiceClient
	audit        adminv1connect.AuditServiceClient
	adopt        adminv1connect.AdoptServiceClient
	feed         adminv1connect.FeedServiceClient
	lifecycle    *lifecycle.Client
	mirrors      adminv1connect.MirrorServiceClient
	remotes      *remotes.Client
	verdicts     adminv1connect.VerdictServiceClient
}

// dial finds the node. It says at once when nobody is there.
func (a *app) dial(ctx context.Context) (*client, error) {
	if a.registry.Registry != "" {
		return a.dialRegistry(ctx)
	}
	path, err := a.socketPath()
	if err != nil {
		return nil, err
	}
	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return nil, socketError(path, err)
	}
	_ = c.Close() // it was only to see who is there
	hc := &http.Client{Transport: &http.Transport{
		// The node has few places here, and closes who idles for the next one: that would meet a call that begins just then.
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return d.DialContext(ctx, "unix", path) },
	}}
	return newClient(hc, "http://socket"), nil
}

// dialRegistry asks for the credentials once, however many calls a verb makes.
func (a *app) dialRegistry(ctx context.Context) (*client, error) {
	if a.remote == nil {
		a.registry.CertDirs = remote.CertDirs(a.process.Getenv("HOME"))
		hc, err := remote.Open(ctx, a.registry)
		if err != nil {
			return nil, &usageError{"--registry: " + err.Error()}
		}
		a.remote = newClient(hc, hc.URL())
	}
	return a.remote, nil
}

// machineVerbs mean this machine, its files or its node. With --registry they would seem to mean another.
var localCommands = []string{
	"serve", "demo", "config check", "config print", "cluster secret", "cluster ca", "cluster leave", "cluster prestop", "cluster recover",
	"snapshot inspect", "snapshot verify", "snapshot restore",
}

// checkRegistry refuses a --registry that would not decide where the verb acts.
func (a *app) checkRegistryFlag(cmd *cobra.Command) error {
	switch given := cmd.Flags().Changed("registry"); {
	case !given && a.registry.CA == "":
	case slices.Contains([]string{"login", "logout", "credential-provider"}, cmd.Name()):
		if given {
			return usageErrorf(cmd, "got --registry, expected the registry as the argument")
		}
	case a.registry.Registry == "":
		return usageErrorf(cmd, "--registry is missing or empty, expected HOST[:PORT]")
	case a.socket != "":
		return usageErrorf(cmd, "got --registry and --socket, expected one of them")
	case slices.Contains(localCommands, commandPath(cmd)):
		return usageErrorf(cmd, "this command works only on the local machine: run it on the node, without --registry")
	}
	return nil
}

func newClient(hc connect.HTTPClient, base string) *client {
	checked, history := connect.WithInterceptors(connect.UnaryInterceptorFunc(checkNodeVersion)), lifecycle.NewClient(hc, base)
	history.RetentionServiceClient = adminv1connect.NewRetentionServiceClient(hc, base, checked, connect.WithAcceptCompression("gzip", nil, nil))
	return &client{
		status:       adminv1connect.NewStatusServiceClient(hc, base, connect.WithProtoJSON()),
		repositories: adminv1connect.NewRepositoryServiceClient(hc, base, connect.WithProtoJSON()),
		browse:       adminv1connect.NewBrowseServiceClient(hc, base),
		doctor:       adminv1connect.NewDoctorServiceClient(hc, base, connect.WithProtoJSON()),
		locks:        adminv1connect.NewLockServiceClient(hc, base, connect.WithProtoJSON()),
		trust:        adminv1connect.NewTrustServiceClient(hc, base, connect.WithProtoJSON()),
		webhooks:     adminv1connect.NewWebhookServiceClient(hc, base),
		proxies:      adminv1connect.NewProxyServiceClient(hc, base),
		certificate:  adminv1connect.NewCertificateServiceClient(hc, base, connect.WithProtoJSON()),
		members:      adminv1connect.NewMemberServiceClient(hc, base, connect.WithProtoJSON()),
		oldStores:    adminv1connect.NewOldStoreServiceClient(hc, base, connect.WithProtoJSON()),
		collection:   adminv1connect.NewCollectionServiceClient(hc, base, connect.WithProtoJSON()),
		snapshots:    adminv1connect.NewSnapshotServiceClient(hc, base),        // binary: it carries files
		access:       adminv1connect.NewAccessServiceClient(hc, base, checked), // and whole policies
		audit:        adminv1connect.NewAuditServiceClient(hc, base),           // and millions of records
		adopt:        adminv1connect.NewAdoptServiceClient(hc, base),
		feed:         adminv1connect.NewFeedServiceClient(hc, base),
		lifecycle:    history,
		mirrors:      adminv1connect.NewMirrorServiceClient(hc, base),
		remotes:      remotes.NewClient(hc, base),
		verdicts:     adminv1connect.NewVerdictServiceClient(hc, base, checked),
	}
}

// socketPath is what --socket says, else what the configuration of the node here implies.
func (a *app) socketPath() (string, error) {
	if a.socket != "" {
		return a.socket, nil
	}
	c, err := config.Load(a.configPath, a.process.Host)
	if err != nil {
		return "", err
	}
	return filepath.Join(c.Cluster.DataDir, config.SocketName), nil
}

// unreachable says why there is no node at path, and what to do.
func socketError(path string, err error) error {
	advice := err.Error()
	switch {
	case errors.Is(err, fs.ErrNotExist) && isDataDirLocked(filepath.Dir(path)):
		advice = "a node is running here, but its admin socket is missing: the node is starting or stopping, or the socket was deleted. " +
			"Try again in a few seconds, when the node has recreated it (a node of an earlier release must be restarted)"
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		advice = "no node runs here: start one with `pontoon serve`, or select one with --registry, --socket or --config"
	case errors.Is(err, fs.ErrPermission):
		return &exitError{exitUnavailable, fmt.Errorf("%s: the admin socket belongs to another user: run this command as root or as the user of the node (your user ID is %d): %w",
			path, os.Geteuid(), fs.ErrPermission)}
	}
	return &exitError{exitUnavailable, fmt.Errorf("%s: %s", path, advice)}
}

// traces adds to the error of a node that does not answer what is left of it: where its data directory was taken away it has
// ended a moment ago, or is about to, and its socket is gone already.
func (a *app) explainMissingData(err error) error {
	socket, serr := a.socketPath()
	if serr != nil || a.registry.Registry != "" {
		return err
	}
	dir := filepath.Dir(socket)
	if _, serr := os.Stat(filepath.Join(dir, "node.json")); !errors.Is(serr, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%w. %s contains no node data either. If a node ran here, its data directory was emptied, moved or unmounted, "+
		"and the node has stopped or is about to stop (see its log). The next start creates a new node", err, dir)
}

// inUse says whether a process holds the lock of a data directory: a node runs there, whether its socket is to be found or not.
// It reads what Linux tells of locks (proc_locks(5)), since trying the lock would be in the way of a node that starts. Elsewhere it knows of none.
func isDataDirLocked(dataDir string) bool {
	info, err := os.Stat(filepath.Join(dataDir, "LOCK"))
	if err != nil {
		return false
	}
	lock, ok := info.Sys().(*syscall.Stat_t)
	locks, err := os.ReadFile("/proc/locks")
	if err != nil || !ok {
		return false
	}
	for line := range strings.Lines(string(locks)) {
		fields := strings.Fields(line) // 1: FLOCK  ADVISORY  WRITE 4711 00:1b:34668 0 EOF
		if len(fields) > 5 && fields[1] == "FLOCK" && strings.HasSuffix(fields[5], ":"+strconv.FormatUint(lock.Ino, 10)) {
			return true
		}
	}
	return false
}
