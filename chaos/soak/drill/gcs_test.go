package drill

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// storeSection is a harness.Store with the given block under "storage:".
type storeSection string

func (s storeSection) YAML() string { return string(s) }
func (storeSection) String() string { return "gcs" }

func gcsSection(g blobstest.GCSServer, keyFile string) storeSection {
	return storeSection(fmt.Sprintf("  gcs: {endpoint: %q, bucket: %s, keyfile: %q}\n", g.Endpoint, g.Bucket, keyFile))
}

func hmacSection(g *blobstest.GCS) storeSection {
	return storeSection(fmt.Sprintf("  s3: {regionendpoint: %q, bucket: %s, accesskey: %s, secretkey: %s}\n", g.Endpoint, g.Bucket, g.AccessKey, g.SecretKey))
}

const eagerGC = "gc: {unsafeshort: true, grace: 1s, delay: 1s, schedule: never}\ntrash: {keep: 0s}\nbackup: {enabled: false}\n"

func TestGCSClusterSwitchesFromTheS3DriverNodeByNode(t *testing.T) {
	t.Parallel()
	g, ctx := blobstest.StartGCS(t), t.Context()
	hmac, switched := hmacSection(g), map[*harness.Node]bool{}
	d := harness.NewCluster(t, hmac, harness.Options{NoBalancer: true, DrainDelay: "0s", ExtraYAML: noCache + eagerGC, Storage: func(n *harness.Node) string {
		if switched[n] {
			return gcsSection(g.GCSServer, g.KeyFile).YAML()
		}
		return hmac.YAML()
	}})
	first, images, garbage := d.Nodes[0], peerregistry.Images{}, peerregistry.Images{}
	pushLayer(t, first, garbage, "garbage", 1000)
	garbageKeys := slices.DeleteFunc(g.Names(), func(name string) bool { return !harness.IsLayerKey(name) })
	pushLayer(t, first, images, "before", twoParts)
	harness.Must(t, harness.NewClient(first.URL()).Check(ctx, http.StatusAccepted, http.MethodDelete, "/v2/team/app/manifests/"+garbage["team/app:garbage"]))
	garbageLeft := func() (n int) {
		for _, name := range g.Names() {
			if slices.Contains(garbageKeys, name) {
				n++
			}
		}
		return n
	}
	expectGarbageKept := func(when string) {
		t.Helper()
		harness.Eventually(t, time.Minute, "the deletions to be skipped "+when, func() error {
			out, _, _ := first.MeasureCLI("gc", "run", "--wait") // It fails if something was skipped.
			if garbageLeft() < len(garbageKeys) {
				t.Fatalf("a layer was deleted %s:\n%s", when, out)
			}
			if !strings.Contains(out, "because this cluster does not own the store") {
				harness.Sleep(ctx, 500*time.Millisecond)
				return errors.New(out)
			}
			return nil
		})
	}
	expectGarbageKept("with the S3 driver")

	// One upload stays open throughout, and every node adds to it after each restart.
	const chunk = 3 << 20
	layer, offset := harness.RandomBytes("open", 12*chunk), 0
	location, err := harness.NewClient(first.URL()).OpenUpload(ctx, "team/app")
	harness.Must(t, err)
	patchOnEachNode := func() {
		for _, n := range d.Nodes {
			location, err = harness.NewClient(n.URL()).Patch(ctx, location, offset, layer[offset:offset+chunk])
			harness.Must(t, err)
			offset += chunk
		}
	}
	patchOnEachNode()
	for _, n := range d.Nodes {
		switched[n] = true
		d.Stop(n)
		d.Restart(n)
		d.WaitHealthy(time.Minute)
		patchOnEachNode()
		pushLayer(t, n, images, n.Name, 2000)
		if leader := d.Leader(time.Minute); leader != n {
			d.MustTransferLeadership(leader, n)
		}
		expectGarbageKept("after the switch of " + n.Name)
	}
	client := harness.NewClient(first.URL())
	harness.Must(t, client.CommitUpload(ctx, location, harness.DigestOf(layer)))
	harness.Must(t, client.PullBlob(ctx, "team/app", harness.DigestOf(layer)))
	d.RollingRestart(func(*harness.Node) { d.WaitHealthy(time.Minute) })
	expectGarbageKept("after all nodes were restarted again")
	first.WaitForOutput("gc take-ownership", "gc", "status")

	first.MustCLI("gc", "take-ownership", "--yes")
	first.WaitForOutput("owned by this cluster", "gc", "status")
	harness.Eventually(t, time.Minute, "the garbage to be deleted", func() error {
		if out, _, _ := first.MeasureCLI("gc", "run", "--wait"); garbageLeft() == len(garbageKeys) {
			harness.Sleep(ctx, 500*time.Millisecond)
			return errors.New(out)
		}
		return nil
	})
	for _, n := range d.Nodes {
		images.ExpectAll(t, n.Name, harness.NewClient(n.URL()))
	}
	first.MustCLI("gc", "verify")
}

// Earlier releases test write conditions only before they delete, so the bucket may hold no trace of ignored conditions.
func TestUndetectedGCSSwitchNeedsConfirmation(t *testing.T) {
	t.Parallel()
	g := blobstest.StartGCS(t)
	d, n := singleNode(t, hmacSection(g), eagerGC)
	pushLayer(t, n, peerregistry.Images{}, "v1", 1000)
	d.Stop(n)
	harness.Eventually(t, time.Minute, "the trace to be overwritten", func() error { return g.Put(t.Context(), "_objects/pontoon-probe", nil) })
	d.Options.Storage = func(*harness.Node) string { return gcsSection(g.GCSServer, g.KeyFile).YAML() }
	d.Restart(n)
	n.WaitForOutput("gc take-ownership", "gc", "status")
	n.MustCLI("gc", "take-ownership", "--yes")
	n.WaitForOutput("owned by this cluster", "gc", "status")
}

func TestGCSNodeLoadsRotatedKeyAndReportsMissingPermission(t *testing.T) {
	t.Parallel()
	g, images := blobstest.StartGCS(t), peerregistry.Images{}
	_, n := singleNode(t, gcsSection(g.GCSServer, g.KeyFile), "")
	pushLayer(t, n, images, "before", 1000)
	g.RotateKey(t)
	pushLayer(t, n, images, "after", 1000)
	images.ExpectAll(t, n.Name, harness.NewClient(n.URL()))

	g.Deny("storage.multipartUploads.abort")
	g.Configure(`{"lifecycle": {"rule": [{"action": {"type": "Delete"}, "condition": {"age": 30}}]}}`)
	report := strings.Join(n.Doctor(), "\n")
	log, err := n.LogSince(0)
	harness.Must(t, err)
	if !strings.Contains(report, "storage.multipartUploads.abort") || !strings.Contains(report, "lifecycle rule 1") || strings.Contains(report+log, "ya29.") {
		t.Errorf("doctor must name the permission and the rule, and no token may appear:\n%s\n%s", report, log)
	}
}

func TestGCSNodeWithWorkloadIdentityRedirectsOnlyIfItMaySign(t *testing.T) {
	t.Parallel()
	for _, maySign := range []bool{true, false} {
		g, images := blobstest.StartGCS(t), peerregistry.Images{}
		if !maySign {
			g.Deny("iam.serviceAccounts.signBlob")
		}
		section := storeSection(fmt.Sprintf("  gcs: {endpoint: %q, bucket: %s}\n", g.Endpoint, g.Bucket))
		_, n := singleNode(t, section, "", "REGISTRY_STORAGE_REDIRECT_DISABLE=false", "GOOGLE_APPLICATION_CREDENTIALS=",
			"GCE_METADATA_HOST="+strings.TrimPrefix(g.Endpoint, "http://"))
		if to := redirectOf(t, n, pushLayer(t, n, images, "v1", 1000)); strings.Contains(to, "X-Goog-Signature=") != maySign {
			t.Errorf("signing permitted: %v, but a pull is redirected to %q", maySign, to)
		}
		images.ExpectAll(t, n.Name, harness.NewClient(n.URL()))
		n.Proc.Kill()
	}
}
