package chaos

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestDoctorFindsEachAilmentAndNothingElse. Each step also shows that the one before it is not reported any more.
func TestDoctorFindsEachAilmentAndNothingElse(t *testing.T) {
	t.Parallel()
	w := newWard(t)
	w.nodes[0].diagnosed()
	w.skew()
	w.badBucket()
	w.expiringCertificate()
	w.changedConfiguration()
	w.fullDisk()
	w.stoppedNodes()
	if left := w.leftovers(); len(left) > 0 {
		t.Errorf("doctor has left %q", left)
	}
}

func (w *ward) skew() {
	set := func(offset time.Duration) {
		eventually(w.t, time.Minute, "the clock to be set", func() error { return w.nodes[1].points.clock(w.t.Context(), offset) })
	}
	set(-20 * time.Second)
	w.nodes[0].diagnosed("warning clock node2 is 20s behind the clock of node", "warning clock node2 is .* behind the clock of the store")
	set(5 * time.Minute) // asked itself, it is still the one that is named
	w.nodes[1].diagnosed("problem clock node2 is 5m0s ahead of the clock of node", "problem clock node2 is .* ahead of the clock of the store")
	set(0)
}

func (w *ward) badBucket() {
	w.allowAllBut("s3:AbortMultipartUpload")
	w.nodes[0].diagnosed("problem store node1,node2,node3 .*allow s3:AbortMultipartUpload")
	w.allowAllBut("")
	w.expires.Store(true)
	w.nodes[0].diagnosed(`problem bucket node1,node2,node3 lifecycle rule "thrift".* LOST`)
	w.expires.Store(false)
}

func (w *ward) expiringCertificate() {
	n := w.nodes[2]
	w.certify(n, 48*time.Hour)
	n.proc.signal(syscall.SIGHUP)
	w.nodes[0].diagnosed("problem certificate node3 .*expires in 48h.*renew it")
	w.certify(n, 80*24*time.Hour)
	n.proc.signal(syscall.SIGHUP)
}

func (w *ward) changedConfiguration() {
	n := w.nodes[2]
	n.reconfigure("cluster:\n", "gc: {untaged: true}\ncluster:\n")
	w.nodes[0].diagnosed("problem config node3 the node would fail to start: .*gc.untaged")
	n.reconfigure("untaged", "untagged")
	w.nodes[0].diagnosed("warning config node3 changed since the node started.*gc.untagged")
	n.proc.kill()
	n.start()
	n.waitReady()
	w.nodes[0].diagnosed(`warning config  gc.untagged is "false" on node1,node2, "true" on node3`)
	n.reconfigure("gc: {untagged: true}\n", "")
}

func (w *ward) fullDisk() {
	if !w.mounts {
		w.t.Log("NOT RUN: no disk is filled, since nothing can be mounted here")
		return
	}
	n := w.nodes[2]
	n.proc.mayEnd()
	mustFill(w.t, w.dataOf(n), 10<<20)
	w.nodes[0].diagnosed("problem disk node3 disk full", "problem node node3 not ready: disk full", "?warning config .*gc.untagged")
	n.proc.kill()
	mustFill(w.t, w.dataOf(n), 1<<20)
	n.start()
	n.says(time.Minute, "disk full")
	n.diagnosed("problem disk node3 disk full", "warning node node3 cannot run checks now")
	n.proc.kill()
	empty(w.t, w.dataOf(n))
}

func (w *ward) stoppedNodes() {
	const stopped = "problem node node3 .*no node runs here"
	n := w.nodes[2]
	n.proc.kill()
	w.nodes[0].diagnosed("problem node node3 does not respond.*cluster remove", "warning quorum  3 voters, only 0 more may fail")
	n.diagnosed(stopped)

	squatter, err := net.Listen("tcp", n.peer)
	if err != nil {
		w.t.Fatal(err)
	}
	w.certify(n, 48*time.Hour)
	n.diagnosed(stopped, `problem network node3 .*\(cluster.addr\) is in use`, "problem certificate node3 .*expires in 48h")
	w.certify(n, 80*24*time.Hour)
	squatter.Close()

	if os.Chown(w.dataOf(n), 65532, 65532) == nil { // the test's folders and files are closed to that user
		n.diagnosed(stopped, "warning config node3 .*is not readable by", "problem fsync node3 .*permission denied")
		if err := os.Chown(w.dataOf(n), 0, 0); err != nil {
			w.t.Fatal(err)
		}
	}

	w.nodes[1].proc.kill()
	w.nodes[0].diagnosed("problem node node2 does not respond", "problem node node3 does not respond", "problem quorum  node1 cannot reach a majority",
		"?problem node node1 not ready")

	if err := run("find", w.dataOf(n), "-mindepth", "1", "-delete"); err != nil {
		w.t.Fatal(err)
	}
	const lost = "problem data node3 .*the data directory was lost"
	n.diagnosed(stopped, lost, "problem network node3 TCP "+w.nodes[1].gossip+" refuses")
	if made, err := os.ReadDir(w.dataOf(n)); err != nil || len(made) > 0 {
		w.t.Errorf("doctor has made %v in the data directory: %v", made, err)
	}
	n.start() // it finds no majority to join
	n.diagnosed(lost, "problem node node3 not ready")
}

// TestDoctorBlamesNoPortForEmptiedNodes, whose old ids gossip still lists at their addresses.
func TestDoctorBlamesNoPortForEmptiedNodes(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, newDirectory(t), options{})
	left, emptied := d.nodes[0], d.nodes[1:]
	for _, n := range emptied {
		n.proc.kill()
	}
	for _, n := range emptied {
		if err := os.RemoveAll(filepath.Join(d.data, n.name)); err != nil {
			t.Fatal(err)
		}
		n.start()
	}
	for range 3 {
		emptied[0].diagnosed("problem node node2 not ready", `?\w+ (data|network)`)
		if said := strings.Join(emptied[0].diagnosis(), "\n"); strings.Contains(said, "to node2") {
			t.Fatalf("no port is closed, but doctor says:\n%s", said)
		}
	}
	const silent = " does not respond.*new, empty node.*on its host$"
	left.diagnosed("problem node node2"+silent, "problem node node3"+silent, "problem quorum", "?problem node node1 not ready")
	out, _ := exec.CommandContext(t.Context(), pontoon(t), "cluster", "recover", "--config", left.config).CombinedOutput()
	if !strings.Contains(string(out), "stop the node first") {
		t.Errorf("recover on a node that runs: %s", out)
	}
}

// TestDoctorFindsAClosedPort, also one that is closed only to new connections, with which a cluster runs until its next restart.
func TestDoctorFindsAClosedPort(t *testing.T) {
	t.Parallel()
	if !mayIsolate(t) {
		t.Log("NOT RUN: no network namespaces here, or no iptables in them (root and CAP_NET_ADMIN)")
		return
	}
	w := newNetwork(t)
	w.pledges.end()
	one, three := w.d.nodes[0], w.d.nodes[2]
	one.diagnosed()
	port := func(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }
	w.s.drop("node3", "-s", w.s.addrs["node2"], "-p", "tcp", "--syn", "--dport", port(three.peer))
	w.s.drop("node1", "-s", w.s.addrs["node2"], "-p", "tcp", "--syn", "--dport", port(one.gossip))
	w.s.drop("node3", "-s", w.s.addrs["node1"], "-p", "udp")
	one.diagnosed("problem network node2 to node3: TCP "+three.peer, "problem network node2 to node1: TCP "+one.gossip,
		"problem network node1 to node3: UDP "+three.gossip, "problem network node3 to node1: UDP "+one.gossip, "?warning quorum")
}

func TestDoctorCopesWithTheReleaseBefore(t *testing.T) {
	t.Parallel()
	if *firstRelease == "" {
		t.Log("NOT RUN: it needs -chaos.first=<the oldest release>")
		return
	}
	layers := newDirectory(t)
	d := newDeployment(t, layers, options{before: func(d *deployment) {
		for _, n := range d.nodes {
			n.binary = *firstRelease
		}
	}})
	d.nodes[2].proc.kill()
	d.nodes[2].binary = ""
	d.nodes[2].start()
	d.nodes[2].waitReady()
	d.nodes[2].diagnosed("warning node node1,node2 release .* cannot run these checks")
	d.nodes[1].proc.kill()
	d.nodes[0].diagnosed("warning node node1 release .* cannot run these checks", "problem node node2 does not respond", "warning quorum",
		"problem network node1 TCP ("+d.nodes[1].peer+"|"+d.nodes[1].gossip+") refuses")
	if left, _ := filepath.Glob(filepath.Join(layers.root, ".probe*")); len(left) > 0 {
		t.Errorf("doctor has left %q", left)
	}
}

// TestDoctorEndsInTimeWhateverHangs: first the store and another node, then the node here as well.
func TestDoctorEndsInTimeWhateverHangs(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	d := newDeployment(t, b, options{})
	b.server.pause()
	d.nodes[1].proc.pause()
	for _, n := range d.nodes[:2] {
		began := time.Now()
		said := strings.Join(n.diagnosis(), "\n")
		took := time.Since(began)
		t.Logf("on %s, after %v:\n%s", n.name, took, said)
		if took > 30*time.Second || strings.Contains(said, "to node2") ||
			!regexp.MustCompile("(?s)problem node node2 does not respond.*problem store "+n.name).MatchString(said) {
			t.Error("expected the node and the store within 30s, and no port blamed for a frozen process")
		}
	}
}
