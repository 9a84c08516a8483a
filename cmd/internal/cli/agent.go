package cli

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/logging"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agent"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agenthost"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// agentOptions holds the flags of `pontoon agent`.
type agentOptions struct {
	robot, secretFile, dataDir, cacheSize, listen, peerListen, advertise, name, zone, logLevel string
	certsDir, metricsListen, kubernetesNode                                                    string
	labels                                                                                     []string
	cleanupOnExit                                                                              bool
}

func newAgent(a *app) *cobra.Command {
	var o agentOptions
	cmd := &cobra.Command{
		Use: "agent --registry HOST[:PORT]", Short: "Run the agent that shares layers between hosts",
		Long: "Run the agent of this host. The registry authorizes each pull and redirects containerd to the agent, which\n" +
			"downloads large layers from other hosts. The nodes need the setting agents.enabled.",
		Example: "  pontoon agent --registry registry.example.com --secret-file /etc/pontoon/agent.secret \\\n" +
			"    --containerd-certs-dir /etc/containerd/certs.d",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.registry.Registry == "" {
				return usageErrorf(cmd, "--registry is missing, expected HOST[:PORT]")
			}
			if o.cleanupOnExit && o.certsDir == "" {
				return usageErrorf(cmd, "--cleanup-on-exit needs --containerd-certs-dir")
			}
			if strings.Contains(o.certsDir, ":") {
				return usageErrorf(cmd, "--%s: got %q, expected one folder: the first in config_path, without a registry's name",
					certsDirFlag, o.certsDir)
			}
			return a.withQueuedOutput(func() error { return a.runAgent(cmd.Context(), o) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.robot, "robot", "agent", "`NAME` of the robot account to log in with")
	f.StringVar(&o.secretFile, "secret-file", "", "`FILE` with the robot's secret or an ID token; read at each login")
	f.StringVar(&o.dataDir, "data-dir", agenthost.DefaultDataDir, "`FOLDER` for the agent's key and cache")
	f.StringVar(&o.cacheSize, "cache-size", "20GiB", "maximum `SIZE` of the cache; layers above half of it are relayed but not kept")
	f.StringVar(&o.listen, "listen", "127.0.0.1:5002", "loopback `ADDRESS` for containerd")
	f.StringVar(&o.peerListen, "peer-listen", ":5003", "`ADDRESS` for other agents")
	f.StringVar(&o.advertise, "advertise", "",
		"`IP[:PORT]` at which other agents reach this one (default: this host's address on the route to the registry)")
	f.StringVar(&o.name, "name", "", "name of this host (default: its host name)")
	f.StringVar(&o.zone, "zone", "", "zone of this host; peers in the same zone are preferred")
	f.StringVar(&o.logLevel, "log-level", "info", "error, warn, info or debug")
	f.StringArrayVar(&o.labels, "label", nil, "`KEY=VALUE` label by which preheating selects this host; repeatable")
	f.StringVar(&o.kubernetesNode, "kubernetes-node", "", "`NAME` of the Kubernetes Node that provides the default name, zone and labels")
	f.StringVar(&o.certsDir, certsDirFlag, "",
		"containerd's config_path `FOLDER`, in which the agent edits hosts.toml (default: edit nothing)")
	f.BoolVar(&o.cleanupOnExit, "cleanup-on-exit", false, "restore hosts.toml when the agent is stopped")
	f.StringVar(&o.metricsListen, "metrics-listen", "", "`ADDRESS` for /metrics, /livez and /readyz (default: none)")
	cmd.AddCommand(newAgentList(a), newAgentCleanup(a))
	return cmd
}

func (a *app) runAgent(ctx context.Context, o agentOptions) error {
	size, ok := units.ParseBytes(o.cacheSize)
	if !ok || (size != 0 && size < 1<<20) {
		return &usageError{text: fmt.Sprintf("--cache-size: got %q, expected 0 or at least 1MiB, with a unit as in 20GiB", o.cacheSize)}
	}
	if local, err := netip.ParseAddrPort(o.listen); err != nil || !local.Addr().IsLoopback() {
		return &usageError{text: fmt.Sprintf("--listen: got %q, expected a loopback address such as 127.0.0.1:5002", o.listen)}
	}
	log, err := logging.New(a.err, logging.Config{Level: o.logLevel})
	if err != nil {
		return err
	}
	labels, err := o.resolveLabels(ctx, a.getenv)
	if err != nil {
		return err
	}
	client, err := remote.Reach(ctx, a.registry)
	if err != nil {
		return err
	}
	transport := client.Transport(4)
	defer transport.CloseIdleConnections()
	host := agenthost.Host{Registry: client.URL()}
	if o.certsDir != "" {
		if host.CertsDir, err = filepath.Abs(o.certsDir); err != nil {
			return err
		}
		if err := host.ConfigureTLS(transport.TLSClientConfig, a.registry.CA == ""); err != nil {
			log.WarnContext(ctx, "cannot read all certificates that containerd uses for the registry", "error", err)
		}
	}
	c := agent.Config{
		Registry: client.URL(), Transport: transport, Robot: o.robot, Login: o.readSecret, Name: o.name, Zone: o.zone, Log: log,
		Cache: cache.Config{Dir: filepath.Join(o.dataDir, "cache"), Size: size, Keep: 1 << 30},
	}
	if c.Name == "" {
		if c.Name, err = os.Hostname(); err != nil {
			return fmt.Errorf("find the host name: %w: set --name", err)
		}
	}
	c.Key, err = o.loadKey(ctx, c.Name, log)
	if err != nil {
		return err
	}
	local, err := new(net.ListenConfig).Listen(ctx, "tcp", o.listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	defer local.Close()
	peers, err := new(net.ListenConfig).Listen(ctx, "tcp", o.peerListen)
	if err != nil {
		return fmt.Errorf("--peer-listen: %w", err)
	}
	defer peers.Close()
	if c.Address, err = advertisedAddress(ctx, o.advertise, peers.Addr(), c.Registry); err != nil {
		return err
	}
	running, err := agent.New(c)
	if err != nil {
		return err
	}
	bound, err := netip.ParseAddrPort(local.Addr().String())
	if err != nil {
		return err
	}
	host.Header = grant.FormatRedirectHeader(running.ID(), bound)
	services := agentServices{
		options: o,
		agent:   running,
		labels:  labels,
		getenv:  a.getenv,
		monitor: &agenthost.Monitor{Host: host, Status: running.Status, Log: log},
	}
	return services.run(ctx, local, peers)
}

// loadKey returns the key of the host with the given name, and creates the data folder if necessary.
func (o agentOptions) loadKey(ctx context.Context, name string, log *slog.Logger) (ed25519.PrivateKey, error) {
	if err := os.MkdirAll(o.dataDir, 0o700); err != nil {
		return nil, fmt.Errorf("create --data-dir: %w", err)
	}
	path := filepath.Join(o.dataDir, "agent.key")
	previous, err := agent.RemoveCopiedKey(path, name)
	if err != nil {
		return nil, err
	}
	if previous != "" {
		log.WarnContext(ctx, "this host was cloned or renamed; the agent gets a new key and ID", "file", path, "previous", previous)
	}
	return agent.LoadKey(path)
}

func (o agentOptions) readSecret() (string, error) {
	if o.secretFile == "" {
		return "", nil
	}
	text, err := os.ReadFile(o.secretFile)
	if err != nil {
		return "", fmt.Errorf("read --secret-file: %w", err)
	}
	return strings.TrimSpace(strings.TrimPrefix(string(text), "\ufeff")), nil
}

// advertisedAddress returns the address at which peers reach the listener bound.
func advertisedAddress(ctx context.Context, given string, bound net.Addr, registry string) (string, error) {
	listening, err := netip.ParseAddrPort(bound.String())
	if err != nil {
		return "", err
	}
	if address, err := netip.ParseAddrPort(given); err == nil {
		return address.String(), nil
	}
	if ip, err := netip.ParseAddr(given); err == nil {
		return netip.AddrPortFrom(ip, listening.Port()).String(), nil
	}
	if given != "" {
		return "", &usageError{text: fmt.Sprintf("--advertise: got %q, expected an IP address with an optional port", given)}
	}
	if !listening.Addr().IsUnspecified() {
		return listening.String(), nil
	}
	u, err := url.Parse(registry)
	if err != nil {
		return "", err
	}
	route, err := new(net.Dialer).DialContext(ctx, "udp", net.JoinHostPort(u.Hostname(), "443")) // sends nothing
	if err != nil {
		return "", fmt.Errorf("find this host's address: %w: set --advertise", err)
	}
	from, err := netip.ParseAddrPort(route.LocalAddr().String())
	return netip.AddrPortFrom(from.Addr(), listening.Port()).String(), errors.Join(err, route.Close())
}
