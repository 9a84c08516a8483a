package drill

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/pontoon-registry/pontoon/blobs/testport"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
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
	noBackups bool
	// staysDown makes a start only write the configuration.
	staysDown bool
}

// lowCPU is the environment of nodes and commands. A run starts thousands of them.
var lowCPU = []string{"GOMAXPROCS=1", "GOGC=400"}

// newSite returns a site that does not run yet. Its processes end with t.
func (r *pairRun) newSite(t *testing.T, name string, nodes int, store, replica volume) *site {
	dir, err := os.MkdirTemp(r.dir, name)
	harness.Must(t, err)
	s := &site{t: t, dir: dir, keys: []*age.X25519Identity{r.keys.original}, recipient: r.keys.offline.Recipient()}
	s.store, s.replica = r.mount(s, "a", store), r.mount(s, "b", replica)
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
storage:
%s
%s
backup: {enabled: %t, keep: 1, keepfor: 0s, verify: {separatedisks: true, separatesites: true},
  encryption: {identityfile: %q, recipients: [%s]}}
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
	store, replica := s.store.config, s.replica.config
	if s.exchanged {
		store, replica = replica, store
	}
	replica = "replica:\n" + replica + "  keepfor: 1s\n  maxdelete: 100"
	if s.noBackups { // A replica needs backups.
		replica = ""
	}
	for _, n := range s.nodes {
		config := fmt.Sprintf(siteConfig, n.Addr, n.DebugAddr, n.Name, s.path(n.Name), s.path("secret"), n.PeerAddr, n.GossipAddr,
			strings.Join(join, ", "), store, replica, !s.noBackups, s.path("backup.key"), s.recipient, s.isStandby)
		harness.ReplaceFile(s.t, n.ConfigFile, config)
	}
}

func isRunning(n *harness.Node) bool { return n.Proc != nil && !n.Proc.Exited() }

// start starts the nodes that do not run, and waits until each has exited or opened its listener.
func (s *site) start() {
	s.configure()
	if s.staysDown {
		return
	}
	for _, n := range s.nodes {
		if !isRunning(n) {
			n.StartAllowingExit()
		}
	}
	for _, n := range s.nodes {
		err := retry(harness.SettleTimeout, func() error {
			if !isRunning(n) {
				return nil
			}
			_, err := harness.HTTPGet("http://"+n.DebugAddr+"/livez", 2*time.Second)
			return err
		})
		harness.Must(s.t, err)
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

// isolate gives the site its own cluster secret, which keeps copied nodes apart from their originals.
func (s *site) isolate() {
	harness.ReplaceFile(s.t, s.path("secret"), harness.DigestOf([]byte(s.dir))+"\n")
}

// cloneDisks replaces the data directories with those of an image.
func (s *site) cloneDisks(image siteImage) {
	for _, n := range s.nodes {
		volume(s.path(n.Name)).replace(s.t, image.data[n.Slot])
	}
}

// whileStopped calls do while the processes that write to the active site's volumes are stopped, so that the call is atomic for them.
func (r *pairRun) whileStopped(do func()) {
	r.active.eachProcess((*harness.Process).Pause)
	defer r.active.eachProcess((*harness.Process).Resume)
	if r.staging != nil {
		r.staging.eachProcess((*harness.Process).Pause)
		defer r.staging.eachProcess((*harness.Process).Resume)
	}
	if r.gateway != nil {
		r.gateway.Server.Pause()
		defer r.gateway.Server.Resume()
	}
	do()
}

// siteImage holds the files of a site at one moment.
type siteImage struct {
	taken   time.Time
	data    []fileTree
	volumes map[volume]fileTree
}

// capture returns the files of the active site.
func (r *pairRun) capture() siteImage {
	s := r.active
	image := siteImage{taken: time.Now(), volumes: map[volume]fileTree{}}
	r.whileStopped(func() {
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
	if choices := recoveryChoice.FindAllSubmatch(out, -1); err != nil && len(choices) > 0 { // Rehearsals receive no pushes.
		return runCLI(n, command+" "+string(choices[len(choices)-1][1]))
	}
	if err != nil {
		err = fmt.Errorf("pontoon %s: %w: %s", command, err, out)
	}
	return strings.ReplaceAll(string(out), " --config "+n.ConfigFile, ""), err
}

// recoveryChoice matches the flag with which a restore keeps the changes of a recovered cluster.
var recoveryChoice = regexp.MustCompile("`(--cluster [^`]*)` to keep the changes")
