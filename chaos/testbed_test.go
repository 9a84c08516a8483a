package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/audittrail"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// testbed is the environment of TestChaos: three voters and a non-voter, a bucket on an S3 server, and HAProxy with slots
// for more nodes. The nodes require TLS and a login.
type testbed struct {
	t       testing.TB
	cluster *harness.Cluster
	bucket  *harness.Bucket  // of the first store
	stores  []faultyStore    // one, or one for each region
	regions *harness.Regions // nil without regions
	copies  copyChecker
	mesh    *proxy.Mesh   // proxies between the nodes, and from each node to the store
	dir     string        // holds the logs, the history and the report
	replica *replicaStore // nil unless a fault needs it

	security security
	robot    harness.Account // has the same permissions as pushUser

	// Only the test's goroutine uses taken and claimed.
	taken   []*harness.Node // nodes under a fault
	claimed []*harness.Node // nodes of the fault that is being injected

	requests *audittrail.Recorder       // all write requests
	absences absences                   // periods in which running nodes were removed
	active   sync.Map                   // names of the active faults → whether each is confined
	members  atomic.Pointer[[]endpoint] // a snapshot of cluster.Nodes for other goroutines
}

const (
	// testbedSlots is the maximum number of nodes.
	testbedSlots = 6
	// testbedDelay is the shortest gc.delay that a push of a few requests survives.
	testbedDelay = 3 * time.Second
	// testbedTrashKeep is chosen so that, including the leader's polling, trash sometimes expires before the grace period
	// and sometimes after.
	testbedTrashKeep = 4 * time.Second
	// testbedUploadTTL is the age at which an idle upload expires.
	testbedUploadTTL = 20 * time.Second
)

// testbedGrace returns the shortest gc.grace that a push of a few requests survives.
func testbedGrace() time.Duration {
	if hasRegions() {
		return 20 * time.Second
	}
	return 6 * time.Second
}

// newTestbed starts a testbed and waits until the cluster is healthy.
func newTestbed(t testing.TB, dir string, seed uint64, kinds []fault) *testbed {
	t.Helper()
	a := &testbed{t: t, dir: dir, mesh: proxy.NewMesh(), requests: audittrail.NewRecorder()}
	a.startStores(seed)
	t.Cleanup(func() { harness.Must(t, a.mesh.Close()) })
	a.security = newSecurity(t)
	var replicaYAML string
	if slices.ContainsFunc(kinds, func(f fault) bool { return f.replica }) {
		a.replica = newReplicaStore(t, dir)
		replicaYAML = a.replica.yaml()
	}
	drain := "1s"
	if *chaosBalanced {
		drain = "2s" // HAProxy needs up to 1.5 s to stop using a draining node
	}
	var addRegions func(*harness.Cluster)
	if hasRegionStores() {
		addRegions = harness.AddRegions
	}
	a.cluster = harness.NewCluster(t, a.bucket, harness.Options{
		InitialNodes: 4, MaxNodes: testbedSlots, DrainDelay: drain, NoAccessLog: true, Regional: hasRegions(),
		VolumeMiB: 512, TLS: true, Certificate: a.security.certificate,
		ClusterYAML: []string{"voters: 3", "log: {size: 1MiB}", "disk: {minfree: 32MiB, ballast: 16MiB}"},
		Env:         []string{"GOMAXPROCS=1", "REGISTRY_HTTP_PROXYPROTOCOL_TRUSTED=[127.0.0.1/32]"},
		LogDir:      dir, DataDir: filepath.Join(dir, "data"),
		Storage: a.storage, BeforeNodeStart: a.connect, BeforeReady: addRegions,
		ExtraYAML: a.security.yaml + harness.LoopbackEgressConfig + replicaYAML + fmt.Sprintf(
			"gc:\n  unsafeshort: true\n  grace: %v\n  delay: %v\n  uploads: %v\n  orphans: 6s\n  schedule: never\n"+
				"backup:\n  enabled: true\n  schedule: \"@every 10s\"\n  keep: 1\n  keepfor: 8s\n  verify: {interval: 30s}\n"+
				"audit:\n  rotate: 5s\ntrash:\n  keep: %v\n"+
				"cache:\n  size: 2MiB\n  minfree: 0\n", // below the working set, and too small to free cluster.disk.minfree on a full disk
			testbedGrace(), testbedDelay, testbedUploadTTL, testbedTrashKeep),
	})
	a.route()
	a.cluster.WaitHealthy(harness.SettleTimeout)
	if hasRegions() {
		harness.Must(t, a.cluster.AwaitPlacement())
	}
	harness.Must(t, a.cluster.Nodes[0].ApplyFirstRules(accessFile))
	a.robot = a.cluster.Nodes[0].RotateRobot("ci")
	a.publish()
	return a
}

// endpoint is a snapshot of a node's addresses and fault status, for other goroutines.
type endpoint struct {
	name, addr, debug, socket, config string
	taken                             bool // the node is under a fault
	claims                            int  // how often it has been under a fault
}

// publish updates the snapshot of the nodes that other goroutines use.
func (a *testbed) publish() {
	var endpoints []endpoint
	for _, n := range a.cluster.Nodes {
		endpoints = append(endpoints, endpoint{n.Name, n.Addr, n.DebugAddr, filepath.Join(a.cluster.DataDir, n.Name, "pontoon.sock"), n.ConfigFile, !a.isFree(n), n.FaultCount})
	}
	a.members.Store(&endpoints)
}

// endpoints returns the last published snapshot. It is safe for concurrent use.
func (a *testbed) endpoints() []endpoint { return *a.members.Load() }

// endpointOf returns the endpoint of the named node.
func (a *testbed) endpointOf(name string) (endpoint, bool) {
	for _, d := range a.endpoints() {
		if d.name == name {
			return d, true
		}
	}
	return endpoint{}, false
}

// createRunDir creates the directory for a run's files: the named one, or the next unused one in the temporary directory.
func createRunDir(t testing.TB, named string, seed uint64) string {
	t.Helper()
	dir := named
	for i := 1; named == "" && (i == 1 || holdsEarlierRun(dir)); i++ {
		dir = filepath.Join(os.TempDir(), fmt.Sprintf("pontoon-chaos-%d", seed))
		if i > 1 {
			dir += fmt.Sprintf("-%d", i)
		}
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		t.Fatal(err)
	}
	if holdsEarlierRun(dir) { // old logs would be evaluated again, and old data would interfere
		t.Fatalf("%s holds an earlier run: remove it, or name another by -chaos.dir (DIR of make chaos)", dir)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, "data"), 0o755); err != nil { // fails if a concurrent run has just taken it
		t.Fatal(err)
	}
	return dir
}

// holdsEarlierRun reports whether a directory holds the files of an earlier run.
func holdsEarlierRun(dir string) bool {
	there, err := os.ReadDir(dir)
	return err == nil && slices.ContainsFunc(there, func(e os.DirEntry) bool { return e.Name() == "data" || filepath.Ext(e.Name()) == ".log" })
}

func TestEachRunHasItsOwnFolder(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var given []string
	for range 3 {
		given = append(given, filepath.Base(createRunDir(t, "", 7)))
	}
	if want := []string{"pontoon-chaos-7", "pontoon-chaos-7-2", "pontoon-chaos-7-3"}; !slices.Equal(given, want) {
		t.Errorf("got %q, want %q", given, want)
	}
}
