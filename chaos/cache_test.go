package chaos

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// cached is a cluster with caches, whose reads of layers from S3 are counted.
type cached struct {
	*deployment
	s3 *proxy.S3
}

const cachedRepo = "cached/app"

var coldSize = flag.Int64("coldsize", 4, "MiB of each layer in TestTwoHundredClientsHaveS3SendEachColdLayerOnce, below 32")

func newCached(t *testing.T, o options) *cached {
	t.Helper()
	b := newBucket(t)
	c := &cached{s3: proxy.NewS3(proxy.S3Config{Target: strings.TrimPrefix(b.endpoint, "http://")})}
	t.Cleanup(func() { c.s3.Close() })
	_, err := c.s3.Arm(proxy.Rule{Name: "layers", Operations: []proxy.Operation{proxy.GetObject},
		Keys: regexp.MustCompile(`[a-z0-9]+/[a-z0-9]+/[a-z0-9.]+$`), Effect: proxy.Effect{Do: proxy.Lag, For: 30 * time.Millisecond}})
	if err != nil {
		t.Fatal(err)
	}
	o.quiet, o.drain, o.extra = true, "0s", o.extra+"cache: {size: 1GiB, minfree: 0}\n"
	o.storage = func(n *node) string {
		door, err := c.s3.Door(n.name)
		if err != nil {
			t.Fatal(err)
		}
		return strings.ReplaceAll(b.yaml(), b.endpoint, "http://"+door)
	}
	c.deployment = newDeployment(t, b, o)
	return c
}

// push pushes layers that nobody has pulled.
func (c *cached) push(name string, layers int, size int64) map[string][]byte {
	c.t.Helper()
	all := map[string][]byte{}
	for i := range layers {
		content := noise(fmt.Sprint(name, i), size+int64(i))
		if err := at(c.nodes[i%len(c.nodes)].url()).pushBlob(c.t.Context(), cachedRepo, content); err != nil {
			c.t.Fatal(err)
		}
		all[digestOf(content)] = content
	}
	return all
}

// storm has each client pull all layers, in an order of its own, from one of the nodes.
func (c *cached) storm(clients int, layers map[string][]byte, nodes ...*node) {
	c.t.Helper()
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}, Timeout: 2 * time.Minute}
	defer client.CloseIdleConnections()
	var group sync.WaitGroup
	for i := range clients {
		group.Go(func() {
			for digest, content := range layers {
				if err := comes(c.t.Context(), client, nodes[i%len(nodes)].url()+"/v2/"+cachedRepo+"/blobs/"+digest, content); err != nil {
					c.t.Error(err)
					return
				}
			}
		})
	}
	group.Wait()
}

// comes demands that a URL answers these bytes.
func comes(ctx context.Context, client *http.Client, url string, content []byte) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	answer, err := client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	for p := make([]byte, 64<<10); ; {
		n, err := answer.Body.Read(p)
		rest, same := bytes.CutPrefix(content, p[:n])
		if content = rest; !same || err != nil && len(rest) > 0 {
			return errors.Join(fmt.Errorf("%s: %s, other bytes or none %d before the end", url, answer.Status, len(rest)), err)
		}
		if err != nil {
			return nil
		}
	}
}

func (c *cached) sum(metric string, nodes ...*node) (sum float64) {
	c.t.Helper()
	for _, n := range nodes {
		value, err := n.metric(metric)
		if err != nil {
			c.t.Fatal(err)
		}
		sum += value
	}
	return sum
}

// once demands that a storm on cold layers has S3 send each once, and changes no leader.
func (c *cached) once(clients int, layers map[string][]byte) {
	c.t.Helper()
	terms, gets := c.sum("pontoon_raft_term", c.nodes...), c.layerReads()
	c.storm(clients, layers, c.nodes...)
	if gets = c.layerReads() - gets; gets != len(layers) {
		c.t.Errorf("S3 had %d reads for %d layers", gets, len(layers))
	}
	if now := c.sum("pontoon_raft_term", c.nodes...); now != terms {
		c.t.Errorf("the terms of the nodes were %v together, and are %v", terms, now)
	}
}

// layerReads is how often S3 was asked for a layer.
func (c *cached) layerReads() int { return int(c.s3.Counts()["layers"].Fired) }

func TestNodesShareTheirReadsOfLayers(t *testing.T) {
	t.Parallel()
	c := newCached(t, options{})
	c.once(9, c.push("cold", 6, 700_000))
}

func TestTwoHundredClientsHaveS3SendEachColdLayerOnce(t *testing.T) {
	c := newCached(t, options{})
	layers, began := c.push("cold", 20, *coldSize*mebibyte), time.Now()
	c.once(200, layers)
	t.Logf("%v; of all nodes together %v hits, %v joins, %v fallbacks, %.0f MiB of memory", time.Since(began).Round(time.Millisecond),
		c.sum("pontoon_cache_hits_total", c.nodes...), c.sum("pontoon_cache_joins_total", c.nodes...),
		c.sum("pontoon_cache_fallbacks_total", c.nodes...), c.sum("process_resident_memory_bytes", c.nodes...)/mib)
}

// TestCachesFailNoPullAndForgetWhatIsCollected has layers of many blocks, which TestChaos has not.
func TestCachesFailNoPullAndForgetWhatIsCollected(t *testing.T) {
	c := newCached(t, options{disk: 256, cluster: []string{"log: {size: 1MiB}", "disk: {minfree: 32MiB, ballast: 16MiB}"},
		extra: "gc: {unsafeshort: true, grace: 10m, delay: 1s, schedule: never}\ntrash: {keep: 0}\n"})
	layers := c.push("hot", 6, 8*mebibyte)
	c.once(6, layers)
	leader := c.leader(10 * time.Second)
	other, third := c.others(leader)[0], c.others(leader)[1]

	other.proc.kill()
	other.start()
	other.waitReady()
	c.storm(2, layers, other)
	if hits := c.sum("pontoon_cache_hits_total", other); hits != 12 {
		t.Errorf("%v of 12 pulls were hits after a restart", hits)
	}

	for _, n := range c.nodes {
		if err := damage(c.cacheOf(n), rand.New(rand.NewPCG(1, 2))); err != nil {
			t.Fatal(err)
		}
	}
	c.storm(9, layers, c.nodes...)
	if damaged := c.sum("pontoon_cache_damaged_total", c.nodes...); damaged != 18 {
		t.Errorf("%v of 18 damaged files were found", damaged)
	}

	cold := c.push("cold", 6, mebibyte)
	third.proc.pause()
	c.storm(4, cold, leader, other)
	third.proc.wake()
	third.waitReady()

	if other.volume != nil {
		c.storm(2, layers, other)
		c.givesWay(other, layers)
	}

	c.storm(3, layers, c.nodes...)
	for digest := range layers {
		if _, err := at(leader.url()).want(t.Context(), http.StatusAccepted, http.MethodDelete, "/v2/"+cachedRepo+"/blobs/"+digest, nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := leader.cli("gc", "run", "--wait"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	eventually(t, 70*time.Second, "collected layers to leave the caches", func() (err error) {
		for digest := range layers {
			if files, _ := filepath.Glob(filepath.Join(c.data, "*", "cache", strings.Replace(digest, ":", "-", 1)+"*")); len(files) > 0 {
				err = errors.Join(err, fmt.Errorf("there are %q", files))
			}
		}
		return err
	})
}

// givesWay fills the disk of a node whose cache has more than cluster.disk.minfree: nearly while it runs, and to the brim while it does not.
func (c *cached) givesWay(n *node, layers map[string][]byte) {
	t := c.t
	t.Helper()
	mustFill(t, n.volume.path, 40*mebibyte)
	eventually(t, 5*time.Second, "the cache to give way", func() error {
		if free := c.sum("pontoon_disk_free_bytes", n); free < 72*mib || free > 100*mib {
			return fmt.Errorf("%v MiB are free", free/mib)
		}
		return nil
	})
	c.storm(2, layers, n)
	if err := errors.Join(n.ready(), giveBack(n.volume.path)); err != nil {
		t.Fatal(err)
	}
	eventually(t, 30*time.Second, "the cache to fill again", func() error {
		c.storm(1, layers, n)
		if held := c.sum("pontoon_cache_bytes", n); held < 48*mib {
			return fmt.Errorf("it has %v MiB", held/mib)
		}
		return nil
	})
	n.proc.kill()
	mustFill(t, n.volume.path, 0)
	n.start()
	n.waitReady()
	if err := giveBack(n.volume.path); err != nil {
		t.Fatal(err)
	}
}
