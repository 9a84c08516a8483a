package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// CachedCluster is a cluster with layer caches whose layer reads from S3 are counted.
type CachedCluster struct {
	*Cluster
	s3 *proxy.S3
}

// CachedRepo is the repository that a CachedCluster pushes to.
const CachedRepo = "cached/app"

// NewCachedCluster starts a CachedCluster on a new bucket, with 30 ms of latency on each layer read.
func NewCachedCluster(t *testing.T, o Options) *CachedCluster {
	t.Helper()
	b := NewBucket(t)
	c := &CachedCluster{s3: proxy.NewS3(proxy.S3Config{Target: strings.TrimPrefix(b.Endpoint, "http://")})}
	t.Cleanup(func() { c.s3.Close() })
	_, err := c.s3.Arm(proxy.Rule{Name: "layers", Operations: []proxy.Operation{proxy.GetObject},
		Keys: regexp.MustCompile(`[a-z0-9]+/[a-z0-9]+/[a-z0-9.]+$`), Effect: proxy.Effect{Do: proxy.Lag, For: 30 * time.Millisecond}})
	if err != nil {
		t.Fatal(err)
	}
	o.NoAccessLog, o.DrainDelay, o.ExtraYAML = true, "0s", o.ExtraYAML+"cache: {size: 1GiB, minfree: 0}\n"
	o.ExtraYAML += "backup: {enabled: false}\n" // the verification of the first backup would read layers too
	o.Storage = func(n *Node) string {
		addr, err := c.s3.Door(n.Name)
		if err != nil {
			t.Fatal(err)
		}
		return strings.ReplaceAll(b.YAML(), b.Endpoint, "http://"+addr)
	}
	c.Cluster = NewCluster(t, b, o)
	return c
}

// PushLayers pushes layers that no node has cached, and returns their content by digest.
func (c *CachedCluster) PushLayers(name string, layers int, size int64) map[string][]byte {
	c.T.Helper()
	all := map[string][]byte{}
	for i := range layers {
		content := RandomBytes(fmt.Sprint(name, i), size+int64(i))
		if err := NewClient(c.Nodes[i%len(c.Nodes)].URL()).PushBlob(c.T.Context(), CachedRepo, content); err != nil {
			c.T.Fatal(err)
		}
		all[DigestOf(content)] = content
	}
	return all
}

// PullConcurrently makes each client pull all layers from one of the nodes, in an order of its own.
func (c *CachedCluster) PullConcurrently(clients int, layers map[string][]byte, nodes ...*Node) {
	c.T.Helper()
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}, Timeout: 2 * time.Minute}
	defer client.CloseIdleConnections()
	var group sync.WaitGroup
	for i := range clients {
		group.Go(func() {
			for digest, content := range layers {
				if err := checkDownload(c.T.Context(), client, nodes[i%len(nodes)].URL()+"/v2/"+CachedRepo+"/blobs/"+digest, content); err != nil {
					c.T.Error(err)
					return
				}
			}
		})
	}
	group.Wait()
}

// checkDownload returns an error unless a GET of the URL returns the content.
func checkDownload(ctx context.Context, client *http.Client, url string, content []byte) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	for p := make([]byte, 64<<10); ; {
		n, err := response.Body.Read(p)
		rest, same := bytes.CutPrefix(content, p[:n])
		if content = rest; !same || err != nil && len(rest) > 0 {
			return errors.Join(fmt.Errorf("%s: %s, other bytes or none %d before the end", url, response.Status, len(rest)), err)
		}
		if err != nil {
			return nil
		}
	}
}

// SumMetric returns the sum of a metric over the nodes.
func (c *CachedCluster) SumMetric(metric string, nodes ...*Node) (sum float64) {
	c.T.Helper()
	for _, n := range nodes {
		value, err := n.Metric(metric)
		if err != nil {
			c.T.Fatal(err)
		}
		sum += value
	}
	return sum
}

// ExpectOneReadPerLayer checks that concurrent pulls of uncached layers read each from S3 once and cause no election.
func (c *CachedCluster) ExpectOneReadPerLayer(clients int, layers map[string][]byte) {
	c.T.Helper()
	terms, gets := c.SumMetric("pontoon_raft_term", c.Nodes...), c.layerReads()
	c.PullConcurrently(clients, layers, c.Nodes...)
	if gets = c.layerReads() - gets; gets != len(layers) {
		c.T.Errorf("S3 had %d reads for %d layers", gets, len(layers))
	}
	if now := c.SumMetric("pontoon_raft_term", c.Nodes...); now != terms {
		c.T.Errorf("the sum of the nodes' terms changed from %v to %v", terms, now)
	}
}

// layerReads returns the number of layer reads that S3 has received.
func (c *CachedCluster) layerReads() int { return int(c.s3.Counts()["layers"].Fired) }

// CorruptFiles flips a byte in every file of a directory, or truncates the file.
func CorruptFiles(dir string, rng *rand.Rand) error {
	files, err := os.ReadDir(dir)
	for _, file := range files {
		if e := corruptFile(filepath.Join(dir, file.Name()), rng); !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

func corruptFile(name string, rng *rand.Rand) error {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	at, b := rng.Int64N(info.Size()), []byte{0}
	if rng.IntN(4) == 0 {
		return f.Truncate(at)
	}
	if _, err := f.ReadAt(b, at); err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	_, err = f.WriteAt([]byte{^b[0]}, at)
	return err
}
