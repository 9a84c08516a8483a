package uploads

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	repository = "models/llm"
	maxMemory  = 400 * harness.MiB
	// maxCommit limits the final request in a directory. An S3 server adds its own time, because it may copy the parts.
	maxCommit = 5 * time.Second
)

// TestLargeLayerInSmallChunksWhileNodesAreKilled streams one layer in chunks of 1 MiB to all nodes in turn, and kills each node
// in the middle of a chunk. The layer has 8 GiB with LONG=1, which needs 17 GiB in TMPDIR, and 320 MiB otherwise.
func TestLargeLayerInSmallChunksWhileNodesAreKilled(t *testing.T) {
	chunks := 320
	if harness.Long {
		chunks = 8 << 10
	}
	t.Run("directory", func(t *testing.T) {
		store := harness.NewDirectory(t)
		if took := pushAndPull(t, store, store.Root, chunks); harness.Long && took > maxCommit {
			t.Errorf("the final request took %v, want at most %v", took, maxCommit)
		}
	})
	t.Run("s3", func(t *testing.T) {
		store := harness.NewBucket(t)
		pushAndPull(t, store, store.Root, chunks)
	})
}

// layerPush is the upload of one layer to a cluster.
type layerPush struct {
	t        *testing.T
	cluster  *harness.Cluster
	clients  []*harness.Client
	location string
}

// pushAndPull checks the layer, the space that it uses below root and the nodes' memory. It returns the time of the final request.
func pushAndPull(t *testing.T, store harness.Store, root string, chunks int) time.Duration {
	p := &layerPush{t: t, cluster: harness.NewCluster(t, store, harness.Options{NoBalancer: true, NoAccessLog: true, DrainDelay: "0s"})}
	for _, n := range p.cluster.Nodes {
		client := harness.NewClient(n.URL())
		client.HTTP.Timeout = 10 * time.Minute
		defer client.HTTP.CloseIdleConnections()
		p.clients = append(p.clients, client)
	}
	var err error
	p.location, err = p.clients[0].OpenUpload(t.Context(), repository)
	harness.Must(t, err)

	source, sum, chunk := harness.RandomReader("layer"), sha256.New(), make([]byte, harness.MiB)
	kills := 0
	for i := range chunks {
		_, err := io.ReadFull(io.TeeReader(source, sum), chunk)
		harness.Must(t, err)
		if kills < len(p.clients) && i == (kills+1)*chunks/(len(p.clients)+1) {
			p.killDuring(kills, chunk)
			kills++
		}
		p.send(i, chunk)
	}
	digest, size := fmt.Sprintf("sha256:%x", sum.Sum(nil)), int64(chunks)*harness.MiB
	began := time.Now()
	harness.Must(t, p.clients[0].CommitUpload(t.Context(), p.location, digest))
	took := time.Since(began)
	t.Logf("the final request for %d MiB took %v", chunks, took)

	if got := p.pull(digest); got != digest {
		t.Errorf("pulled %s, want %s", got, digest)
	}
	harness.Eventually(t, time.Minute, "the deletion of superseded pieces", func() error {
		if used := spaceUsed(root); used > size+size/20 {
			return fmt.Errorf("the store has %d bytes for a layer of %d", used, size)
		}
		return nil
	})
	for _, n := range p.cluster.Nodes {
		p.checkMemory(n)
	}
	return took
}

// send uploads the chunk with index i. After an error it asks for the upload's offset, as a client does.
func (p *layerPush) send(i int, chunk []byte) {
	ctx, client, start := p.t.Context(), p.clients[i%len(p.clients)], i*len(chunk)
	if _, err := client.Patch(ctx, p.location, start, chunk); err == nil {
		return
	}
	harness.Eventually(p.t, time.Minute, fmt.Sprint("chunk ", i), func() error {
		offset, err := client.UploadOffset(ctx, p.location)
		if err == nil && offset < start {
			p.t.Fatalf("the upload has %d bytes, but %d were acknowledged", offset, start)
		}
		if err == nil && offset < start+len(chunk) {
			_, err = client.Patch(ctx, p.location, offset, chunk[offset-start:])
		}
		return err
	})
}

// killDuring kills a node while it receives other bytes in place of the next chunk, and restarts it.
func (p *layerPush) killDuring(node int, chunk []byte) {
	n, done := p.cluster.Nodes[node], make(chan struct{})
	const metric, received = "pontoon_blob_bytes_total", `direction="received"`
	before, err := n.MetricWith(metric, received)
	harness.Must(p.t, err)
	body, feed := io.Pipe()
	go func() {
		defer close(done)
		_, _ = p.clients[node].Do(p.t.Context(), http.MethodPatch, p.location, nil, body) // fails when the node is killed
	}()
	_, err = feed.Write(make([]byte, len(chunk)))
	harness.Must(p.t, err)
	harness.Eventually(p.t, time.Minute, "the node to write half of the chunk", func() error {
		now, err := n.MetricWith(metric, received)
		if err == nil && now-before < float64(len(chunk)/2) {
			return fmt.Errorf("the node has written %.0f bytes", now-before)
		}
		return err
	})
	p.checkMemory(n)
	n.Proc.Kill()
	feed.CloseWithError(errors.New("the node was killed"))
	<-done
	p.cluster.Revive(n)
}

func (p *layerPush) checkMemory(n *harness.Node) {
	peak := n.Proc.PeakMemory()
	if p.t.Logf("%s: peak resident memory %d MiB", n.Name, peak/harness.MiB); peak > maxMemory {
		p.t.Errorf("%s used more than %d MiB", n.Name, maxMemory/harness.MiB)
	}
}

// pull streams the layer and returns the digest of its bytes.
func (p *layerPush) pull(digest string) string {
	client := p.clients[1]
	request, err := http.NewRequestWithContext(p.t.Context(), http.MethodGet, client.BaseURL+"/v2/"+repository+"/blobs/"+digest, nil)
	harness.Must(p.t, err)
	response, err := client.HTTP.Do(request)
	harness.Must(p.t, err)
	sum := sha256.New()
	_, err = io.Copy(sum, response.Body)
	harness.Must(p.t, errors.Join(err, response.Body.Close()))
	return fmt.Sprintf("sha256:%x", sum.Sum(nil))
}

// spaceUsed returns the total size of the files below root. It skips files that are deleted meanwhile.
func spaceUsed(root string) (size int64) {
	_ = filepath.Walk(root, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			size += info.Size()
		}
		return nil
	})
	return size
}
