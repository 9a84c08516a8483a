package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// limitedNode starts a single node after running a shell command that sets a resource limit.
func limitedNode(t *testing.T, limit string, env ...string) *harness.Node {
	t.Helper()
	n := &harness.Node{T: t, Name: "limited", LogDir: harness.LogDir(t), Addr: harness.FreeAddr(t), DebugAddr: harness.FreeAddr(t)}
	env = append([]string{"REGISTRY_CLUSTER_DATADIR=" + filepath.Join(n.LogDir, "data"), "REGISTRY_HTTP_ADDR=" + n.Addr,
		"REGISTRY_HTTP_DEBUG_ADDR=" + n.DebugAddr, "REGISTRY_LOG_ACCESSLOG_DISABLED=true"}, env...)
	n.Proc = harness.StartProcess(t, n.LogDir, n.Name, env, "unshare", "-m", "sh", "-c", limit+` && exec "$0" serve`, harness.Binary(t))
	n.WaitReady()
	return n
}

// idleClients opens connections to an address, sends one request on each and leaves them open. It returns how many it
// opened.
func idleClients(t *testing.T, network, addr, path string, count int) (kept int) {
	t.Helper()
	for range count {
		c, err := net.DialTimeout(network, addr, 5*time.Second)
		if err != nil {
			t.Logf("%d of %d idle clients of %s: %v", kept, count, addr, err) // the kernel's backlog is full
			return kept
		}
		t.Cleanup(func() { c.Close() })
		if _, err := io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: registry\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		kept++
	}
	return kept
}

// pushes pushes images concurrently until count have succeeded. Each push must succeed or be rejected with 503.
func pushes(t *testing.T, n *harness.Node, clients int, count int64, layer int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var taken, refusals atomic.Int64
	var all sync.WaitGroup
	for c := range clients {
		all.Go(func() {
			r := harness.NewClient(n.URL())
			defer r.HTTP.CloseIdleConnections()
			for i := 0; taken.Load() < count && ctx.Err() == nil; i++ {
				name := fmt.Sprintf("%d-%d", c, i)
				config, content := []byte(`{"name":"`+name+`"}`), harness.RandomBytes(name, layer)
				m := harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaConfig, config)), Layers: []harness.Descriptor{harness.Describe(harness.MediaLayer, content)},
					Annotations: map[string]string{"filling": strings.Repeat("x", 40<<10)}} // stored in the metadata store
				err := errors.Join(r.PushBlob(ctx, "limited/app", config), r.PushBlob(ctx, "limited/app", content))
				if err == nil {
					err = r.PutManifest(ctx, "limited/app", name, harness.MediaManifest, m.Encode())
				}
				var answered *harness.StatusError
				switch {
				case err == nil:
					taken.Add(1)
				case errors.As(err, &answered) && answered.Status == http.StatusServiceUnavailable:
					refusals.Add(1)
				default:
					t.Errorf("push %s: %v", name, err)
					return
				}
			}
		})
	}
	all.Wait()
	t.Logf("%d pushes were accepted, %d temporarily rejected", taken.Load(), refusals.Load())
	if taken.Load() < count {
		t.Errorf("only %d of %d pushes were accepted", taken.Load(), count)
	}
}

// TestNodeRespectsFileDescriptorLimit verifies that a node limited to 300 file descriptors keeps working while more
// clients than that hold connections to its listeners.
func TestNodeRespectsFileDescriptorLimit(t *testing.T) {
	t.Parallel()
	n := limitedNode(t, "ulimit -n 300")
	idle := idleClients(t, "tcp", n.Addr, "/v2/", 400) + idleClients(t, "tcp", n.DebugAddr, "/livez", 100) +
		idleClients(t, "unix", filepath.Join(n.LogDir, "data", "pontoon.sock"), "/", 100)
	t.Logf("%d clients are idle", idle)
	if idle <= 300 {
		t.Errorf("%d idle clients do not exceed the descriptor limit", idle)
	}
	pushes(t, n, 8, 150, 64<<10)
	n.WaitReady()
	if log := harness.Tail(n.Proc.Log.Name(), 1000); !strings.Contains(log, "key=http.maxconnections configured=8192") || strings.Contains(log, "too many open files") {
		t.Errorf("the node logged\n%s", log)
	}
}

// TestNewNodeRequiresEnoughFileDescriptors verifies that a new node fails to start with too low an open file limit and
// names the limit, while a node with existing state starts and reports the problem.
func TestNewNodeRequiresEnoughFileDescriptors(t *testing.T) {
	t.Parallel()
	dir := harness.LogDir(t)
	env := []string{"REGISTRY_CLUSTER_DATADIR=" + filepath.Join(dir, "data"), "REGISTRY_HTTP_ADDR=" + harness.FreeAddr(t), "REGISTRY_HTTP_DEBUG_ADDR=none"}
	fresh := harness.Launch(t, true, dir, "fresh", env, "sh", "-c", `ulimit -n 200 && exec "$0" serve`, harness.Binary(t))
	select {
	case <-fresh.Done:
	case <-time.After(time.Minute):
		t.Fatal("a new node starts with 200 descriptors")
	}
	if log := harness.Tail(fresh.Log.Name(), 10); !strings.Contains(log, "open file limit is 200") || !strings.Contains(log, "ulimit -n") {
		t.Errorf("the node logged\n%s", log)
	}
	status := func() string {
		out := harness.Launch(t, true, dir, "status", env, harness.Binary(t), "status", "--wait", "1m")
		<-out.Done
		return harness.Tail(out.Log.Name(), 30)
	}
	once := harness.StartProcess(t, dir, "once", env, harness.Binary(t), "serve")
	if said := status(); strings.Contains(said, "problem") {
		t.Errorf("status printed\n%s", said)
	}
	if err := once.Terminate(time.Minute); err != nil {
		t.Fatal(err)
	}
	harness.StartProcess(t, dir, "again", env, "sh", "-c", `ulimit -n 200 && exec "$0" serve`, harness.Binary(t))
	if said := status(); !strings.Contains(said, "problem   limits: the open file limit is 200") {
		t.Errorf("status printed\n%s", said)
	}
}

// TestNodeRespectsMemoryLimit verifies that a node stays within a container's memory limit, with directory and S3
// storage.
func TestNodeRespectsMemoryLimit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		bound, layer, pushes int64
		env                  func() []string
	}{
		"directory": {192 << 20, 64 << 10, 500, func() []string { return nil }},
		"s3":        {128 << 20, 4 << 20, 60, func() []string { return bucketEnv(harness.NewBucket(t)) }},
	} {
		t.Run(name, func(t *testing.T) {
			n := limitedNode(t, limitMemory(t, c.bound), c.env()...)
			memory := loadgen.WatchMemory(t, n.Proc)
			idleClients(t, "tcp", n.Addr, "/v2/", 100)
			pushes(t, n, 32, c.pushes, c.layer)
			n.WaitReady()
			memory.Mu.Lock()
			defer memory.Mu.Unlock()
			if memory.Anonymous == 0 || memory.Anonymous > c.bound {
				t.Errorf("the node used %d MiB; a container would be killed at %d", memory.Anonymous/harness.MiB, c.bound/harness.MiB)
			}
			t.Logf("the node used %d MiB", memory.Anonymous/harness.MiB)
		})
	}
}

// bucketEnv returns the environment variables that select the bucket for a node without a configuration file.
func bucketEnv(b *harness.Bucket) []string {
	const s3 = "REGISTRY_STORAGE_S3_"
	return []string{"REGISTRY_STORAGE=s3", s3 + "REGION=us-east-1", s3 + "REGIONENDPOINT=" + b.Endpoint, s3 + "BUCKET=" + b.Name,
		s3 + "ACCESSKEY=" + harness.AccessKey, s3 + "SECRETKEY=" + harness.SecretKey, s3 + "FORCEPATHSTYLE=true"}
}

// limitMemory returns a shell command that makes a process see the given cgroup memory limit. It only bind-mounts a file
// in the process's namespace and does not change the cgroup.
func limitMemory(t *testing.T, bound int64) string {
	t.Helper()
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	said := filepath.Join(harness.LogDir(t), "bound")
	if err := os.WriteFile(said, fmt.Appendln(nil, bound), 0o644); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(own)) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) < 3 || parts[0] != "0" && parts[1] != "memory" {
			continue
		}
		for _, file := range []string{filepath.Join("/sys/fs/cgroup/memory", parts[2], "memory.limit_in_bytes"), filepath.Join("/sys/fs/cgroup", parts[2], "memory.max")} {
			if _, err := os.Stat(file); err == nil {
				return "mount --bind " + said + " " + file
			}
		}
	}
	t.Log("NO MEMORY CGROUP IS AVAILABLE: the node's limit is set with GOMEMLIMIT")
	return fmt.Sprintf("export GOMEMLIMIT=%d", bound/100*85)
}
