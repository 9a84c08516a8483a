package clients

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// chunking describes how a blob is split into PATCH requests.
type chunking struct {
	name  string
	size  int // of the blob
	chunk int
}

// TestPushAcrossNodes verifies uploads whose requests go to different nodes. It covers three cases: no faults, a
// node that is paused in the middle of a chunk and resumed after the commit, and a kill of the node that handled the last
// chunk.
func TestPushAcrossNodes(t *testing.T) {
	t.Parallel()
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{})
	cuts := []chunking{
		{"1 byte", 2 << 10, 1},
		{"1 MiB", 5<<20 + 17, 1 << 20},
		{"7 MiB", 22<<20 + 5, 7 << 20},
	}
	if !harness.Long {
		cuts[0].size = 512 // each one-byte chunk costs about two Raft proposals
	}
	for i, cut := range cuts {
		t.Run("every request to the next node/"+cut.name, func(t *testing.T) {
			p := newMultiNodeUpload(t, d, fmt.Sprintf("spread/plain%d", i), cut, "plain")
			for p.offset < cut.size {
				p.next()
			}
			p.finish()
		})
	}
	for i, cut := range cuts {
		if cut.chunk == 1 && !harness.Long {
			cut.size = 64
		}
		t.Run("the writer is paused and woken later/"+cut.name, func(t *testing.T) {
			p := newMultiNodeUpload(t, d, fmt.Sprintf("spread/paused%d", i), cut, "paused")
			p.next()
			p.next()
			// Alternate between the leader and a follower.
			victim := d.Leader(20 * time.Second)
			if i%2 == 1 {
				victim = d.Others(victim)[0]
			}
			p.sendThroughPausedNode(victim)
			p.finish()
		})
		t.Run("the last writer is killed/"+cut.name, func(t *testing.T) {
			p := newMultiNodeUpload(t, d, fmt.Sprintf("spread/killed%d", i), cut, "killed")
			p.next()
			victim := p.next()
			acked := p.offset
			victim.Proc.Kill()
			p.without(victim)
			p.resume()
			if p.offset < acked {
				t.Errorf("%d bytes were acknowledged, but only %d remain after %s was killed", acked, p.offset, victim.Name)
			}
			for p.offset < cut.size {
				p.next()
			}
			p.finish()
			victim.Start()
			victim.WaitReady()
			p.readFrom(d.Nodes)
		})
	}
	d.WaitConverged()
}

// multiNodeUpload is an upload whose requests rotate over the nodes.
type multiNodeUpload struct {
	t        *testing.T
	ctx      context.Context
	d        *harness.Cluster
	repo     string
	content  []byte
	chunk    int
	nodes    []*harness.Node // the nodes in the rotation
	turn     int
	location string
	offset   int // bytes acknowledged
}

func newMultiNodeUpload(t *testing.T, d *harness.Cluster, repo string, cut chunking, seed string) *multiNodeUpload {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	t.Cleanup(cancel)
	p := &multiNodeUpload{t: t, ctx: ctx, d: d, repo: repo, content: harness.RandomBytes(seed+cut.name, int64(cut.size)), chunk: cut.chunk, nodes: d.Nodes}
	location, err := harness.NewClient(p.node().URL()).OpenUpload(ctx, repo)
	if err != nil {
		t.Fatalf("open upload: %v", err)
	}
	p.location = location
	return p
}

// node returns the next node in the rotation.
func (p *multiNodeUpload) node() *harness.Node {
	p.turn++
	return p.nodes[p.turn%len(p.nodes)]
}

func (p *multiNodeUpload) piece() []byte {
	return p.content[p.offset:min(p.offset+p.chunk, len(p.content))]
}

// next sends one chunk to the next node and returns that node.
func (p *multiNodeUpload) next() *harness.Node {
	p.t.Helper()
	n := p.node()
	client := harness.NewClient(n.URL())
	defer client.HTTP.CloseIdleConnections()
	piece := p.piece()
	location, err := client.Patch(p.ctx, p.location, p.offset, piece)
	if err != nil {
		p.t.Fatalf("PATCH of %d bytes at %d on %s: %v", len(piece), p.offset, n.Name, err)
	}
	p.location, p.offset = location, p.offset+len(piece)
	return n
}

// without removes a node from the rotation.
func (p *multiNodeUpload) without(n *harness.Node) { p.nodes = p.d.Others(n) }

// resume sets the offset to the one that the remaining nodes report. It retries for a while, because the request may fail
// during an election.
func (p *multiNodeUpload) resume() {
	p.t.Helper()
	harness.Eventually(p.t, 20*time.Second, "the upload's status from another node", func() error {
		n := p.node()
		offset, err := harness.NewClient(n.URL()).UploadOffset(p.ctx, p.location)
		if err != nil {
			return err
		}
		p.offset = offset
		return nil
	})
}

// sendThroughPausedNode pauses the victim in the middle of a chunk, and completes and commits the upload through the other
// nodes. It then resumes the victim and sends the rest of the chunk, which must not be accepted.
func (p *multiNodeUpload) sendThroughPausedNode(victim *harness.Node) {
	p.t.Helper()
	piece, acked, location := p.piece(), p.offset, p.location
	body, feed := io.Pipe()
	late := make(chan error, 1)
	client := harness.NewClient(victim.URL())
	go func() {
		header := http.Header{
			"Content-Type":  {"application/octet-stream"},
			"Content-Range": {fmt.Sprintf("%d-%d", acked, acked+len(piece)-1)},
		}
		a, err := client.Do(p.ctx, http.MethodPatch, location, header, body)
		if err == nil && a.Status == http.StatusAccepted {
			err = errors.New("the late chunk was acknowledged")
		} else {
			err = nil
		}
		body.CloseWithError(io.ErrClosedPipe)
		late <- err
	}()
	half := len(piece) / 2
	if _, err := io.Copy(feed, bytes.NewReader(piece[:half])); err != nil {
		p.t.Fatalf("send half a chunk to %s: %v", victim.Name, err)
	}
	time.Sleep(100 * time.Millisecond) // let the victim read the first half before it is paused
	victim.Proc.Pause()
	awake := false
	defer func() {
		if !awake {
			victim.Proc.Resume()
		}
	}()
	p.without(victim)
	paused := time.Now()
	p.resume()
	p.t.Logf("%s paused at offset %d; after %v the other nodes report offset %d",
		victim.Name, acked, time.Since(paused).Round(time.Millisecond), p.offset)
	if p.offset < acked || p.offset > acked+half {
		p.t.Errorf("%d bytes are stored; %d were acknowledged and %d more were sent", p.offset, acked, half)
	}
	for p.offset < len(p.content) {
		p.next()
	}
	p.finish()

	p.t.Logf("committed through the other nodes after %v", time.Since(paused).Round(time.Millisecond))
	awake = true
	victim.Proc.Resume()
	_, _ = feed.Write(piece[half:]) // the victim may have closed the connection already
	feed.Close()
	select {
	case err := <-late:
		if err != nil {
			p.t.Error(err)
		}
	case <-time.After(time.Minute):
		p.t.Errorf("%s did not respond to the late chunk within a minute", victim.Name)
	}
	p.t.Logf("the late chunk was rejected after %v", time.Since(paused).Round(time.Millisecond))
	victim.WaitReady()
	p.readFrom(p.d.Nodes)
	p.nodes = p.d.Nodes
}

// finish commits the upload if necessary, and reads the blob from every node in the rotation.
func (p *multiNodeUpload) finish() {
	p.t.Helper()
	if p.location != "" {
		n := p.node()
		if err := harness.NewClient(n.URL()).CommitUpload(p.ctx, p.location, harness.DigestOf(p.content)); err != nil {
			p.t.Fatalf("PUT on %s: %v", n.Name, err)
		}
		p.location = ""
	}
	p.readFrom(p.nodes)
}

func (p *multiNodeUpload) readFrom(nodes []*harness.Node) {
	p.t.Helper()
	for _, n := range nodes {
		if err := harness.NewClient(n.URL()).PullBlob(p.ctx, p.repo, harness.DigestOf(p.content)); err != nil {
			p.t.Errorf("read from %s: %v", n.Name, err)
		}
	}
}
