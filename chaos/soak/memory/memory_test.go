package memory

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	memoryLimit = 1 << 30
	clients     = 300
)

// site is a cluster whose nodes have memoryLimit each. Clients use a follower, so that writes are forwarded.
type site struct {
	cluster *harness.AuthCluster
	entry   *harness.Node
	client  *harness.Client
}

// request is the request of one client.
type request struct {
	method, path string
	header       http.Header
	body         io.Reader
}

func TestNodesSurviveLargeRequests(t *testing.T) {
	programs := []string{limitedBinary(t, memoryLimit), limitedBinary(t, memoryLimit), limitedBinary(t, memoryLimit)}
	s := &site{}
	s.cluster = harness.NewAuthCluster(t, harness.NewBucket(t), harness.Options{
		NoBalancer:      true,
		ExtraYAML:       harness.LoopbackProxyConfig,
		Env:             []string{"REGISTRY_ADMIN_ALLOW=[" + harness.ListedIP + "]", "REGISTRY_CONSOLE_ENABLED=true"},
		BeforeNodeStart: func(n *harness.Node) { n.Binary = programs[n.Slot] },
	}, "ann")
	s.cluster.MustApplyRules(`rules: [{name: operators, who: ["user:ann"], role: admin, repositories: ["**"]}]`)
	_, followers := s.cluster.Roles()
	s.entry = followers[0]
	s.client = harness.NewClientFrom(harness.ListedIP, s.entry.URL()).WithAuth(harness.User("ann").BasicAuth())
	s.client.HTTP.Timeout = 2 * time.Minute

	t.Run("manifests", s.testManifests)
	t.Run("referrers", s.testReferrers)
	t.Run("listings", s.testListings)
	t.Run("admin", s.testAdminBodies)
	t.Run("remotes", s.testRemotes)
}

// flood sends the requests of all clients at once, while another client pushes and pulls ordinary images. Each request must get the
// status want or 429, and at least one must get want.
func (s *site) flood(t *testing.T, name string, want int, newRequest func(client int) request) {
	t.Run(name, func(t *testing.T) {
		for _, n := range s.cluster.Nodes {
			n.Proc.ResetPeakMemory()
		}
		results := make(chan string, clients)
		var all sync.WaitGroup
		for i := range clients {
			all.Go(func() { results <- s.send(newRequest(i), want) })
		}
		var slowest time.Duration
		images := 0
		for !t.Failed() && (images == 0 || len(results) < clients) {
			slowest = max(slowest, s.pushAndPull(t))
			images++
		}
		all.Wait()
		counts := map[string]int{}
		for range clients {
			counts[<-results]++
		}
		if counts["served"] == 0 || counts["served"]+counts["rejected"] != clients {
			t.Error("expected each request to be served or rejected, and at least one to be served")
		}
		t.Logf("%.300v; peak %d MiB; %d ordinary images, the slowest in %v", fmt.Sprint(counts), s.peak(t)>>20, images, slowest.Round(time.Millisecond))
	})
}

// peak returns the highest resident memory of any node since the last flood began.
func (s *site) peak(t *testing.T) (peak int64) {
	for _, n := range s.cluster.Nodes {
		if n.Proc.Exited() {
			t.Fatalf("%s has exited", n.Name)
		}
		peak = max(peak, n.Proc.PeakMemory())
	}
	return peak
}

// send returns "served", "rejected" or a failure.
func (s *site) send(r request, want int) string {
	req, err := http.NewRequest(r.method, s.entry.URL()+r.path, r.body)
	if err != nil {
		return err.Error()
	}
	if r.header != nil {
		req.Header = r.header
	}
	res, err := s.client.HTTP.Do(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	start, _ := io.ReadAll(io.LimitReader(res.Body, 150)) // the next read repeats an error
	_, err = io.Copy(io.Discard, res.Body)
	switch {
	case err != nil:
		return err.Error()
	case res.StatusCode == want:
		return "served"
	case res.StatusCode == http.StatusTooManyRequests && res.Header.Get("Retry-After") != "":
		return "rejected"
	}
	return fmt.Sprintf("%s: %s", res.Status, start)
}

func (s *site) pushAndPull(t *testing.T) time.Duration {
	started := time.Now()
	tag := fmt.Sprint(started.UnixNano())
	err := harness.PushSmall(t.Context(), s.client, "team/ordinary", tag)
	if err == nil {
		_, err = s.client.PullImage(t.Context(), "team/ordinary", tag)
	}
	if err != nil {
		t.Errorf("ordinary image: %v", err)
	}
	return time.Since(started)
}
