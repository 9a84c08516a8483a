package regions

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// pause is an empty reader that calls a function, in the middle of a request body.
type pause func()

func (p pause) Read([]byte) (int, error) {
	p()
	return 0, io.EOF
}

// sendWithPause uploads a layer in a PUT of known length, or in a PATCH of unknown length. It calls during after half of the bytes.
func sendWithPause(t *testing.T, client *harness.Client, method string, layer []byte, during pause) {
	location, err := client.OpenUpload(t.Context(), harness.TeamRepo)
	harness.Must(t, err)
	body := io.MultiReader(bytes.NewReader(layer[:len(layer)/2]), during, bytes.NewReader(layer[len(layer)/2:]))
	request, err := http.NewRequest(method, client.BaseURL+harness.WithQuery(location, "digest="+harness.DigestOf(layer)), body)
	harness.Must(t, err)
	if method == http.MethodPut {
		request.ContentLength = int64(len(layer))
	}
	response, err := client.HTTP.Do(request)
	harness.Must(t, err)
	defer response.Body.Close()
	if response.StatusCode > http.StatusAccepted {
		message, _ := io.ReadAll(response.Body)
		t.Fatalf("%s: %s %s", method, response.Status, message)
	}
	harness.Must(t, client.CommitUpload(t.Context(), location, harness.DigestOf(layer)))
}

const chunk = 3 * harness.MiB

// sendChunks uploads a layer through the clients in turn. It calls during before the commit.
func sendChunks(t *testing.T, layer []byte, during pause, through ...*harness.Client) {
	location, err := through[0].OpenUpload(t.Context(), harness.TeamRepo)
	for offset := 0; offset < len(layer) && err == nil; offset += chunk {
		location, err = through[offset/chunk%len(through)].Patch(t.Context(), location, offset, layer[offset:offset+chunk])
	}
	harness.Must(t, err)
	during()
	harness.Must(t, through[0].CommitUpload(t.Context(), location, harness.DigestOf(layer)))
}

func expectCopiedDuringUploads(t *testing.T, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		log, err := n.LogSince(0)
		harness.Must(t, err)
		for line := range strings.Lines(log) {
			if strings.Contains(line, "copied to a second region after its upload") {
				t.Errorf("%s: %s", n.Name, line)
			}
		}
	}
}

func TestALargeLayerIsCopiedDuringItsUpload(t *testing.T) {
	const size = 14 * chunk
	c := harness.NewRegionalCluster(t, nil, 1, harness.Options{}, harness.TeamRules, "ann", "ben")
	clients := c.Clients(harness.User("ann").BasicAuth())
	for _, method := range []string{http.MethodPut, http.MethodPatch, "chunks"} {
		layer, before := harness.RandomBytes(method, size), c.BytesInto()
		awaitCopying := func() {
			deadline, poll := time.Now().Add(time.Minute), time.Tick(50*time.Millisecond)
			for now := before; now[1]+now[2]-before[1]-before[2] < size/4; now = c.BytesInto() {
				if (<-poll).After(deadline) {
					t.Errorf("%s: nothing is copied before the end of the upload", method)
					return
				}
			}
		}
		if method == "chunks" {
			sendChunks(t, layer, awaitCopying, clients[0])
		} else {
			sendWithPause(t, clients[0], method, layer, awaitCopying)
		}
		c.WaitCopied(layer)
		for region, after := range c.BytesInto() {
			crossings := float64(after-before[region]) / size
			t.Logf("%s: the layer entered region %d %.2f times", method, region, crossings)
			if crossings > float64(min(region, 1))+0.04 { // headers and probes count too
				t.Error("that is too often")
			}
		}
	}

	layer := harness.RandomBytes("ends in its PUT", 2*chunk)
	location, err := clients[0].OpenUpload(t.Context(), harness.TeamRepo)
	harness.Must(t, err)
	location, err = clients[0].Patch(t.Context(), location, 0, layer[:chunk])
	harness.Must(t, err)
	location = harness.WithQuery(location, "digest="+harness.DigestOf(layer))
	_, err = clients[0].Expect(t.Context(), http.StatusCreated, http.MethodPut, location, nil, layer[chunk:])
	harness.Must(t, err)
	c.WaitCopied(layer)

	layer = harness.RandomBytes("through all regions", 6*chunk)
	sendChunks(t, layer, func() {}, clients...)
	c.WaitCopied(layer)
	expectCopiedDuringUploads(t, c.Nodes...)

	layer = harness.RandomBytes("loses its second region", 2*size)
	var heal func()
	var cut time.Time
	sendWithPause(t, clients[0], http.MethodPut, layer, func() { heal, cut = c.CutOff(1), time.Now() })
	t.Logf("the upload was acknowledged %v after its second region was cut off", time.Since(cut))
	heal()
	c.WaitCopied(layer)
}

// TestUploadsAndMigrationsWithDifferentDrivers uses one node, whose own store has another driver than the other two.
func TestUploadsAndMigrationsWithDifferentDrivers(t *testing.T) {
	for _, stores := range [][]harness.Store{
		{harness.NewDirectory(t), harness.NewBucket(t), harness.NewBucket(t)},
		{harness.NewBucket(t), harness.NewDirectory(t), harness.NewDirectory(t)},
	} {
		old, images := peerregistry.NewOldStore(t, false), peerregistry.Images{}
		old.WriteImage(t, images, "old/app", "v1", "first", time.Now())
		extra := old.Config() + "regions:\n- name: region0\n- name: region1\n" + stores[1].YAML() + "- name: region2\n" + stores[2].YAML()
		options := harness.Options{InitialNodes: 1, NoBalancer: true, ExtraYAML: extra, ClusterYAML: []string{"region: region0"}}
		n := harness.NewCluster(t, stores[0], options).Nodes[0]
		n.MustCLI("region", "add", "region0", "region1", "region2", "--wait", "1m")
		client := harness.NewClient(n.URL())
		for _, size := range []int64{2, 20 * harness.MiB} {
			for _, method := range []string{http.MethodPut, http.MethodPatch} {
				sendWithPause(t, client, method, harness.RandomBytes(method, size), func() {})
			}
		}
		expectCopiedDuringUploads(t, n)
		sendChunks(t, harness.RandomBytes("chunks", 4*chunk), func() {}, client) // the stores finish under different keys
		n.MustCLI("import", "in-place", "old")
		n.MustCLI("import", "migrate", "old", "--wait", "--yes")
		images.ExpectAll(t, "the migrated layers", client)
		n.WaitFilled()
		n.MustCLI("gc", "verify")
	}
}
