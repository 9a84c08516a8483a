package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestSlowClientsDoNotStarveOthers verifies that pushes and pulls succeed while a node has far more slow clients than its
// limits on store calls and memory would allow.
func TestSlowClientsDoNotStarveOthers(t *testing.T) {
	t.Parallel()
	const readers, writers = 64, 150
	b := harness.NewBucket(t)
	d := harness.NewCluster(t, &storeWithSettings{b, "    memory: 8MiB\n    maxcalls: 4"}, harness.Options{IdleBody: "10m"})
	const repo = "chaos/slow"
	n := d.Nodes[0]
	big := harness.RandomBytes("slow readers", 24<<20)
	if err := harness.NewClient(n.URL()).PushBlob(t.Context(), repo, big); err != nil {
		t.Fatal(err)
	}

	hanging, stop := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	var started sync.WaitGroup
	started.Add(readers + writers)
	for range readers {
		group.Go(func() { slowPull(hanging, t, n, "/v2/"+repo+"/blobs/"+harness.DigestOf(big), started.Done) })
	}
	for i := range writers {
		location, err := harness.NewClient(n.URL()).OpenUpload(t.Context(), repo)
		if err != nil {
			t.Fatal(err)
		}
		first := []int{1, 40_000, 300_000}[i%3]
		group.Go(func() { slowPush(hanging, t, n, location, first, started.Done) })
	}
	started.Wait()

	n.Proc.ResetPeakMemory()
	var fast sync.WaitGroup
	for i := range 6 {
		fast.Go(func() {
			r, content := harness.NewClient(n.URL()), harness.RandomBytes(fmt.Sprint("fast", i), 10<<20)
			defer r.HTTP.CloseIdleConnections()
			if err := r.PushBlob(t.Context(), repo, content); err != nil {
				t.Error(err)
			}
			for _, digest := range []string{harness.DigestOf(content), harness.DigestOf(big)} {
				if err := r.PullBlob(t.Context(), repo, digest); err != nil {
					t.Error(err)
				}
			}
		})
	}
	fast.Wait()
	if hanging.Err() != nil || t.Failed() {
		t.Fatal("the slow clients did not stay connected until the fast clients finished")
	}
	t.Logf("peak memory of the node beside %d slow readers and %d slow writers: %d MiB", readers, writers, n.Proc.PeakMemory()>>20)
}

// TestIdleClientTimesOutButSlowOneDoesNot verifies that the idle timeout ends an upload that sends nothing, but not a
// slow upload that started earlier.
func TestIdleClientTimesOutButSlowOneDoesNot(t *testing.T) {
	t.Parallel()
	const repo = "chaos/silent"
	n := harness.NewCluster(t, harness.NewBucket(t), harness.Options{IdleBody: "6s"}).Nodes[0]
	silent := harness.NewClient(n.URL())
	slow, err := silent.OpenUpload(t.Context(), repo)
	if err != nil {
		t.Fatal(err)
	}
	hanging, stop := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	group.Go(func() { slowPush(hanging, t, n, slow, 1, func() {}) })
	harness.Sleep(hanging, 3*time.Second) // a head start, so that the slow client would notice a disconnect in time

	location, err := silent.OpenUpload(t.Context(), repo)
	if err != nil {
		t.Fatal(err)
	}
	conn := dialNode(t, n)
	defer conn.Close()
	fmt.Fprintf(conn, "PATCH %s HTTP/1.1\r\nHost: r\r\nContent-Length: 1000000\r\n\r\n%s", location, strings.Repeat("x", 5000))
	answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatalf("a client that stopped sending: %v", err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusRequestTimeout {
		t.Errorf("a client that stopped sending: %v", answer)
	}
	if saved, err := silent.UploadOffset(t.Context(), location); err != nil || saved != 5000 {
		t.Errorf("%d bytes of the upload are saved, %v", saved, err)
	}
}

func dialNode(t testing.TB, n *harness.Node) net.Conn {
	conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(context.Background(), "tcp", n.Addr)
	if err != nil {
		t.Fatal(err)
	}
	if err := conn.SetDeadline(time.Now().Add(10 * time.Minute)); err != nil {
		t.Fatal(err)
	}
	return conn
}

// slowPull starts a layer download and reads 32 KiB every 500 ms.
func slowPull(ctx context.Context, t *testing.T, n *harness.Node, path string, started func()) {
	conn := dialNode(t, n)
	defer conn.Close()
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: r\r\n\r\n", path)
	in := bufio.NewReaderSize(conn, 4<<10)
	answer, err := http.ReadResponse(in, nil)
	started()
	if err != nil {
		t.Errorf("slow reader: %v", err)
		return
	}
	defer answer.Body.Close()
	defer conn.Close() // runs first, because closing the body would drain it
	if answer.StatusCode != http.StatusOK {
		t.Errorf("slow reader: %v", answer)
		return
	}
	for ctx.Err() == nil {
		// The node sees progress only after much of the socket buffer is read, so http.idlebody must be long.
		if _, err := io.CopyN(io.Discard, answer.Body, 32<<10); err != nil {
			t.Errorf("slow reader was disconnected: %v", err)
			return
		}
		harness.Sleep(ctx, 500*time.Millisecond)
	}
}

// slowPush starts a chunked upload and sends one byte every 500 ms.
func slowPush(ctx context.Context, t *testing.T, n *harness.Node, location string, first int, started func()) {
	conn := dialNode(t, n)
	defer conn.Close()
	fmt.Fprintf(conn, "PATCH %s HTTP/1.1\r\nHost: r\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n", location, first, strings.Repeat("y", first))
	started()
	for ctx.Err() == nil {
		if _, err := io.WriteString(conn, "1\r\nz\r\n"); err != nil {
			t.Errorf("slow writer was disconnected: %v", err)
			return
		}
		harness.Sleep(ctx, 500*time.Millisecond)
	}
}
