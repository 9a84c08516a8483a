package drill

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/testport"
)

// backupKeys holds the nodes' key, the key that replaces it by mistake, and the offline key.
type backupKeys struct{ original, replacement, offline *age.X25519Identity }

func newBackupKeys(t *testing.T) backupKeys {
	generate := func() *age.X25519Identity {
		key, err := age.GenerateX25519Identity()
		harness.Must(t, err)
		return key
	}
	return backupKeys{generate(), generate(), generate()}
}

// site is a group of nodes with its own mount points and key file. Unlike in a harness.Cluster, its nodes may refuse to start.
type site struct {
	t              *testing.T
	dir            string
	nodes          []*harness.Node
	store, replica mountPoint

	// These fields take effect at the next start.
	keys      []*age.X25519Identity
	recipient *age.X25519Recipient
	isStandby bool
	exchanged bool
}

// lowCPU is the environment of nodes and commands. A run starts thousands of them.
var lowCPU = []string{"GOMAXPROCS=1", "GOGC=400"}

// newSite returns a site that does not run yet. Its processes end with t.
func (r *pairRun) newSite(t *testing.T, name string, nodes int, store, replica volume) *site {
	dir, err := os.MkdirTemp(r.dir, name)
	harness.Must(t, err)
	s := &site{t: t, dir: dir, keys: []*age.X25519Identity{r.keys.original}, recipient: r.keys.offline.Recipient()}
	s.store, s.replica = mountPoint{s.path("a"), store}, mountPoint{s.path("b"), replica}
	s.store.show(t, store)
	s.replica.show(t, replica)
	harness.ReplaceFile(t, s.path("secret"), harness.DigestOf([]byte(r.dir))+"\n")
	harness.ReplaceFile(t, s.path("offline.key"), r.keys.offline.String()+"\n")
	for i := range nodes {
		name := fmt.Sprint("node", i+1)
		n := &harness.Node{T: t, Name: name, Slot: i, LogDir: dir, ConfigFile: s.path(name + ".yml"), Env: lowCPU}
		n.Addr, n.DebugAddr = testport.Borrow(t), testport.Borrow(t)
		n.PeerAddr, n.GossipAddr = testport.Borrow(t), testport.Borrow(t)
		s.nodes = append(s.nodes, n)
	}
	t.Cleanup(s.wipe)
	s.configure()
	return s
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

const siteConfig = `version: 0.1
log: {accesslog: {disabled: true}}
http: {addr: %q, debug: {addr: %q}}
cluster: {node: %s, datadir: %q, secretfile: %q, addr: %q, gossip: {addr: %q}, join: [%s], disk: {ballast: 0}}
storage: {filesystem: {rootdirectory: %q, shared: true}}
replica: {filesystem: {rootdirectory: %q, shared: true}, keepfor: 1s, maxdelete: 100}
backup: {keep: 1, keepfor: 0s, encryption: {identityfile: %q, recipients: [%s]}}
standby: {enabled: %t}
gc: {schedule: "@every 3s", unsafeshort: true, grace: 5s, delay: 1s, orphans: 1s, uploads: 10s}
trash: {keep: 0}
`

func (s *site) configure() {
	var keys, join []string
	for _, key := range s.keys {
		keys = append(keys, key.String())
	}
	harness.ReplaceFile(s.t, s.path("backup.key"), strings.Join(keys, "\n")+"\n")
	if len(s.nodes) > 1 {
		for _, n := range s.nodes {
			join = append(join, n.GossipAddr)
		}
	}
	store, replica := s.store.path, s.replica.path
	if s.exchanged {
		store, replica = replica, store
	}
	for _, n := range s.nodes {
		config := fmt.Sprintf(siteConfig, n.Addr, n.DebugAddr, n.Name, s.path(n.Name), s.path("secret"), n.PeerAddr, n.GossipAddr,
			strings.Join(join, ", "), store, replica, s.path("backup.key"), s.recipient, s.isStandby)
		harness.ReplaceFile(s.t, n.ConfigFile, config)
	}
}

func isRunning(n *harness.Node) bool { return n.Proc != nil && !n.Proc.Exited() }

// start starts the nodes that do not run, and waits until each has exited or opened its listener.
func (s *site) start() {
	s.configure()
	for _, n := range s.nodes {
		if !isRunning(n) {
			n.StartAllowingExit()
		}
	}
	for _, n := range s.nodes {
		harness.Eventually(s.t, harness.SettleTimeout, n.Name+" to start", func() error {
			if !isRunning(n) {
				return nil
			}
			_, err := harness.HTTPGet("http://"+n.DebugAddr+"/livez", 2*time.Second)
			return err
		})
	}
}

func (s *site) ready() error {
	for _, n := range s.nodes {
		if !isRunning(n) {
			return fmt.Errorf("%s has exited: %s", n.Name, harness.Tail(n.LogFile(), 3))
		}
		if err := n.Ready(); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) waitReady() {
	s.t.Helper()
	harness.Must(s.t, retry(harness.SettleTimeout, s.ready))
}

func (s *site) eachProcess(do func(*harness.Process)) {
	for _, n := range s.nodes {
		if isRunning(n) {
			do(n.Proc)
		}
	}
}

func (s *site) kill() { s.eachProcess((*harness.Process).Kill) }

func (s *site) restart() {
	s.kill()
	s.start()
}

// wipe kills the nodes and deletes their data directories.
func (s *site) wipe() {
	s.kill()
	for _, n := range s.nodes {
		harness.Must(s.t, os.RemoveAll(s.path(n.Name)))
	}
}

// whileStopped calls do while the site's processes are stopped, so that the call is atomic for the site.
func (s *site) whileStopped(do func()) {
	s.eachProcess((*harness.Process).Pause)
	defer s.eachProcess((*harness.Process).Resume)
	do()
}

// siteImage holds the files of a site at one moment.
type siteImage struct {
	taken   time.Time
	data    []fileTree
	volumes map[volume]fileTree
}

func (s *site) capture() siteImage {
	image := siteImage{taken: time.Now(), volumes: map[volume]fileTree{}}
	s.whileStopped(func() {
		for _, n := range s.nodes {
			image.data = append(image.data, volume(s.path(n.Name)).read(s.t))
		}
		for _, v := range []volume{s.store.volume, s.replica.volume} {
			image.volumes[v] = v.read(s.t)
		}
	})
	return image
}

// retry calls try until it succeeds or the time has passed, and returns its last error. The pauses grow, because many pairs share
// few cores.
func retry(within time.Duration, try func() error) error {
	began := time.Now()
	for pause := 100 * time.Millisecond; ; pause = min(pause*3/2, 2*time.Second) {
		err := try()
		if err == nil || harness.Stalls.Elapsed(began) > within {
			return err
		}
		time.Sleep(pause)
	}
}

// runCLI runs a command on a node. Unlike Node.CLI, it returns the output of a failed command too. It removes the flag
// --config from the suggested commands.
func runCLI(n *harness.Node, command string) (string, error) {
	ctx, cancel := context.WithTimeout(n.T.Context(), harness.SettleTimeout)
	defer cancel()
	args := append(strings.Fields(command), "--config", n.ConfigFile)
	cmd := exec.CommandContext(ctx, harness.Binary(n.T), args...)
	cmd.Env = append(os.Environ(), lowCPU...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("pontoon %s: %w: %s", command, err, out)
	}
	return strings.ReplaceAll(string(out), " --config "+n.ConfigFile, ""), err
}

// siteStatus is the output of `pontoon status -o json`.
type siteStatus struct {
	requested time.Time

	Node struct {
		Checks []struct{ Detail string }
	}
	Cluster struct{ ID string }
	Store   struct{ Problem string }
	Advice  []string
	Jobs    []struct {
		Name     string
		Problems []struct{ Message, Advice string }
	}
	Protection struct {
		Losses     []lossClaim
		LostImages []string
	}
}

// lossClaim is what the status says about one kind of loss.
type lossClaim struct {
	Kind, AtRisk, Detail, Advice string
	Survivable                   bool
}

// status returns the status of a random node. If that node does not respond, the result has the error as its only advice.
func (r *pairRun) status() siteStatus {
	n := r.active.nodes[time.Now().UnixMilli()%int64(len(r.active.nodes))]
	status := siteStatus{requested: time.Now()}
	if !isRunning(n) {
		status.Advice = []string{harness.Tail(n.LogFile(), 2)}
		return status
	}
	out, _ := runCLI(n, "status -o json") // The command also fails if the node is only not ready.
	_, object, _ := strings.Cut(out, "{")
	if err := json.NewDecoder(strings.NewReader("{" + object)).Decode(&status); err != nil {
		status.Advice = []string{out}
	}
	return status
}

func (s siteStatus) claim(kind string) lossClaim {
	for _, claim := range s.Protection.Losses {
		if claim.Kind == kind {
			return claim
		}
	}
	return lossClaim{Kind: kind, Detail: "the status does not list this loss"}
}

// problems returns each problem together with its advice.
func (s siteStatus) problems() (all []string) {
	for _, check := range s.Node.Checks {
		if check.Detail != "" {
			all = append(all, check.Detail)
		}
	}
	if s.Store.Problem != "" {
		all = append(all, s.Store.Problem)
	}
	for _, job := range s.Jobs {
		for _, p := range job.Problems {
			all = append(all, fmt.Sprintf("job %s: %s: %s", job.Name, p.Message, p.Advice))
		}
	}
	return append(slices.Compact(all), s.unsurvivable()...)
}

func (s siteStatus) unsurvivable() (all []string) {
	for _, kind := range lossKinds {
		if claim := s.claim(kind); !claim.Survivable {
			all = append(all, fmt.Sprintf("loss of %s: %s: %s", kind, claim.Detail, claim.Advice))
		}
	}
	return all
}
