package perf

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/chaos/bench"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// comparisonSetup is the configuration that all servers of a comparison share.
type comparisonSetup struct {
	what       string // appended to the titles of loads
	s3, azure  bool   // otherwise each server uses a directory
	cache, tls bool
	inMemory   bool // keep the peers' files in memory if possible, since deleting them from disk can take minutes
	login      bool // require a login, and write the access log and the audit log
	harbor     bool // compare with the running Harbor instead of the other peers
	// link applies to the connections to the S3 server during pulls, and during the turns of real clients.
	link proxy.Mode
}

// comparison is a set of servers that are compared. They start when the first selected load runs.
type comparison struct {
	comparisonSetup
	t    *testing.T
	name string
	only *regexp.Regexp

	logs        string
	certificate string          // path of the certificate and key without .crt and .key; empty without TLS
	caFile      string          // empty without TLS
	trust       *tls.Config     // nil without TLS
	store       *harness.Bucket // nil without S3
	accessLog   string          // the S3 server's access log
	line        *proxy.Line     // proxy in front of the S3 server, or nil
	azurite     blobstest.AzureServer
	registries  []*contender // Pontoon, distribution, zot, and the other release
	s3Alone     *contender   // nil without S3
	uncached    *contender   // three more nodes without a cache, started on demand
	layers      map[int64]*bench.Layer
}

// otherRelease is the name of the cluster that runs PEER_PONTOON.
const otherRelease = "other release"

// contender is one server in a comparison, or the three Pontoon nodes.
type contender struct {
	name, absent string
	addrs        []string
	client       *bench.Client
	root         string // the directory of its files or its bucket
	bucket       string
	cluster      *harness.Cluster          // nil for other servers than Pontoon
	processes    func() []*harness.Process // current and exited processes
	pids         []string                  // IDs of the processes at the start; set only for Pontoon and Harbor
	restart      func()
	balancer     string                 // address of its HAProxy, started on demand
	layers       map[int64]*bench.Layer // the last layer pushed, by size
}

// compare runs a load if it is selected, and reports the result immediately.
func (h *comparison) compare(name string, load func() bench.Load) {
	if name = "compare/" + h.name + "/" + name; !h.only.MatchString(name) {
		return
	}
	if h.registries == nil {
		h.start()
	}
	l := load()
	l.Name, l.Title = name, l.Title+", "+h.what
	if !h.harbor { // the harness does not own Harbor's processes
		l.Figures = append(l.Figures, bench.CPUTime())
	}
	result := l.Run(h.t.Context(), *benchRounds)
	h.t.Log(result)
	if ours := result.Sides[0]; ours.Failure != "" {
		h.t.Errorf("%s: %s", name, ours.Failure)
	}
	compared.Results = append(compared.Results, result)
	if *benchJSON != "" {
		harness.Must(h.t, compared.Save(*benchJSON))
	}
}

func (h *comparison) start() {
	t := h.t
	h.logs, h.layers = harness.LogDir(t), map[int64]*bench.Layer{}
	if h.tls {
		ca := harness.NewCA(t)
		ca.Sign("door", &x509.Certificate{SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
			KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
		h.certificate, h.trust = filepath.Join(ca.Dir, "door"), &tls.Config{RootCAs: x509.NewCertPool()}
		h.trust.RootCAs.AddCert(ca.Cert)
		h.caFile = filepath.Join(ca.Dir, "ca.crt")
	}
	if h.s3 {
		h.startS3()
	}
	if h.azure {
		h.azurite = blobstest.StartAzurite(t)
	}
	ours := h.startNodes(bench.Pontoon, "layers", h.cache)
	h.registries = []*contender{ours}
	if h.harbor {
		robot := ours.leader().IssueCredential("ci", "robot", "create", "ci", "--role", "developer", "--repositories", "bench/**")
		ours.client.Authorization = robot.BasicAuth()
		h.registries = append(h.registries, h.harborContender())
	} else {
		h.registries = append(h.registries, h.startPeer(bench.Distribution, harness.PeerDistribution, "/v2/", bench.Peer.Distribution))
	}
	if !h.azure && !h.harbor {
		h.registries = append(h.registries, h.startPeer(bench.Zot, harness.PeerZot, "/v2/", bench.Peer.Zot))
	}
	if peerPontoon != "" && !h.harbor {
		h.registries = append(h.registries, h.startNodes(otherRelease, "other-release", h.cache))
	}
	for _, e := range h.registries {
		h.warmUp(e)
	}
}

// warmUp sends a contender's first requests, which create its connections and directories.
func (h *comparison) warmUp(e *contender) {
	for i := 0; i < 6 && e.absent == ""; i++ {
		if w := bench.Once(h.t.Context(), 1, e.client.SmallPushes(h.layer(smallLayer))); w.Err != nil {
			h.t.Fatalf("first push to %s: %v", e.name, w.Err)
		}
	}
	if h.login && e.absent == "" {
		anonymous := bench.NewClient(h.trust, e.addrs...)
		defer anonymous.Close()
		if anonymous.Answers(h.t.Context(), "/v2/") == nil {
			h.t.Fatalf("%s does not require a login", e.name)
		}
	}
}

// benchUser is the account of all clients in a comparison with a login.
var benchUser = harness.User("bench")

// limitLink applies the comparison's link to the S3 server until restore is called. Preparations run without it, or the
// peers' pushes would be slow.
func (h *comparison) limitLink() (restore func()) {
	if h.line == nil {
		return func() {}
	}
	h.line.Set(h.link)
	return func() { h.line.Set(proxy.Mode{}) }
}

func (h *comparison) enter(name string, trust *tls.Config, addrs ...string) *contender {
	e := &contender{name: name, addrs: addrs, client: bench.NewClient(trust, addrs...), layers: map[int64]*bench.Layer{}}
	if h.login {
		e.client.Authorization = benchUser.BasicAuth()
	}
	h.t.Cleanup(e.client.Close)
	return e
}

// place gives a contender a directory or a bucket.
func (h *comparison) place(e *contender, bucket string) {
	const memory = "/dev/shm"
	var room syscall.Statfs_t
	switch {
	case h.s3:
		e.bucket, e.root = bucket, filepath.Join(h.store.Root, bucket)
		harness.Must(h.t, os.MkdirAll(e.root, 0o755))
	case h.inMemory && syscall.Statfs(memory, &room) == nil && int64(room.Bavail)*int64(room.Bsize) > gib:
		root, err := os.MkdirTemp(memory, "pontoon-chaos-")
		harness.Must(h.t, err)
		h.t.Cleanup(func() { os.RemoveAll(root) })
		e.root = root
	default:
		e.root = h.t.TempDir()
	}
}

func (h *comparison) startS3() {
	h.accessLog = filepath.Join(h.logs, "s3-access.log")
	h.store = harness.NewBucketOn(h.t, s3Program(h.t), "VGW_ACCESS_LOG="+h.accessLog)
	addr := strings.TrimPrefix(h.store.Endpoint, "http://")
	if h.link != (proxy.Mode{}) {
		h.line = harness.NewLine(h.t, addr, proxy.Mode{})
		addr = h.line.Addr()
		h.store.Endpoint = "http://" + addr
		h.store.Client = s3.New(h.store.Client.Options(), func(o *s3.Options) { o.BaseEndpoint = &h.store.Endpoint })
	}
	h.s3Alone = h.enter("S3 alone", nil, addr)
	h.s3Alone.processes = func() []*harness.Process { return nil }
	h.place(h.s3Alone, "plain")
}

// startNodes starts a cluster. With S3, it stores its layers in the given bucket.
func (h *comparison) startNodes(name, bucket string, cache bool) *contender {
	// HAProxy needs 1.25 s to notice that a node drains.
	o := harness.Options{NoAccessLog: !h.login, DrainDelay: "2s", TLS: h.tls, Certificate: h.certificate}
	if cache {
		o.ExtraYAML = "cache: {size: 8GiB}\n"
	}
	if name == otherRelease {
		o.BeforeNodeStart = func(n *harness.Node) { n.Binary = peerPontoon }
	}
	var over harness.Store
	var storage contender
	switch {
	case h.azure:
		over = azureContainer(h.azurite.WithContainer(h.t, "pontoon-"+bucket))
	case h.s3:
		h.place(&storage, bucket)
		over = &harness.Bucket{Endpoint: h.store.Endpoint, Name: bucket}
	default:
		storage.root = h.t.TempDir()
		over = &harness.Directory{Root: storage.root}
	}
	var d *harness.Cluster
	if h.login {
		d = harness.NewAuthCluster(h.t, over, o, benchUser.Name).Cluster
	} else {
		d = harness.NewCluster(h.t, over, o)
	}
	e := h.enter(name, h.trust, d.Addrs()...)
	e.cluster, e.root, e.bucket = d, storage.root, storage.bucket
	for _, n := range d.Nodes {
		e.pids = append(e.pids, strconv.Itoa(n.Proc.Cmd.Process.Pid))
	}
	e.balancer, e.restart = d.BalancerAddr, func() { d.RollingRestart(d.WaitBalanced) }
	e.processes = func() (all []*harness.Process) {
		for _, n := range d.Nodes {
			all = append(append(all, n.EarlierProcs...), n.Proc)
		}
		return all
	}
	return e
}

// startPeer starts a peer and waits until it responds at path. If program is empty, the peer is marked as missing.
func (h *comparison) startPeer(name, program, path string, configure func(bench.Peer) ([]string, error)) *contender {
	if program == "" {
		return &contender{name: name, absent: "missing"}
	}
	e := h.enter(name, h.trust, harness.FreeAddr(h.t))
	h.place(e, name)
	p := bench.Peer{Addr: e.addrs[0], Dir: h.t.TempDir(), Root: e.root, Certificate: h.certificate}
	if h.s3 {
		p.Bucket = &bench.Bucket{Endpoint: h.store.Endpoint, Name: e.bucket, AccessKey: harness.AccessKey, SecretKey: harness.SecretKey}
	}
	if h.azure {
		p.Azure = azureContainer(h.azurite.WithContainer(h.t, name)).settings()
	}
	if h.login {
		p.Htpasswd = filepath.Join(p.Dir, "htpasswd")
		harness.ReplaceFile(h.t, p.Htpasswd, harness.Htpasswd(h.t, benchUser))
	}
	args, err := configure(p)
	harness.Must(h.t, err)
	h.run(e, path, func() *harness.Process {
		return harness.StartProcess(h.t, h.logs, name, bench.Environment(), program, args...)
	})
	return e
}

// fileServerEnv is the environment variable that turns the test binary into a plain file server on the given address.
const fileServerEnv = "PONTOON_CHAOS_FILESERVER"

// startFileServer serves a file with http.FileServer in a separate process, like a node.
func (h *comparison) startFileServer(name string, content []byte) *contender {
	e, dir := h.enter("Go file server", nil, harness.FreeAddr(h.t)), h.t.TempDir()
	harness.Must(h.t, os.WriteFile(filepath.Join(dir, name), content, 0o644))
	self, err := os.Executable()
	harness.Must(h.t, err)
	h.run(e, "/"+name, func() *harness.Process {
		return harness.StartProcess(h.t, dir, "fileserver", []string{fileServerEnv + "=" + e.addrs[0]}, self)
	})
	return e
}

// run starts a contender that consists of one process.
func (h *comparison) run(e *contender, path string, launch func() *harness.Process) {
	var all []*harness.Process
	up := func() {
		all = append(all, launch())
		harness.Eventually(h.t, 30*time.Second, e.name+" to respond", func() error {
			ctx, cancel := context.WithTimeout(h.t.Context(), 2*time.Second)
			defer cancel()
			return e.client.Answers(ctx, path)
		})
	}
	up()
	e.processes = func() []*harness.Process { return all }
	e.restart = func() {
		e.client.Close()
		_ = all[len(all)-1].Terminate(time.Minute) // any exit status is acceptable
		up()
	}
}

// side returns a contender's part in a load.
func (h *comparison) side(e *contender, prepare func(context.Context) error, turn func(context.Context) bench.Work) bench.Side {
	return bench.Side{Name: e.name, Absent: e.absent, Prepare: prepare, Turn: turn, Meter: func() func() bench.Cost { return h.meter(e) }}
}

// meter starts measuring the resource use of a contender and the S3 server.
func (h *comparison) meter(e *contender) func() bench.Cost {
	syscall.Sync() // flush the previous turn's writes
	for _, p := range e.processes() {
		if !isOver(p) {
			p.ResetPeakMemory()
		}
	}
	before, logged, starts := h.resourceUsage(e), int64(0), len(e.processes())
	if h.s3 {
		info, err := os.Stat(h.accessLog)
		harness.Must(h.t, err)
		logged = info.Size()
	}
	return func() bench.Cost {
		now := h.resourceUsage(e)
		c := bench.Cost{CPU: now.CPU - before.CPU, Memory: now.Memory, ProcessMemory: now.ProcessMemory, S3CPU: now.S3CPU - before.S3CPU}
		if len(e.processes()) == starts { // a restart resets the counters
			c.Proposals = now.Proposals - before.Proposals
		}
		if h.s3 {
			info, err := os.Stat(h.accessLog)
			harness.Must(h.t, err)
			c.S3Bytes = max(0, now.S3Bytes-before.S3Bytes-(info.Size()-logged))
			c.S3, err = bench.CountRequests(h.accessLog, logged, e.bucket)
			harness.Must(h.t, err)
		}
		return c
	}
}

// resourceUsage returns the resource use since the processes started, and the peak memory since its last reset.
func (h *comparison) resourceUsage(e *contender) (c bench.Cost) {
	for _, p := range e.processes() {
		if isOver(p) {
			c.CPU += (p.Cmd.ProcessState.UserTime() + p.Cmd.ProcessState.SystemTime()).Seconds()
			continue
		}
		ran, _, err := p.Usage()
		harness.Must(h.t, err)
		peak := p.PeakMemory()
		c.CPU, c.Memory, c.ProcessMemory = c.CPU+ran.Seconds(), c.Memory+peak, max(c.ProcessMemory, peak)
	}
	if e.cluster != nil {
		for _, n := range e.cluster.Nodes {
			count, _ := n.Metric("pontoon_proposals_total") // a node that has proposed nothing has no such series
			c.Proposals += int(count)
		}
	}
	if h.s3 {
		ran, _, err := h.store.Server.Usage()
		harness.Must(h.t, err)
		counts, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", h.store.Server.Cmd.Process.Pid))
		harness.Must(h.t, err)
		_, rest, _ := strings.Cut(string(counts), "wchar:")
		_, err = fmt.Sscan(rest, &c.S3Bytes)
		harness.Must(h.t, err)
		c.S3CPU = ran.Seconds()
	}
	return c
}

func isOver(p *harness.Process) bool {
	select {
	case <-p.Done:
		return true
	default:
		return false
	}
}
