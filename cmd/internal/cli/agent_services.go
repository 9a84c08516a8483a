package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agent"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agenthost"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/fleet"
	"github.com/pontoon-registry/pontoon/cmd/internal/pod"
)

// agentMemoryLimit is the default of GOMEMLIMIT. The buffers of an agent's concurrent downloads use up to 192 MiB.
const agentMemoryLimit = 256 << 20

// agentServices runs an agent together with its metrics, its watchdog and its entry in hosts.toml.
type agentServices struct {
	options agentOptions
	agent   *agent.Agent
	monitor *agenthost.Monitor
	labels  map[string]string
	getenv  func(string) string
}

// run blocks until ctx is done or the agent fails.
func (s agentServices) run(ctx context.Context, local, peers net.Listener) error {
	if s.getenv("GOMEMLIMIT") == "" {
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(agentMemoryLimit))
	}
	if err := s.monitor.Host.Save(s.options.dataDir); err != nil {
		return fmt.Errorf("write to --data-dir: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var group sync.WaitGroup
	var errs [3]error
	if s.options.metricsListen != "" {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", s.options.metricsListen)
		if err != nil {
			return fmt.Errorf("--metrics-listen: %w", err)
		}
		defer l.Close()
		group.Go(func() { defer cancel(); errs[0] = s.serveMetrics(ctx, l) })
	}
	s.monitor.Check(ctx)
	group.Go(func() {
		s.monitor.Run(ctx)
		if s.options.cleanupOnExit { // this must not wait for an agent that hangs
			_, errs[1] = s.monitor.Host.Remove()
		}
	})
	group.Go(func() { s.monitor.RunWatchdog(ctx, s.getenv) })
	group.Go(func() {
		fleet.RunReporter(ctx, fleet.ReporterConfig{
			Agent:   s.agent,
			Labels:  s.labels,
			Version: releaseName(),
			Problem: s.monitor.Problem,
			Log:     s.monitor.Log,
		})
	})
	errs[2] = s.agent.Run(ctx, local, peers)
	cancel()
	group.Wait()
	return errors.Join(errs[:]...)
}

func (s agentServices) serveMetrics(ctx context.Context, l net.Listener) error {
	registry := metrics.NewForAgent()
	if err := registry.WatchHostAgent(s.stats); err != nil {
		return err
	}
	server := &http.Server{Handler: s.monitor.Handler(registry.Handler()), ReadTimeout: 5 * time.Second, WriteTimeout: 15 * time.Second}
	defer server.Close() //nolint:errcheck // it reports only the listener's error
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(netutil.LimitListener(l, 64)); ctx.Err() == nil {
		return fmt.Errorf("--metrics-listen: %w", err)
	}
	return nil
}

func (s agentServices) stats() metrics.HostAgentStats {
	now := s.agent.Status()
	return metrics.HostAgentStats{
		FromPeers: now.FromPeers, FromRegistry: now.FromRegistry, FromCache: now.FromCache, ToPeers: now.ToPeers,
		Served: now.Served, Failed: now.Failed, Rejected: now.Rejected,
		PeerFailures: now.PeerFailures, CorruptChunks: now.CorruptChunks, TrackerFailures: now.TrackerFailures,
		CacheBytes: now.CacheBytes, CacheLimit: now.CacheLimit, Depth: now.Depth, Downloads: now.Downloads,
		Enrolled: now.Enrolled, CacheFailing: now.CacheFailing, Misconfigured: s.monitor.Problem() != "",
	}
}

// resolveLabels returns the host's labels. It sets the name and the zone from the Kubernetes Node, unless flags do.
func (o *agentOptions) resolveLabels(ctx context.Context, getenv func(string) string) (map[string]string, error) {
	labels := map[string]string{}
	if o.kubernetesNode != "" {
		ofNode, err := pod.NodeLabels(ctx, getenv, o.kubernetesNode)
		if err != nil {
			return nil, fmt.Errorf("--kubernetes-node: %w", err)
		}
		maps.Copy(labels, ofNode)
		o.name, o.zone = cmp.Or(o.name, o.kubernetesNode), cmp.Or(o.zone, ofNode[pod.ZoneLabel])
	}
	for _, label := range o.labels {
		key, value, ok := strings.Cut(label, "=")
		if !ok || key == "" {
			return nil, &usageError{text: fmt.Sprintf("--label: got %q, expected KEY=VALUE", label)}
		}
		labels[key] = value
	}
	return labels, nil
}
