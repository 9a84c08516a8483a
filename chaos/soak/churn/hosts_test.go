package churn

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	probeInterval = 200 * time.Millisecond
	probeTimeout  = 2 * time.Second
)

// hostWatch lists all hosts that were started, including those that are not members.
type hostWatch struct {
	checks int // how often a ready host had the newest push; only watchHosts writes it

	mu   sync.Mutex        // guards urls
	urls map[string]string // by name
}

func (w *hostWatch) add(n *harness.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.urls == nil {
		w.urls = map[string]string{}
	}
	w.urls[n.Name] = n.URL()
}

func (w *hostWatch) list() map[string]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.urls)
}

// watchHosts checks that all hosts that pass the balancer's health check belong to one cluster and have the newest push. The cluster ID
// alone would miss a copy that has elected itself. watchHosts returns when ctx ends, or after the first violation.
func (c *churn) watchHosts(ctx context.Context) {
	want := ""
	for ; ctx.Err() == nil; harness.Sleep(ctx, probeInterval) {
		for name, url := range c.hosts.list() {
			if _, err := harness.HTTPGet(url+"/readyz", probeTimeout); err != nil {
				continue
			}
			got := c.clusterOf(name)
			want = cmp.Or(want, got)
			if got != "" && got != want {
				c.t.Errorf("%s is ready in cluster %s, and another host in cluster %s", name, got, want)
				return
			}
			if err := c.checkNewestPush(ctx, url); err != nil {
				c.t.Errorf("%s is ready, but %v", name, err)
				return
			}
		}
	}
}

// clusterOf returns the cluster ID in a host's data directory, or "" if the directory was just erased.
func (c *churn) clusterOf(name string) string {
	content, err := os.ReadFile(filepath.Join(c.d.DataDir, name, "node.json"))
	if err != nil {
		return ""
	}
	var identity struct {
		ClusterID string `json:"cluster_id"`
	}
	if err := json.Unmarshal(content, &identity); err != nil {
		c.t.Errorf("decode the identity of %s: %v", name, err)
	}
	return identity.ClusterID
}

// checkNewestPush returns an error if a host responds that the last acknowledged tag does not exist.
func (c *churn) checkNewestPush(ctx context.Context, url string) error {
	c.traffic.Mu.Lock()
	images := c.traffic.Images
	c.traffic.Mu.Unlock()
	if len(images) == 0 {
		return nil
	}
	image := images[len(images)-1]
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	client := harness.NewClient(url)
	defer client.HTTP.CloseIdleConnections()
	res, err := client.Do(ctx, http.MethodGet, "/v2/"+image.Repo+"/manifests/"+image.Tag, http.Header{"Accept": {harness.MediaManifest}}, nil)
	switch {
	case err != nil: // the host may have just stopped
	case res.Status == http.StatusNotFound:
		return fmt.Errorf("lacks the acknowledged push %s:%s", image.Repo, image.Tag)
	case res.Status == http.StatusOK:
		c.hosts.checks++
	}
	return nil
}
