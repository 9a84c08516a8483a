package e2e

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

// TestDoctorReportsExactlyTheRealProblems verifies that doctor reports each injected problem and no other. Each step
// also shows that the previous problem is no longer reported.
func TestDoctorReportsExactlyTheRealProblems(t *testing.T) {
	t.Parallel()
	w := newDoctorCluster(t)
	w.Nodes[0].ExpectDiagnosis()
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

func (w *doctorCluster) skew() {
	set := func(offset time.Duration) {
		harness.Eventually(w.T, time.Minute, "the clock to be set", func() error { return w.Nodes[1].Faults.SetClockOffset(w.T.Context(), offset) })
	}
	set(-20 * time.Second)
	w.Nodes[0].ExpectDiagnosis("warning clock node2 is 20s behind the clock of node", "warning clock node2 is .* behind the clock of the store")
	set(5 * time.Minute) // the skewed node is named even when doctor runs on it
	w.Nodes[1].ExpectDiagnosis("problem clock node2 is 5m0s ahead of the clock of node", "problem clock node2 is .* ahead of the clock of the store")
	set(0)
}

func (w *doctorCluster) badBucket() {
	w.allowAllBut("s3:AbortMultipartUpload")
	w.Nodes[0].ExpectDiagnosis("problem store node1,node2,node3 .*allow s3:AbortMultipartUpload")
	w.allowAllBut("")
	w.expires.Store(true)
	w.Nodes[0].ExpectDiagnosis(`problem bucket node1,node2,node3 lifecycle rule "thrift".* LOST`)
	w.expires.Store(false)
}

func (w *doctorCluster) expiringCertificate() {
	n := w.Nodes[2]
	w.certify(n, 48*time.Hour)
	n.Proc.Signal(syscall.SIGHUP)
	w.Nodes[0].ExpectDiagnosis("problem certificate node3 .*expires in 48h.*renew it")
	w.certify(n, 80*24*time.Hour)
	n.Proc.Signal(syscall.SIGHUP)
}

func (w *doctorCluster) changedConfiguration() {
	n := w.Nodes[2]
	n.EditConfig("cluster:\n", "gc: {untaged: true}\ncluster:\n")
	w.Nodes[0].ExpectDiagnosis("problem config node3 the node would fail to start: .*gc.untaged")
	n.EditConfig("untaged", "untagged")
	w.Nodes[0].ExpectDiagnosis("warning config node3 changed since the node started.*gc.untagged")
	n.Proc.Kill()
	n.Start()
	n.WaitReady()
	w.Nodes[0].ExpectDiagnosis(`warning config  gc.untagged is "false" on node1,node2, "true" on node3`)
	n.EditConfig("gc: {untagged: true}\n", "")
}

func (w *doctorCluster) fullDisk() {
	if !w.mounts {
		w.T.Log("NOT RUN: no disk is filled, since nothing can be mounted here")
		return
	}
	n := w.Nodes[2]
	n.Proc.AllowExit()
	harness.MustFillDisk(w.T, w.dataOf(n), 10<<20)
	w.Nodes[0].ExpectDiagnosis("problem disk node3 disk full", "problem node node3 not ready: disk full", "?warning config .*gc.untagged",
		"?warning quorum .*node3 has too little disk space")
	n.Proc.Kill()
	harness.MustFillDisk(w.T, w.dataOf(n), 1<<20)
	n.Start()
	waitNotReady(n, time.Minute, "disk full")
	n.ExpectDiagnosis("problem disk node3 disk full", "warning node node3 cannot run checks now")
	n.Proc.Kill()
	harness.MustUnfillDisk(w.T, w.dataOf(n))
}

func (w *doctorCluster) stoppedNodes() {
	const stopped = "problem node node3 .*no node runs here"
	n := w.Nodes[2]
	n.Proc.Kill()
	w.Nodes[0].ExpectDiagnosis("problem node node3 does not respond.*cluster remove", "warning quorum  3 voters, only 0 more may fail")
	n.ExpectDiagnosis(stopped)

	squatter, err := net.Listen("tcp", n.PeerAddr)
	if err != nil {
		w.T.Fatal(err)
	}
	w.certify(n, 48*time.Hour)
	n.ExpectDiagnosis(stopped, `problem network node3 .*\(cluster.addr\) is in use`, "problem certificate node3 .*expires in 48h")
	w.certify(n, 80*24*time.Hour)
	squatter.Close()

	if os.Chown(w.dataOf(n), 65532, 65532) == nil { // that user cannot access the test's files
		n.ExpectDiagnosis(stopped, "warning config node3 .*is not readable by", "problem fsync node3 .*permission denied")
		if err := os.Chown(w.dataOf(n), 0, 0); err != nil {
			w.T.Fatal(err)
		}
	}

	w.Nodes[1].Proc.Kill()
	w.Nodes[0].ExpectDiagnosis("problem node node2 does not respond", "problem node node3 does not respond", "problem quorum  node1 cannot reach a majority",
		"?problem node node1 not ready")

	if err := harness.RunCommand("find", w.dataOf(n), "-mindepth", "1", "-delete"); err != nil {
		w.T.Fatal(err)
	}
	const lost = "problem data node3 .*the data directory was lost"
	n.ExpectDiagnosis(stopped, lost, "problem network node3 TCP "+w.Nodes[1].GossipAddr+" refuses")
	if made, err := os.ReadDir(w.dataOf(n)); err != nil || len(made) > 0 {
		w.T.Errorf("doctor created %v in the data directory: %v", made, err)
	}
	n.Start() // it finds no majority to join
	n.ExpectDiagnosis(lost, "problem node node3 not ready")
}

// TestDoctorFlagsNoPortOfWipedNodes verifies that doctor reports no closed port for wiped nodes, whose old IDs gossip
// still lists at the same addresses.
func TestDoctorFlagsNoPortOfWipedNodes(t *testing.T) {
	t.Parallel()
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{})
	left, emptied := d.Nodes[0], d.Nodes[1:]
	for _, n := range emptied {
		n.Proc.Kill()
	}
	for _, n := range emptied {
		if err := os.RemoveAll(filepath.Join(d.DataDir, n.Name)); err != nil {
			t.Fatal(err)
		}
		n.Start()
	}
	for range 3 {
		emptied[0].ExpectDiagnosis("problem node node2 not ready", `?\w+ (data|network)`)
		if said := strings.Join(emptied[0].Doctor(), "\n"); strings.Contains(said, "to node2") {
			t.Fatalf("no port is closed, but doctor reports:\n%s", said)
		}
	}
	const silent = " does not respond.*new, empty node.*on its host$"
	left.ExpectDiagnosis("problem node node2"+silent, "problem node node3"+silent, "problem quorum", "?problem node node1 not ready")
	out, _ := exec.CommandContext(t.Context(), harness.Binary(t), "cluster", "recover", "--config", left.ConfigFile).CombinedOutput()
	if !strings.Contains(string(out), "stop the node first") {
		t.Errorf("recover on a running node: %s", out)
	}
}

// TestDoctorFindsAClosedPort verifies that doctor detects blocked ports. This includes ports that block only new
// connections, which a cluster does not notice until its next restart.
func TestDoctorFindsAClosedPort(t *testing.T) {
	t.Parallel()
	if !testnet.Supported(t) {
		t.Log("NOT RUN: no network namespaces here, or no iptables in them (root and CAP_NET_ADMIN)")
		return
	}
	w := newNetwork(t)
	w.acked.end()
	one, three := w.d.Nodes[0], w.d.Nodes[2]
	one.ExpectDiagnosis()
	port := func(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }
	w.s.DropIncoming("node3", "-s", w.s.Addrs["node2"], "-p", "tcp", "--syn", "--dport", port(three.PeerAddr))
	w.s.DropIncoming("node1", "-s", w.s.Addrs["node2"], "-p", "tcp", "--syn", "--dport", port(one.GossipAddr))
	w.s.DropIncoming("node3", "-s", w.s.Addrs["node1"], "-p", "udp")
	one.ExpectDiagnosis("problem network node2 to node3: TCP "+three.PeerAddr, "problem network node2 to node1: TCP "+one.GossipAddr,
		"problem network node1 to node3: UDP "+three.GossipAddr, "problem network node3 to node1: UDP "+one.GossipAddr, "?warning quorum")
}
