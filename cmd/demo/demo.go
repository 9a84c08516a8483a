// Package demo implements `pontoon demo`. It runs three nodes on the local machine behind a TCP load balancer, pushes an
// image through one node and pulls it through the others, then kills the leader and restarts it. On request, it adds
// logins and sample projects, or demonstrates the loss of a region.
//
// # Guarantees
//
//   - Each step verifies its result, so a demo that succeeds has shown what it prints.
//   - The nodes are child processes of the same program. They listen on loopback and keep their data in a temporary
//     directory.
//   - Run stops all nodes before it returns. On Linux, they also exit if the demo is killed.
//
// # Non-guarantees
//
//   - The load balancer and the registry client are minimal, and not meant for production.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Config configures a demo.
type Config struct {
	// Addr is the listen address of the load balancer.
	Addr string
	// Once stops the cluster after the last step. Keep preserves the temporary directory with its data and logs.
	Once, Keep bool
	// Sample turns on logins, and adds projects with sample content after the scenario.
	Sample bool
	// Regions gives each node its own region and store, and destroys a region instead of a node.
	Regions bool
	// Out receives the progress, as lines of text or, if JSON is set, as one JSON object for each step.
	Out  io.Writer
	JSON bool
	// Env is the environment of the nodes. It must not contain configuration variables.
	Env []string
	// Status returns the status of the node with the given data directory.
	Status func(ctx context.Context, dataDir string) (*adminv1.GetStatusResponse, error)
	// RegionClient returns a client of the node with the given data directory. Regions requires it.
	RegionClient func(ctx context.Context, dataDir string) (adminv1connect.RegionServiceClient, error)
}

// demo is a running demo with its nodes.
type demo struct {
	cfg     Config
	dir     string
	addr    string
	nodes   []*node
	client  *Client
	started time.Time
	// logins holds the accounts of the sample, the admin first.
	logins []login
}

const (
	nodeCount = 3
	// scenarioTimeout limits the whole scenario, and stepTimeout each step.
	scenarioTimeout = 3 * time.Minute
	stepTimeout     = time.Minute
)

// Run starts the cluster and runs the scenario. Unless c.Once is set, it then keeps the cluster running until ctx is
// canceled. It always stops the nodes before it returns.
func Run(ctx context.Context, c Config) (err error) {
	d := &demo{cfg: c, addr: c.Addr, client: NewClient()}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", d.addr)
	if err != nil {
		return fmt.Errorf("load balancer: %w: choose another address with --addr", err)
	}
	d.addr = l.Addr().String()
	if d.dir, err = os.MkdirTemp("", "pontoon-demo-"); err != nil {
		return errors.Join(fmt.Errorf("make a directory: %w", err), l.Close())
	}
	if err := d.prepare(ctx); err != nil {
		return errors.Join(err, l.Close(), os.RemoveAll(d.dir))
	}
	d.started = time.Now()
	d.printf("three nodes behind a TCP load balancer on %s, with their data in %s", d.addr, d.dir)

	group, groupCtx := errgroup.WithContext(ctx)
	balanceCtx, stopBalancing := context.WithCancel(groupCtx)
	group.Go(func() error { return newBalancer(d.addresses()...).Run(balanceCtx, l) })
	group.Go(func() error {
		defer stopBalancing()
		if err := d.runScenario(groupCtx); err != nil || c.Once {
			return err
		}
		if c.Sample {
			d.printLogins()
		} else {
			d.printSuggestions()
		}
		d.reportExits(groupCtx)
		return nil
	})
	err = group.Wait()
	if err != nil && ctx.Err() != nil {
		err = errors.New("demo: interrupted before it finished")
	}
	d.stop()
	if !c.Keep {
		return errors.Join(err, os.RemoveAll(d.dir))
	}
	d.printf("data and logs are kept in %s", d.dir)
	return err
}

// reportExits reports nodes that exit, for example because the user killed one as suggested, until ctx is canceled.
func (d *demo) reportExits(ctx context.Context) {
	var group errgroup.Group
	for _, n := range d.nodes {
		group.Go(func() error {
			select {
			case <-n.done:
				d.printf("%s has exited; see its log in %s", n.name, n.logFile())
			case <-ctx.Done():
			}
			return nil
		})
	}
	_ = group.Wait() // the goroutines never fail
	<-ctx.Done()
}

// prepare writes the cluster secret and the configuration of each node.
func (d *demo) prepare(ctx context.Context) error {
	secret := filepath.Join(d.dir, "secret")
	if err := os.WriteFile(secret, []byte(cluster.GenerateSecret()+"\n"), 0o600); err != nil {
		return fmt.Errorf("make a cluster secret: %w", err)
	}
	ports, err := FreePorts(ctx, 3*nodeCount)
	if err != nil {
		return err
	}
	var settings string
	if d.cfg.Sample {
		if settings, err = d.createUsers(); err != nil {
			return fmt.Errorf("create the users: %w", err)
		}
		settings += fmt.Sprintf(scannerConfig, d.reportDir())
	}
	if d.cfg.Regions {
		stores, err := d.createRegionalStores()
		if err != nil {
			return fmt.Errorf("create the stores: %w", err)
		}
		settings += stores
	}
	var join []string
	for i := range nodeCount {
		name := fmt.Sprintf("node%d", i+1)
		n := &node{
			env: d.cfg.Env, name: name, dir: filepath.Join(d.dir, name), config: filepath.Join(d.dir, name+".yml"),
			registry: ports[3*i], raft: ports[3*i+1], gossip: ports[3*i+2],
		}
		if d.cfg.Regions {
			n.region = regions[i]
		}
		d.nodes = append(d.nodes, n)
		join = append(join, n.gossip)
	}
	for _, n := range d.nodes {
		if err := n.writeConfig(filepath.Join(d.dir, "store"), secret, join, settings); err != nil {
			return err
		}
	}
	return nil
}

func (d *demo) addresses() []string {
	addrs := make([]string, len(d.nodes))
	for i, n := range d.nodes {
		addrs[i] = n.registry
	}
	return addrs
}

// stop signals all nodes at once, then waits for each.
func (d *demo) stop() {
	for _, n := range d.nodes {
		n.terminate()
	}
	for _, n := range d.nodes {
		n.stop()
	}
}

func (d *demo) printf(format string, args ...any) {
	if d.cfg.JSON {
		return
	}
	_, _ = fmt.Fprintf(d.cfg.Out, format+"\n", args...) // there is nowhere to report the error
}

// printSuggestions prints commands that work when pasted. They use an image that exists, and the path by which this
// program was started, because a fresh build is not in PATH.
func (d *demo) printSuggestions() {
	d.printf(`
The cluster keeps running until you press Ctrl-C. Its console is at http://%[1]s/ui/
Try in another terminal:

  curl -s http://%[1]s/v2/_catalog
  docker pull %[1]s/%[2]s:before
  docker tag %[1]s/%[2]s:before %[1]s/mine/hello && docker push %[1]s/mine/hello
  podman pull --tls-verify=false %[1]s/%[2]s:before
  crane copy %[1]s/%[2]s:before %[1]s/mine/hello
  %[3]s status --config %[4]s
  kill -9 %[5]d                                # %[6]s; then push again`,
		d.addr, repository, os.Args[0], d.nodes[0].config, d.nodes[0].cmd.Process.Pid, d.nodes[0].name)
	if d.cfg.Regions {
		d.printf("  %s region list --config %s", os.Args[0], d.nodes[1].config)
	}
}
