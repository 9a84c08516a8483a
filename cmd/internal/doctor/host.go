package doctor

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
)

// maxProbedAddrs limits how many addresses are probed when there is no node.
const maxProbedAddrs = 64

// diagnoseHost runs the checks in the command's process when the node cannot: it is down, hangs, waits for disk space, or
// runs an older release. It takes no lock and binds no port that a node needs, so a node can start at the same time.
func (d Diagnosis) diagnoseHost(ctx context.Context, result nodeResult) findings {
	type loaded struct {
		*config.Loaded
		err error
	}
	l, err := callWithTimeout(ctx, loadTimeout, func(context.Context) (l loaded) {
		l.Loaded, l.err = d.Load()
		return l
	})
	hostFindings, name, alone := result.findings(), d.Host.Name, false
	switch {
	case err != nil:
		hostFindings = append(hostFindings, problem("config", "could not be read within %v: check for a hung disk or mount (dmesg)",
			loadTimeout)...)
	case l.err != nil:
		hostFindings = append(hostFindings, configProblems(l.err)...)
	default:
		name, alone = l.Cluster.NodeName, l.Cluster.Alone()
		hostFindings = slices.Concat(hostFindings, new(checker).run(ctx, d.hostChecks(ctx, l.Loaded, result)),
			note("node", "this host was checked with your environment variables and limits, which may differ from the node's"))
	}
	out := append(hostFindings.forNode(name), diagnoseQuorum(result.status, alone)...)
	for _, m := range result.status.GetMembers() {
		if !m.GetReachable() {
			out = append(out, memberDown(m, result.status.GetCluster())...)
		}
	}
	return out
}

func (d Diagnosis) hostChecks(ctx context.Context, l *config.Loaded, result nodeResult) []check {
	c := l.Config
	open := func(c config.StorageConfig, isReplica bool) bucketOpener { // closed when the process exits
		return sync.OnceValues(func() (*bucket.Bucket, error) {
			b, err := bucket.Open(ctx, c.ForBucket())
			b.SetReplica(isReplica)
			return b, err
		})
	}
	isStandby := result.standby != nil || c.StartsAsStandby()
	host := target{
		config: c, outsideNode: true, standby: isStandby, now: time.Now,
		layers: open(c.Storage, isStandby), backups: open(c.BackupLocation(), false), replica: open(c.Replica.Storage, true),
		region: func(r config.RegionConfig) bucketOpener { return open(r.Storage, false) },
		space: func() (disk.Figures, error) {
			return disk.NewSpace(nearestExisting(c.Cluster.DataDir), c.Cluster.MinFree, c.Cluster.Ballast).Look()
		},
	}
	return append(host.checks(),
		check{"config", configFiles, func(ctx context.Context) findings {
			out := diagnoseConfig(ctx, l, d.Host)
			if l.Expiring != nil {
				out = append(out, problem("certificate", "%v", l.Expiring)...)
			}
			return out
		}},
		check{"limits", "the system", func(context.Context) findings { return checkLimits(c) }},
		check{"network", c.Cluster.DataDir, func(ctx context.Context) findings {
			var out findings
			if result.dialFailed {
				out = checkOwnPorts(ctx, c)
			}
			if isStandby { // Standby nodes open their ports for each other only in a failover.
				return out
			}
			return append(out, checkPeerPorts(ctx, c)...)
		}},
	)
}

func checkLimits(c *config.Config) findings {
	g := config.ReadGiven(slog.New(slog.DiscardHandler))
	if err := g.TooLittle(c); err != nil {
		return warning("limits", "%v", err)
	}
	return ok("limits", "%v", g)
}

// checkOwnPorts reports the node's ports on which another process may be listening.
func checkOwnPorts(ctx context.Context, c *config.Config) findings {
	type port struct{ key, addr string }
	return slices.Concat(parallelMap([]port{
		{"http.addr", c.HTTP.Addr},
		{"http.debug.addr", c.HTTP.DebugAddr},
		{"cluster.addr", c.Cluster.Addr},
		{"cluster.gossip.addr", c.Cluster.GossipAddr},
	}, func(p port) findings {
		if p.addr == "" || probeTCP(ctx, p.addr) != "" {
			return nil
		}
		return problem("network", "%s (%s) is in use: unless this node is using it, stop the process that listens there (ss -ltnp), "+
			"or configure another port", p.addr, p.key)
	})...)
}

// checkPeerPorts probes the TCP ports on which the node would contact the other nodes. Only a node can send them
// requests.
func checkPeerPorts(ctx context.Context, c *config.Config) findings {
	all := cluster.LastPeers(c.Cluster.DataDir)
	if len(all) == 0 {
		all = slices.Concat(parallelMap(c.Cluster.Join[:min(len(c.Cluster.Join), maxProbedAddrs)], func(entry string) []string {
			return resolvePeers(ctx, entry, c.Cluster.GossipAddr)
		})...)
	}
	slices.Sort(all)
	return slices.Concat(parallelMap(all[:min(len(all), maxProbedAddrs)], func(addr string) findings {
		if closed := probeTCP(ctx, addr); closed != "" {
			return problem("network", "%s: start the node there, or open the port between the hosts", closed)
		}
		return ok("network", "the TCP ports of the other nodes are open")
	})...)
}

// resolvePeers returns the addresses that an entry of cluster.join resolves to, except this node's own listen address.
func resolvePeers(ctx context.Context, entry, listen string) (out []string) {
	host, port, _ := net.SplitHostPort(entry)
	ips, err := gossip.LookupHost(ctx, host)
	if err != nil {
		return []string{entry} // the probe reports the error
	}
	_, ownPort, _ := net.SplitHostPort(listen)
	for _, ip := range ips {
		addr := net.JoinHostPort(ip.String(), port)
		if isSelf := addr == listen || (port == ownPort && gossip.IsUnspecified(listen) && isLocalIP(ip)); !isSelf {
			out = append(out, addr)
		}
	}
	return out
}

func isLocalIP(ip netip.Addr) bool {
	addrs, _ := net.InterfaceAddrs() // on error, this host is probed like any other
	return ip.IsLoopback() || slices.ContainsFunc(addrs, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr() == ip
	})
}
