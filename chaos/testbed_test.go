package chaos

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/audittrail"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// testbed is what TestChaos fights in: three voters and a node without a vote, a bucket on an S3 server, HAProxy with room for
// more nodes.
type testbed struct {
	t      testing.TB
	d      *harness.Cluster
	bucket *harness.Bucket
	s3     *proxy.S3   // the layer of faults before its server
	mesh   *proxy.Mesh // lines between the nodes, and from each to the store
	dir    string      // of the run: logs, histories, the report; kept

	// Of the goroutine of the test alone.
	taken   []*harness.Node // under a fault
	claimed []*harness.Node // taken by the fault that is being injected

	asks     *audittrail.Recorder       // of all who write
	absences absences                   // of nodes that were removed while they ran
	active   sync.Map                   // names of the faults that are there → whether each is confined
	members  atomic.Pointer[[]endpoint] // d.nodes as they were last, for other goroutines
}

const (
	// testbedSlots is how many nodes there may be at once.
	testbedSlots = 6
	// testbedGrace and arenaDelay are how long garbage stays: the shortest that a push of a few requests survives.
	testbedGrace = 6 * time.Second
	testbedDelay = 3 * time.Second
	// testbedTrashKeep is how long the trash holds: with the leader's next look at it, now less than the grace and now more.
	testbedTrashKeep = 4 * time.Second
	// testbedUploadTTL is how old an upload becomes that nobody goes on with.
	testbedUploadTTL = 20 * time.Second
)

// newTestbed starts all of it and waits until it is whole.
func newTestbed(t testing.TB, dir string, seed uint64) *testbed {
	t.Helper()
	a := &testbed{t: t, dir: dir, bucket: harness.NewBucket(t), mesh: proxy.NewMesh(), asks: audittrail.NewRecorder()}
	a.s3 = proxy.NewS3(proxy.S3Config{Target: strings.TrimPrefix(a.bucket.Endpoint, "http://"), Seed: seed})
	t.Cleanup(func() {
		if err := errors.Join(a.mesh.Close(), a.s3.Close()); err != nil {
			t.Error(err)
		}
	})
	drain := "1s"
	if *chaosBalanced {
		drain = "2s" // HAProxy needs up to 1.5 s to turn away from a node that drains
	}
	a.d = harness.NewCluster(t, a.bucket, harness.Options{
		InitialNodes: 4, MaxNodes: testbedSlots, DrainDelay: drain, NoAccessLog: true,
		VolumeMiB:   512,
		ClusterYAML: []string{"voters: 3", "log: {size: 1MiB}", "disk: {minfree: 32MiB, ballast: 16MiB}"},
		Env:         []string{"GOMAXPROCS=1"},
		LogDir:      dir, DataDir: filepath.Join(dir, "data"),
		Storage: a.storage, BeforeNodeStart: a.wire,
		ExtraYAML: fmt.Sprintf("gc:\n  unsafeshort: true\n  grace: %v\n  delay: %v\n  uploads: %v\n  orphans: 6s\n  schedule: never\n"+
			"backup:\n  enabled: true\n  schedule: \"@every 10s\"\n  keep: 1\n  keepfor: 8s\naudit:\n  rotate: 5s\ntrash:\n  keep: %v\n"+
			"cache:\n  size: 2MiB\n  minfree: 0\n", // less than the guests pull, and than would lift disk-full above cluster.disk.minfree
			testbedGrace, testbedDelay, testbedUploadTTL, testbedTrashKeep),
	})
	a.route()
	a.d.WaitHealthy(harness.SettleTimeout)
	a.publish()
	return a
}

// endpoint is where other goroutines find a node.
type endpoint struct {
	name, addr, debug, socket, config string
	taken                             bool // it is under a fault
	claims                            int  // how often it was
}

// publish tells other goroutines which nodes there are, where, and which are under a fault.
func (a *testbed) publish() {
	var doors []endpoint
	for _, n := range a.d.Nodes {
		doors = append(doors, endpoint{n.Name, n.Addr, n.DebugAddr, filepath.Join(a.d.DataDir, n.Name, "pontoon.sock"), n.ConfigFile, !a.free(n), n.FaultCount})
	}
	a.members.Store(&doors)
}

// endpoints are the nodes, for any goroutine, as the schedule left them last.
func (a *testbed) endpoints() []endpoint { return *a.members.Load() }

// endpointOf finds a node by its name.
func (a *testbed) endpointOf(name string) (endpoint, bool) {
	for _, d := range a.endpoints() {
		if d.name == name {
			return d, true
		}
	}
	return endpoint{}, false
}

// runFolder is where a run keeps all that it leaves: the folder of that name, or the next in the folder for temporary files.
func runFolder(t testing.TB, named string, seed uint64) string {
	t.Helper()
	dir := named
	for i := 1; named == "" && (i == 1 || used(dir)); i++ {
		dir = filepath.Join(os.TempDir(), fmt.Sprintf("pontoon-chaos-%d", seed))
		if i > 1 {
			dir += fmt.Sprintf("-%d", i)
		}
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		t.Fatal(err)
	}
	if used(dir) { // what its logs say would be judged again, what it holds is in the way
		t.Fatalf("%s holds an earlier run: remove it, or name another by -chaos.dir (DIR of make chaos)", dir)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, "data"), 0o755); err != nil { // another run that began just now has it
		t.Fatal(err)
	}
	return dir
}

// used says whether a run has left something in a folder.
func used(dir string) bool {
	there, err := os.ReadDir(dir)
	return err == nil && slices.ContainsFunc(there, func(e os.DirEntry) bool { return e.Name() == "data" || filepath.Ext(e.Name()) == ".log" })
}

func TestARunHasAFolderOfItsOwn(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var given []string
	for range 3 {
		given = append(given, filepath.Base(runFolder(t, "", 7)))
	}
	if want := []string{"pontoon-chaos-7", "pontoon-chaos-7-2", "pontoon-chaos-7-3"}; !slices.Equal(given, want) {
		t.Errorf("got %q, want %q", given, want)
	}
}
