package cli

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	goflag "flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var (
	fillConfig = goflag.String("fill.config", "", "fill the data directory of the node with this configuration, and end; empty: a small one, which is then served")
	fillCount  = goflag.Int("fill.count", 1500, "how many manifests to fill it with, each with a tag and a blob of its own; a hundredth as many blobs come that nothing needs")
)

// TestADataDirectoryIsFilledWithoutRequests fills the state of a single node without requests, log entries or layer files, so
// that a million images take a minute. It pushes one image to each repository and copies the rows for the rest. The benchmarks
// in chaos use such a directory. Without flags, the test fills a small one and checks that a node serves it and collects its
// garbage.
func TestADataDirectoryIsFilledWithoutRequests(t *testing.T) {
	if *fillConfig != "" {
		fillDirectory(t, *fillConfig, *fillCount)
		return
	}
	dir := socketDir(t)
	config := fmt.Sprintf("version: 0.1\nhttp:\n  addr: 127.0.0.1:0\n  debug:\n    addr: 127.0.0.1:0\ncluster:\n  name: filled\n  node: a\n  datadir: %s\n"+
		"  addr: 127.0.0.1:0\n  gossip:\n    addr: 127.0.0.1:0\nstorage:\n  filesystem:\n    rootdirectory: %s\n"+
		"gc:\n  schedule: never\n  unsafeshort: true\n  grace: 10s\n  uploads: 10s\n  delay: 1s\n", filepath.Join(dir, "data"), filepath.Join(dir, "layers"))
	file := filepath.Join(dir, "fill.yml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	fillDirectory(t, file, *fillCount)
	s := startNode(t, dir, config)
	for _, i := range []int{0, *fillCount / 2, *fillCount - 1} {
		if got, want := pulledManifest(t, s.url(t)+"/v2/"+filledRepository(i)+"/manifests/"+filledTag(i)), string(filledManifest(i)); got != want {
			t.Errorf("manifest %d: got %.300s, expected %s", i, got, want)
		}
	}
	garbage := filledBlobs(*fillCount) - *fillCount
	out, err := s.run(t.Context(), "gc", "run", "--wait")
	if err != nil || !strings.Contains(out, fmt.Sprintf("%d blobs checked, %d marked for deletion", filledBlobs(*fillCount), garbage)) {
		t.Errorf("%v: %s", err, out)
	}
}

func pulledManifest(t *testing.T, url string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	res, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(res.Body)
	if err := errors.Join(err, res.Body.Close()); err != nil || res.StatusCode != http.StatusOK {
		t.Fatalf("%s answered %s, %v: %s", url, res.Status, err, body)
	}
	return string(body)
}

// fillDirectory fills the configured node with count images. The counters of repositories and projects include only the first
// image of each repository.
func fillDirectory(t *testing.T, file string, count int) {
	t.Helper()
	c, err := config.Load(file, config.ThisHost())
	if err != nil {
		t.Fatal(err)
	}
	bootstrapCluster(t, c.Config)
	dir := filepath.Join(c.Cluster.DataDir, "state")
	if err := editState(dir, func(f *filler) error { return f.fillOriginals(count) }); err != nil {
		t.Fatal(err)
	}
	copies := rowCopies{original: traitsOf(filledRepositories - 1), shared: 1}
	for i := filledRepositories; i < count; i++ {
		copies.add(traitsOf(i))
	}
	if err := copies.multiply(dir); err != nil {
		t.Fatal(err)
	}
}

// editState applies commands to the state of a stopped node. The log then ends before the state, as it does right after a
// snapshot was installed. The next start repairs that.
func editState(dir string, edit func(*filler) error) error {
	store, err := kv.Open(dir, kv.Options{})
	if err != nil {
		return err
	}
	state, err := meta.Open(store)
	if err != nil {
		return errors.Join(err, store.Close())
	}
	v := state.View()
	system, err := v.System()
	f := &filler{state: state, store: config.OwnStore, epoch: system.GetEpoch(), clock: v.ClusterTime(), witness: state.Witness(),
		lifetime: system.GetSettings().GetUploadLifetime(), index: v.Index()}
	v.Close()
	if err == nil {
		err = edit(f)
	}
	return errors.Join(err, state.Close(), store.Close())
}

// bootstrapCluster runs a node, without leader jobs, until it has bootstrapped a cluster.
func bootstrapCluster(t testing.TB, c *config.Config) {
	t.Helper()
	if err := os.MkdirAll(c.Cluster.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	secrets, err := c.Secrets(log)
	if err != nil {
		t.Fatal(err)
	}
	store, err := storage.OpenOfflineStore(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	nodeConfig := c.ForCluster(secrets, metrics.New(), log)
	nodeConfig.Release, nodeConfig.Mark = releaseName(), store.OwnerMark(log)
	node, err := cluster.Open(t.Context(), nodeConfig)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- node.Run(ctx) }()
	founded := waitForBootstrap(ctx, node)
	stop()
	if err := errors.Join(founded, <-done, node.Close(), store.Close()); err != nil {
		t.Fatal(err)
	}
}

// waitForBootstrap waits until the node has bootstrapped a cluster.
func waitForBootstrap(ctx context.Context, node *cluster.Node) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := node.Ready(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return err
		}
	}
}

// fillOriginals pushes the first image of each repository and the garbage, in batches as large as the committer's.
func (f *filler) fillOriginals(count int) (err error) {
	const batchSize = 100 // blobs per batch: each is opened, committed and then referenced
	for _, span := range [][2]int{{0, min(count, filledRepositories)}, {count, filledBlobs(count)}} {
		for first := span[0]; first < span[1] && err == nil; first += batchSize {
			err = f.fill(first, min(batchSize, span[1]-first), count)
		}
	}
	return err
}

// filledBlobs returns the number of blobs for count manifests: one each, plus 1% that are unreferenced.
func filledBlobs(count int) int { return count + count/100 }

// filler builds the same commands as a push, with contents that depend only on a number.
type filler struct {
	state        *meta.State
	store, epoch string
	clock        int64
	lifetime     int64         // of an upload
	age          time.Duration // of the commands
	index        uint64
	witness      *metav1.Witness
}

// fill commits blobs and, unless they are garbage, their manifests. It then expires their uploads, because a leader with a
// million uploads to clean up would not be idle.
func (f *filler) fill(first, n, needed int) error {
	var opens, rest []*metav1.Command
	var ids []string
	for i := first; i < first+n; i++ {
		sum := filledUpload(i)
		id, blob, repository := hex.EncodeToString(sum[:16]), filledConfig(i), filledRepository(i)
		ids = append(ids, id)
		opens = append(opens, &metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: &metav1.OpenUpload{
			Repository: repository, Id: id, Algorithm: uint32(meta.SHA256), Store: f.store}}})
		rest = append(rest, &metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: &metav1.CommitUpload{
			Id: id, Repository: repository, Revision: f.index + 1, Digest: packedDigest(blob), Size: int64(len(blob)),
			Key: f.epoch + "/" + id + "/" + hex.EncodeToString(sum[16:])}}})
		if i < needed {
			body := filledManifest(i)
			rest = append(rest, &metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: &metav1.PutManifest{
				Repository: repository, Digest: packedDigest(body), MediaType: meta.MediaTypeImage, Body: body, Size: int64(len(body)),
				Blobs: [][]byte{packedDigest(blob)}, ArtifactType: filledType, Tags: []string{filledTag(i)},
				Annotations: []*metav1.Annotation{{Key: "number", Value: filledNumber(i)}, {Key: "padding", Value: filledPadding}}}}})
		}
	}
	if err := errors.Join(f.apply(opens), f.apply(rest)); err != nil {
		return err
	}
	f.clock += f.lifetime
	return f.apply([]*metav1.Command{{Kind: &metav1.Command_ExpireUploads{ExpireUploads: &metav1.ExpireUploads{Ids: ids}}}})
}

// apply applies the commands as one log entry.
func (f *filler) apply(commands []*metav1.Command) error {
	for _, c := range commands {
		c.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Name: "system:fill", Method: "system"}}
	}
	data, err := proto.Marshal(&metav1.Entry{Format: 1, ClusterTime: f.clock, WallTime: time.Now().Add(-f.age).UnixNano(), Commands: commands})
	if err != nil {
		return err
	}
	f.index++
	f.witness.Index = f.index
	results, err := f.state.Apply([]meta.LogEntry{{Index: f.index, Term: f.witness.GetTerm(), Data: data, Witness: f.witness}})
	if err != nil {
		return err
	}
	for i, r := range results[0] {
		if r.GetRefusal() != nil {
			return fmt.Errorf("command %v: %w", commands[i], meta.FromRefusal(r.GetRefusal()))
		}
	}
	return nil
}

const (
	filledType         = "chaos/million"
	filledRepositories = 1000
)

// filledPadding brings a manifest to about 500 bytes.
var filledPadding = strings.Repeat("x", 150)

// Names and numbers have the same length for all images, so that one can be overwritten with another.

func filledNumber(i int) string { return fmt.Sprintf("%09d", i) }

func filledRepository(i int) string { return fmt.Sprintf("bench/app-%03d", i%filledRepositories) }

func filledUpload(i int) [sha256.Size]byte { return sha256.Sum256([]byte("upload " + filledNumber(i))) }

func filledTag(i int) string { return "n" + filledNumber(i) }

func filledConfig(i int) []byte { return []byte(`{"number":"` + filledNumber(i) + `"}`) }

func filledManifest(i int) []byte {
	config := filledConfig(i)
	sum := sha256.Sum256(config)
	return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"artifactType":%q,"config":{"mediaType":"application/vnd.oci.image.config.v1+json","digest":"sha256:%x","size":%d},`+
		`"layers":[],"annotations":{"number":%q,"padding":%q}}`, meta.MediaTypeImage, filledType, sum, len(config), filledNumber(i), filledPadding)
}

// packedDigest returns the digest of content in the binary form that the state stores.
func packedDigest(content []byte) []byte {
	sum := sha256.Sum256(content)
	return append([]byte{meta.SHA256}, sum[:]...)
}
