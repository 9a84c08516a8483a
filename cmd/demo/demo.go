// Package demo runs three nodes on this machine behind a TCP balancer, and tells a story with them: an image is pushed through
// one and pulled through the others, the leader is killed and comes back.
//
// Each step is checked, so a demo that ends well has proved what it tells. The nodes are processes of this same program, on
// loopback and in a temporary directory, and none outlives the demo. Neither balancer nor client is for anything else.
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
)

// Config says how a demo is run.
type Config struct {
	// Addr is where the balancer listens.
	Addr string
	// Once ends the demo after its story; Keep leaves the temporary directory, with data and logs.
	Once, Keep bool
	// Out is who is told the story: in lines, or in values of JSON.
	Out  io.Writer
	JSON bool
	// Env is the environment of the nodes. Nothing in it may configure them.
	Env []string
	// Status asks the node with this data directory how it and its cluster are.
	Status func(ctx context.Context, dataDir string) (*adminv1.GetStatusResponse, error)
}

// demo is three nodes on this machine, a balancer before them, and the story told with them.
type demo struct {
	cfg   Config
	dir   string
	addr  string
	nodes []*node
	http  *Client
	begun time.Time
}

const (
	// size is how many nodes the demo starts.
	size = 3
	// storyTime bounds the whole story; stepTime one wait in it.
	storyTime = 3 * time.Minute
	stepTime  = time.Minute
)

// Run builds up, tells the story, and takes down in every case.
func Run(ctx context.Context, c Config) (err error) {
	d := &demo{cfg: c, addr: c.Addr, http: NewClient()}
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
	d.begun = time.Now()
	d.say("three nodes behind a TCP load balancer on %s, with their data in %s", d.addr, d.dir)

	group, groupCtx := errgroup.WithContext(ctx)
	balanceCtx, stopBalancing := context.WithCancel(groupCtx)
	group.Go(func() error { return newBalancer(d.addresses()...).Run(balanceCtx, l) })
	group.Go(func() error {
		defer stopBalancing()
		if err := d.story(groupCtx); err != nil || c.Once {
			return err
		}
		d.advise()
		d.watch(groupCtx)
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
	d.say("data and logs are kept in %s", d.dir)
	return err
}

// watch tells of nodes that end, by a reader who tries what advise said, until ctx ends.
func (d *demo) watch(ctx context.Context) {
	var group errgroup.Group
	for _, n := range d.nodes {
		group.Go(func() error {
			select {
			case <-n.done:
				d.say("%s has exited; see its log in %s", n.name, n.logFile())
			case <-ctx.Done():
			}
			return nil
		})
	}
	_ = group.Wait() // nothing in it fails
	<-ctx.Done()
}

// prepare makes the secret, the configurations and the shared store's directory.
func (d *demo) prepare(ctx context.Context) error {
	secret := filepath.Join(d.dir, "secret")
	if err := os.WriteFile(secret, []byte(cluster.GenerateSecret()+"\n"), 0o600); err != nil {
		return fmt.Errorf("make a cluster secret: %w", err)
	}
	ports, err := FreePorts(ctx, 3*size)
	if err != nil {
		return err
	}
	var join []string
	for i := range size {
		name := fmt.Sprintf("node%d", i+1)
		n := &node{
			env: d.cfg.Env, name: name, dir: filepath.Join(d.dir, name), config: filepath.Join(d.dir, name+".yml"),
			registry: ports[3*i], node: ports[3*i+1], gossip: ports[3*i+2],
		}
		d.nodes = append(d.nodes, n)
		join = append(join, n.gossip)
	}
	for _, n := range d.nodes {
		if err := n.writeConfig(filepath.Join(d.dir, "store"), secret, join); err != nil {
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

// stop ends all nodes: asked together, awaited one by one.
func (d *demo) stop() {
	for _, n := range d.nodes {
		n.terminate()
	}
	for _, n := range d.nodes {
		n.stop()
	}
}

func (d *demo) say(format string, args ...any) {
	if d.cfg.JSON {
		return
	}
	_, _ = fmt.Fprintf(d.cfg.Out, format+"\n", args...) // nobody to tell when it fails
}

// advise names what a reader can try as typed: with an image that is there, and with this program, which is on no path yet
// when it was only built.
func (d *demo) advise() {
	d.say(`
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
}
