package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// deleteLayerOfSize deletes the layer of the given size directly from the bucket.
func deleteLayerOfSize(ctx context.Context, b *harness.Bucket, size int64) error {
	keys, err := b.LayerKeys(ctx)
	if err != nil {
		return err
	}
	for key, has := range keys {
		if has != size {
			continue
		}
		if _, err = b.Client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.Name, Key: &key}); err != nil {
			return fmt.Errorf("delete %s: %w", key, err)
		}
		return nil
	}
	return fmt.Errorf("no layer in the bucket has %d bytes", size)
}

// faultPointCase describes a fault point and how to make the node reach it.
type faultPointCase struct {
	point, match string
	// stimulus is repeated until the point is reached, and must succeed after it is released.
	stimulus func(ctx context.Context) error
	// behind means that the point is reached in the background, so stimulus does not block on it.
	behind bool
	// first lists the rules that must be active for the point to be reached.
	first []harness.FaultRule
}

// faultNode is one node with fault injection, on a bucket.
type faultNode struct {
	t      testing.TB
	d      *harness.Cluster
	n      *harness.Node
	p      *harness.FaultAPI
	bucket *harness.Bucket
	count  atomic.Int64
}

const faultRepo = "chaos/points"

func newFaultNode(t testing.TB, extra string) *faultNode {
	t.Helper()
	a := &faultNode{t: t, bucket: harness.NewBucket(t)}
	a.d = harness.NewCluster(t, &storeWithSettings{a.bucket, "  redirect:\n    disable: false"}, harness.Options{InitialNodes: 1, MaxNodes: 1, NoAccessLog: true,
		ClusterYAML: []string{"log:", "  size: 1MiB"}, ExtraYAML: extra,
		BeforeStart: func(d *harness.Cluster) { a.p = harness.EnableFaults(t, d.Nodes[0], nil) },
	})
	a.n = a.d.Nodes[0]
	return a
}

// registry returns a client for the node that does not reuse connections.
func (a *faultNode) registry() *harness.Client {
	r := harness.NewClient(a.n.URL())
	r.HTTP.Transport.(*http.Transport).DisableKeepAlives = true
	return r
}

// content returns unique data with a unique size slightly above size.
func (a *faultNode) content(size int64) []byte {
	n := a.count.Add(1)
	return harness.RandomBytes(fmt.Sprint("points", n), size+n)
}

func (a *faultNode) push(ctx context.Context) error {
	return a.registry().PushBlob(ctx, faultRepo, a.content(1000))
}

// large pushes a chunk that is large enough for the upload to be saved midway.
func (a *faultNode) large(ctx context.Context) error {
	r, content := a.registry(), a.content(65<<20)
	location, err := r.OpenUpload(ctx, faultRepo)
	if err == nil {
		location, err = r.Patch(ctx, location, 0, content)
	}
	if err != nil {
		return err
	}
	return r.CommitUpload(ctx, location, harness.DigestOf(content))
}

// beginMultipartUpload starts a multipart upload.
func (a *faultNode) beginMultipartUpload(ctx context.Context) (r *harness.Client, location string, err error) {
	r = a.registry()
	if location, err = r.OpenUpload(ctx, faultRepo); err == nil {
		location, err = r.Patch(ctx, location, 0, a.content(9<<20))
	}
	return r, location, err
}

func (a *faultNode) pull(ctx context.Context) error {
	r, content := a.registry(), a.content(1000)
	if err := r.PushBlob(ctx, faultRepo, content); err != nil {
		return err
	}
	return r.PullBlob(ctx, faultRepo, harness.DigestOf(content))
}

// tag pushes a manifest near the maximum size that is stored inline. Twenty of them fill the Raft log.
func (a *faultNode) tag(ctx context.Context) error {
	config := a.content(100)
	body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/points", Config: new(harness.Describe(harness.MediaConfig, config)),
		Annotations: map[string]string{"noise": fmt.Sprintf("%x", a.content(25_000))}}.Encode()
	r := a.registry()
	if err := r.PushBlob(ctx, faultRepo, config); err != nil {
		return err
	}
	return r.PutManifest(ctx, faultRepo, "latest", harness.MediaManifest, body)
}

func (a *faultNode) collect(context.Context) error {
	_, err := a.n.CLI("gc", "run", "--wait", "--delete-leftovers", "--yes")
	return err
}

// garbage pushes an unreferenced blob and runs garbage collection. Another push to its repository would keep the blob.
func (a *faultNode) garbage(ctx context.Context) error {
	repository := fmt.Sprint("chaos/garbage", a.count.Add(1))
	if err := a.registry().PushBlob(ctx, repository, a.content(1000)); err != nil {
		return err
	}
	return a.collect(ctx)
}

// canceled cancels a multipart upload and runs garbage collection, which aborts it.
func (a *faultNode) canceled(ctx context.Context) error {
	r, location, err := a.beginMultipartUpload(ctx)
	if err == nil {
		_, err = r.Expect(ctx, http.StatusNoContent, http.MethodDelete, location, nil, nil)
	}
	if err != nil {
		return err
	}
	return a.collect(ctx)
}

// verify deletes a layer directly from the bucket and runs gc verify.
func (a *faultNode) verify(ctx context.Context) error {
	content := a.content(4321)
	if err := a.registry().PushBlob(ctx, faultRepo, content); err != nil {
		return err
	}
	if err := deleteLayerOfSize(ctx, a.bucket, int64(len(content))); err != nil {
		return err
	}
	_, _ = a.n.CLI("gc", "verify") // expected to report the missing layer
	return nil
}

func (a *faultNode) snapshot(context.Context) error {
	_, err := a.n.CLI("snapshot", "save")
	return err
}

// TestEveryFaultPointCanPause verifies for each fault point, before and after its call, that a pause rule blocks the
// caller and that the operation succeeds once it is released.
func TestEveryFaultPointCanPause(t *testing.T) {
	t.Parallel()
	a := newFaultNode(t, "gc:\n  unsafeshort: true\n  grace: 1s\n  delay: 1s\n  uploads: 1m\n  orphans: 2s\n  schedule: never\nbackup:\n  enabled: false\n") // a large upload takes seconds on a busy machine
	despite := func(stimulus func(context.Context) error) func(context.Context) error {
		return func(ctx context.Context) error { _ = stimulus(ctx); return nil } // the failure is what reaches the point
	}
	noPresign := harness.FaultRule{Point: "store.presign.before", Action: "fail"}
	for _, r := range []faultPointCase{
		{point: "store.writer", stimulus: a.push},
		{point: "store.write", stimulus: a.push},
		{point: "store.save", stimulus: a.large},
		{point: "store.close", stimulus: a.push},
		{point: "store.abandon", stimulus: despite(a.push), first: []harness.FaultRule{{Point: "store.write.before", Action: "fail"}}},
		{point: "store.finish", stimulus: a.push},
		{point: "store.presign", stimulus: a.pull},
		{point: "store.open", stimulus: a.pull, first: []harness.FaultRule{noPresign}},
		{point: "store.stat", stimulus: despite(a.pull), first: []harness.FaultRule{noPresign, {Point: "store.open.before", Action: "fail", Error: "corrupt"}}},
		{point: "ledger.propose", match: "CommitUpload", stimulus: a.push},
		{point: "ledger.view", stimulus: a.pull},
		{point: "log.store", match: "CommitUpload", stimulus: a.push},
		{point: "log.delete", stimulus: a.tag, behind: true},
		{point: "state.apply", match: "CommitUpload", stimulus: a.push},
		{point: "state.commit", stimulus: a.push},
		{point: "gc.list", stimulus: a.garbage},
		{point: "gc.listmultiparts", stimulus: a.garbage},
		{point: "gc.delete", stimulus: a.garbage},
		{point: "gc.abort", stimulus: a.canceled},
		{point: "gc.stat", stimulus: a.verify},
		{point: "mark.get", stimulus: a.garbage},
		{point: "mark.put", stimulus: a.garbage},
	} {
		t.Run(r.point, func(t *testing.T) { a.checkPausesAtPoint(t, r) })
	}
}

// TestEveryBackupFaultPointCanPause verifies the backup fault points in the same way. It needs its own node, because
// backups prevent garbage from being deleted.
func TestEveryBackupFaultPointCanPause(t *testing.T) {
	t.Parallel()
	a := newFaultNode(t, "backup:\n  enabled: true\n  schedule: \"@daily\"\n  keep: 1\n  keepfor: 1s\n")
	for _, r := range []faultPointCase{
		{point: "archive.put", match: "/full/", stimulus: a.snapshot},
		{point: "archive.get", stimulus: a.snapshot},
		{point: "archive.list", stimulus: a.snapshot, behind: true},
		{point: "archive.delete", stimulus: a.snapshot, behind: true},
	} {
		t.Run(r.point, func(t *testing.T) { a.checkPausesAtPoint(t, r) })
	}
}

// pointTimeout is how long the node may take to reach a point.
const pointTimeout = time.Minute

// checkPausesAtPoint drives the node to one point and checks that it pauses before and after the call.
func (a *faultNode) checkPausesAtPoint(t *testing.T, r faultPointCase) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*pointTimeout)
	defer cancel()
	defer a.p.Reset(context.WithoutCancel(ctx))
	for _, first := range r.first {
		if _, err := a.p.Arm(ctx, first); err != nil {
			t.Fatal(err)
		}
	}
	before, err := a.p.Pause(ctx, r.point+".before", r.match)
	if err != nil {
		t.Fatal(err)
	}
	going, halt := context.WithCancel(ctx)
	defer halt()
	ended := make(chan error, 1)
	go func() {
		for {
			if err := r.stimulus(ctx); err != nil || going.Err() != nil {
				ended <- err
				return
			}
		}
	}()
	isHeld := func(held *harness.ArmedRule) {
		t.Helper()
		err := held.WaitTriggered(ctx, pointTimeout)
		switch seen, lerr := held.Status(ctx); {
		case err != nil && len(ended) > 0:
			t.Fatalf("%v: the trigger of the fault point failed: %v", err, <-ended)
		case errors.Join(err, lerr) != nil || seen.Held < 1:
			t.Fatalf("no call is paused: %+v, %v", seen, errors.Join(err, lerr))
		case len(ended) > 0 && !r.behind:
			t.Fatalf("the operation returned %v while a call is paused: %+v", <-ended, seen)
		}
	}
	isHeld(before)
	halt()
	// Install this rule only now. Otherwise a call already in progress would pause here and never reach the first point.
	after, err := a.p.Pause(ctx, r.point+".after", r.match)
	if _, rerr := before.Release(ctx); errors.Join(err, rerr) != nil {
		t.Fatal(err, rerr)
	}
	isHeld(after)
	if _, err := after.Release(ctx); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-ended:
		if err != nil {
			t.Errorf("after the pause: %v", err)
		}
	case <-ctx.Done():
		t.Error("the operation did not resume after the pause")
	}
}
