package chaos

import (
	"bufio"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// filled starts one node whose state has so many manifests as -million says, each with a tag and a blob of its own, and a hundredth
// as many blobs that nothing needs. The state is filled without requests, by a test of cmd/internal/cli, and no file of those layers exists.
func filled(t *testing.T, o options) *deployment {
	t.Helper()
	over := newDirectory(t)
	// With short times, so that there is something to sweep; the schedule stays out of the way.
	o.extra = "gc:\n  schedule: never\n  unsafeshort: true\n  grace: 10s\n  uploads: 10s\n  delay: 1s\n"
	o.drain, o.first, o.quiet, o.before = "0s", 1, true, func(d *deployment) { prefilled(d, over) }
	d := newDeployment(t, over, o)
	n := d.nodes[0]
	eventually(t, 10*time.Minute, "the compactions that the filling has left to end", func() error {
		before := n.cpu()
		pause(t.Context(), time.Second)
		if ran := n.cpu() - before; ran > 50*time.Millisecond {
			return fmt.Errorf("it computed for %v of a second", ran)
		}
		return nil
	})
	// A manifest keeps the config that probes and fill name, however short the grace is.
	must(t, at(n.url()).pushBlob(t.Context(), millionRepo, []byte("{}")))
	must(t, at(n.url()).putManifest(t.Context(), millionRepo, "first", mediaManifest, millionth(-1)))
	return d
}

// filledPath is that of a manifest of the filled state, by its tag.
func filledPath(i int) string { return fmt.Sprintf("/v2/bench/app-%03d/manifests/n%09d", i%1000, i) }

// prefilled gives the first node the data directory that the test of cmd/internal/cli fills, or a copy of the one that an earlier
// run left in -prepared, and the store its owner mark.
func prefilled(d *deployment, over *directory) {
	d.t.Helper()
	n := d.nodes[0]
	ofSize := filepath.Join(*prepared, fmt.Sprint(*million))
	kept := []string{filepath.Join(ofSize, "data"), filepath.Join(ofSize, "layers")}
	used := []string{filepath.Join(d.data, n.name), over.root}
	if _, err := os.Stat(kept[0]); *prepared != "" && err == nil {
		copyAll(d.t, kept, used)
		return
	}
	filler := filepath.Join(d.t.TempDir(), "filler")
	build := exec.Command("go", "test", "-c", "-o", filler, "./cmd/internal/cli")
	build.Dir, build.Env = "..", append(os.Environ(), "CGO_ENABLED=0")
	fill := exec.Command(filler, "-test.run", "^TestADataDirectoryIsFilledWithoutRequests$", "-test.timeout", "2h",
		"-fill.config", n.config, "-fill.count", fmt.Sprint(*million))
	for _, cmd := range []*exec.Cmd{build, fill} {
		if out, err := cmd.CombinedOutput(); err != nil {
			d.t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
		}
	}
	if *prepared != "" {
		copyAll(d.t, used, kept)
	}
}

// copyAll copies folders into ones that need not exist. It syncs them, or the first pushes would wait for that.
func copyAll(t testing.TB, from, to []string) {
	t.Helper()
	for i := range from {
		if err := os.MkdirAll(to[i], 0o700); err != nil {
			t.Fatal(err)
		}
		for _, cmd := range []*exec.Cmd{exec.Command("cp", "-a", from[i]+"/.", to[i]), exec.Command("sync", "-f", to[i])} {
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
			}
		}
	}
}

// cpu is for how long the node has computed.
func (n *node) cpu() time.Duration {
	n.t.Helper()
	ran, _, err := n.proc.spent()
	must(n.t, err)
	return ran
}

// serving measures reads and pushes of a filled node. The kernel has the state's files in memory.
func serving(t *testing.T, n *node) {
	t.Helper()
	const during = 3 * time.Second
	anyOf := func(count int) func() string { return func() string { return filledPath(rand.IntN(count)) } }
	for _, way := range []struct {
		what string
		path func() string
	}{{"a hundred tags", anyOf(100)}, {"any tag", anyOf(*million)}} {
		costOf(t, n, "reads of "+way.what, 16, during, func() func() error { return manifestReader(t, n.addr, way.path) })
	}
	for _, clients := range []int{1, 16} {
		costOf(t, n, "pushes of small images", clients, during, func() func() error { return smallPusher(t, n) })
	}
}

// costOf has some clients repeat a request for a time, and tells how fast that went and what it cost the node.
func costOf(t *testing.T, n *node, what string, clients int, during time.Duration, client func() func() error) {
	t.Helper()
	var mu sync.Mutex // guards the next two
	var took []time.Duration
	var failed error
	var group sync.WaitGroup
	ran, began := n.cpu(), time.Now()
	for range clients {
		ask := client()
		group.Go(func() {
			for ok := true; ok && time.Since(began) < during; {
				asked := time.Now()
				err := ask()
				mu.Lock()
				took, failed, ok = append(took, time.Since(asked)), errors.Join(failed, err), err == nil
				mu.Unlock()
			}
		})
	}
	group.Wait()
	must(t, failed)
	t.Logf("%s, %d clients: %.0f/s, p50 %v, p99 %v, %v of the node's processor each", what, clients, float64(len(took))/time.Since(began).Seconds(),
		percentile(took, 50), percentile(took, 99), ((n.cpu() - ran) / time.Duration(len(took))).Round(time.Microsecond))
}

// manifestReader asks for manifests on one connection. It writes HTTP by itself, like hammer and for its reason.
func manifestReader(t *testing.T, addr string, path func() string) func() error {
	t.Helper()
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", addr)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	in := bufio.NewReader(conn)
	return func() error {
		asked := path()
		if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nAccept: %s\r\n\r\n", asked, addr, mediaManifest); err != nil {
			return err
		}
		if ok, err := skipAnswer(in, "200"); err != nil || !ok {
			return fmt.Errorf("GET %s: found %v, %w", asked, ok, err)
		}
		return nil
	}
}

// smallPusher pushes new images to any repository of a filled state.
func smallPusher(t *testing.T, n *node) func() error {
	r := at(n.url())
	t.Cleanup(r.client.CloseIdleConnections)
	return func() error {
		return pushSmall(t.Context(), r, fmt.Sprintf("bench/app-%03d", rand.IntN(1000)), fmt.Sprint("p", rand.Uint64()))
	}
}

// idleMemory tells what a node keeps once its load has ended. Go collects the garbage of an idle process every two minutes, and then
// gives memory back. That is asked for here, instead of waiting.
func idleMemory(t *testing.T, n *node) {
	t.Helper()
	tell := func(when string) {
		own, err := memoryOf(n.proc, "RssAnon:")
		all, allErr := memoryOf(n.proc, "VmRSS:")
		must(t, errors.Join(err, allErr))
		t.Logf("idle, %s: %d MiB resident, %d MiB without the mapped program", when, all/mib, own/mib)
	}
	tell("right after the load")
	for range 3 {
		pause(t.Context(), 2*time.Second)
		_, err := get("http://"+n.debug+"/debug/pprof/heap?gc=1", 10*time.Second)
		must(t, err)
	}
	pause(t.Context(), 4*time.Second)
	tell("after three collections")
}
