package doctor

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// knocksMost bounds the addresses that are tried without a node.
const knocksMost = 64

// examineHost does in the verb's process what the node does not: it is down, hangs, waits for space, or is of an earlier release.
// It takes no lock and binds no port that a node needs, so one may start meanwhile.
func (d Diagnosis) examineHost(ctx context.Context, v visit) findings {
	type loaded struct {
		*config.Loaded
		err error
	}
	l, err := within(ctx, loadTime, func(context.Context) (l loaded) {
		l.Loaded, l.err = d.Load()
		return l
	})
	here, name, alone := v.findings(), d.Host.Name, false
	switch {
	case err != nil:
		here = append(here, problem("config", "could not be read within %v: check for a hung disk or mount (dmesg)", loadTime)...)
	case l.err != nil:
		here = append(here, refused(l.err)...)
	default:
		name, alone = l.Cluster.NodeName, l.Cluster.Alone()
		here = slices.Concat(here, new(checker).run(ctx, d.hostChecks(ctx, l.Loaded, v)),
			note("node", "this host was checked with your environment variables and limits, which may differ from the node's"))
	}
	out := append(here.of(name), judgeQuorum(v.status, alone)...)
	for _, m := range v.status.GetMembers() {
		if !m.GetReachable() {
			out = append(out, down(m, v.status.GetCluster())...)
		}
	}
	return out
}

func (d Diagnosis) hostChecks(ctx context.Context, l *config.Loaded, v visit) []check {
	c := l.Config
	open := func(c config.S3Config) opener { // closed by the end of the process
		return sync.OnceValues(func() (*s3.Store, error) { return s3.Open(ctx, c.ForDriver()) })
	}
	host := patient{
		config: c, visiting: true, now: time.Now, layers: open(c.Storage.S3), backups: open(c.Backup.S3),
		space: func() (disk.Figures, error) {
			return disk.NewSpace(nearest(c.Cluster.DataDir), c.Cluster.MinFree, c.Cluster.Ballast).Look()
		},
	}
	return append(host.checks(),
		check{"config", configFiles, func(ctx context.Context) findings {
			out := judgeConfig(ctx, l, d.Host)
			if l.Expiring != nil {
				out = append(out, problem("certificate", "%v", l.Expiring)...)
			}
			return out
		}},
		check{"limits", "the system", func(context.Context) findings { return judgeGiven(c) }},
		check{"network", c.Cluster.DataDir, func(ctx context.Context) findings {
			if v.absent {
				return append(ownPorts(ctx, c), otherPorts(ctx, c)...)
			}
			return otherPorts(ctx, c)
		}},
	)
}

func judgeGiven(c *config.Config) findings {
	g := config.ReadGiven(slog.New(slog.DiscardHandler))
	if err := g.TooLittle(c); err != nil {
		return warning("limits", "%v", err)
	}
	return ok("limits", "%v", g)
}

// ownPorts looks for who listens where the node would.
func ownPorts(ctx context.Context, c *config.Config) findings {
	type port struct{ key, addr string }
	return slices.Concat(each([]port{
		{"http.addr", c.HTTP.Addr}, {"http.debug.addr", c.HTTP.DebugAddr}, {"cluster.addr", c.Cluster.Addr}, {"cluster.gossip.addr", c.Cluster.GossipAddr},
	}, func(p port) findings {
		if p.addr == "" || knock(ctx, p.addr) != "" {
			return nil
		}
		return problem("network", "%s (%s) is in use: unless this node is using it, stop the process that listens there (ss -ltnp), "+
			"or configure another port", p.addr, p.key)
	})...)
}

// otherPorts tries the TCP ports at which the node would look for the others. Only a node can ask them more.
func otherPorts(ctx context.Context, c *config.Config) findings {
	all := cluster.LastPeers(c.Cluster.DataDir)
	if len(all) == 0 {
		all = slices.Concat(each(c.Cluster.Join[:min(len(c.Cluster.Join), knocksMost)], func(entry string) []string {
			return others(ctx, entry, c.Cluster.GossipAddr)
		})...)
	}
	slices.Sort(all)
	return slices.Concat(each(all[:min(len(all), knocksMost)], func(addr string) findings {
		if closed := knock(ctx, addr); closed != "" {
			return problem("network", "%s: start the node there, or open the port between the hosts", closed)
		}
		return ok("network", "the TCP ports of the other nodes are open")
	})...)
}

// others are the addresses behind an entry of cluster.join, without the one at which this node would listen.
func others(ctx context.Context, entry, listen string) (out []string) {
	host, port, _ := net.SplitHostPort(entry)
	ips, err := gossip.LookupHost(ctx, host)
	if err != nil {
		return []string{entry} // the knock says why
	}
	_, ownPort, _ := net.SplitHostPort(listen)
	for _, ip := range ips {
		addr := net.JoinHostPort(ip.String(), port)
		if own := addr == listen || port == ownPort && gossip.IsUnspecified(listen) && local(ip); !own {
			out = append(out, addr)
		}
	}
	return out
}

func local(ip netip.Addr) bool {
	addrs, _ := net.InterfaceAddrs() // without them this host is tried as any other
	return ip.IsLoopback() || slices.ContainsFunc(addrs, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr() == ip
	})
}
