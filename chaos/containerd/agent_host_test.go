package containerd

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const agentLayerSize = 16 << 20

// agentHost is a host with containerd and an agent. Its registry requires a login, and is behind a proxy that has a private CA
// and requires a client certificate.
type agentHost struct {
	t                            *testing.T
	node                         *harness.Node
	ca                           *harness.CA
	registry, home, certs, probe string
	ctr                          clienttools.Ctr
	agent                        *harness.Process
	// stall makes the proxy stop each of the agent's downloads after a quarter of a layer.
	stall atomic.Bool
	// direct counts the large layers that the registry sent to containerd itself, and resumed those among them that were ranges.
	direct, resumed atomic.Int32
}

func newAgentHost(t *testing.T) *agentHost {
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{
		InitialNodes: 1, NoBalancer: true, DrainDelay: "0s", ExtraYAML: "agents: {enabled: true, enroll: [\"robot:agent\"]}\n",
	}, "ann")
	g.MustApplyRules(`rules: [{name: ann, who: ["user:ann"], role: developer, repositories: ["**"]}]`)
	h := &agentHost{t: t, node: g.Nodes[0], ca: harness.NewCA(t), home: t.TempDir(), probe: harness.FreeAddr(t)}
	h.certs = filepath.Join(h.home, "certs.d")
	h.write("secret", h.node.IssueCredential("robot:agent", "robot", "create", "agent").Password+"\r\n")
	h.startProxy()
	ann := harness.User("ann")
	h.ctr = clienttools.Ctr{
		Program: clienttools.NewProgram(t, "ctr"), Daemons: clienttools.StartContainerd(t), Registry: h.registry,
		Flags: []string{"--hosts-dir", h.certs, "--user", ann.Name + ":" + ann.Password},
	}
	return h
}

func (h *agentHost) startProxy() {
	cert, key := h.ca.Sign("server", &x509.Certificate{SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	h.ca.Sign("client", &x509.Certificate{SerialNumber: big.NewInt(3), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	proxy := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		ErrorLog: log.New(io.Discard, "", 0), ModifyResponse: h.observe,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: h.node.Addr})
			r.SetXForwarded()
			r.Out.Host = r.In.Host
		},
	})
	proxy.TLS = &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}},
		ClientAuth:   tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(),
	}
	proxy.TLS.ClientCAs.AddCert(h.ca.Cert)
	proxy.StartTLS()
	h.t.Cleanup(proxy.Close)
	h.registry = proxy.Listener.Addr().String()
}

func (h *agentHost) observe(res *http.Response) error {
	switch r := res.Request; {
	case r.URL.Path == "/pontoon.agent.v1.Stripe" && h.stall.Load():
		res.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(io.LimitReader(res.Body, agentLayerSize/4), blockedReader(r.Context().Done())), res.Body}
	case r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") && res.ContentLength > agentLayerSize/4:
		h.direct.Add(1)
		if res.ContentLength < agentLayerSize {
			h.resumed.Add(1)
		}
	}
	return nil
}

// blockedReader fails when it is closed, and blocks until then.
type blockedReader <-chan struct{}

func (b blockedReader) Read([]byte) (int, error) {
	<-b
	return 0, io.ErrClosedPipe
}

func (h *agentHost) write(name, text string) {
	path := filepath.Join(h.home, name)
	harness.Must(h.t, os.MkdirAll(filepath.Dir(path), 0o755))
	harness.Must(h.t, os.WriteFile(path, []byte(text), 0o600))
}

// installCertificates copies the CA and the client certificate into a folder of certs.d, with the names that Docker uses.
func (h *agentHost) installCertificates(folder string) {
	for from, to := range map[string]string{"ca.crt": "ca.crt", "client.crt": "client.cert", "client.key": "client.key"} {
		text, err := os.ReadFile(filepath.Join(h.ca.Dir, from))
		harness.Must(h.t, err)
		h.write(filepath.Join("certs.d", folder, to), string(text))
	}
}

// files returns the names and checksums of everything in certs.d.
func (h *agentHost) files() string {
	out, err := exec.Command("sh", "-c", `find "$0" | sort; find "$0" -type f | sort | xargs -r sha256sum`, h.certs).Output()
	harness.Must(h.t, err)
	return string(out)
}

func (h *agentHost) launchAgent(env []string, flags ...string) {
	h.agent = harness.StartProcess(h.t, harness.LogDir(h.t), "agent", env, harness.Binary(h.t), append([]string{
		"agent", "--registry", "https://" + h.registry, "--secret-file", filepath.Join(h.home, "secret"), "--data-dir", filepath.Join(h.home, "data"),
		"--listen", harness.FreeAddr(h.t), "--peer-listen", harness.FreeAddr(h.t), "--metrics-listen", h.probe, "--containerd-certs-dir", h.certs,
	}, flags...)...)
}

func (h *agentHost) startAgent(env []string, flags ...string) {
	h.launchAgent(env, flags...)
	h.waitFor("/readyz", "ok")
}

// waitFor waits until the agent's metrics listener responds with a line.
func (h *agentHost) waitFor(path, line string) {
	h.t.Helper()
	harness.Eventually(h.t, time.Minute, line+" at "+path, func() error {
		body, err := harness.HTTPGet("http://"+h.probe+path, 10*time.Second)
		if err == nil && !strings.Contains("\n"+string(body), "\n"+line+"\n") {
			err = fmt.Errorf("got %s", body)
		}
		return err
	})
}

// push pushes an image with one large layer, and returns its reference.
func (h *agentHost) push(name string) string {
	client := harness.NewClient(h.node.URL()).WithAuth(harness.User("ann").BasicAuth())
	_, err := harness.PushLayers(h.t.Context(), client, "app", name, name, harness.TarOf(h.t, "file", harness.RandomBytes(name, agentLayerSize)))
	harness.Must(h.t, err)
	return "app:" + name
}

// expectPull pulls a new image, whose digests containerd verifies. If interrupt is not nil, it is called when containerd has a
// part of the layer. The counts are those of agentHost.
func (h *agentHost) expectPull(name string, direct, resumed int32, interrupt func()) {
	h.t.Helper()
	h.direct.Store(0)
	h.resumed.Store(0)
	h.stall.Store(interrupt != nil)
	reference, into, done := h.push(name), clienttools.NewLayout(h.t), make(chan error, 1)
	go func() { done <- h.ctr.Pull(h.t.Context(), reference, into) }()
	if interrupt != nil {
		harness.Eventually(h.t, time.Minute, "containerd to have a part of the layer", func() error {
			out, err := h.ctr.Exec(h.t.Context(), "content", "active")
			if err == nil && !strings.Contains(out, "MB") {
				err = fmt.Errorf("got: %s", out)
			}
			return err
		})
		interrupt()
	}
	harness.Must(h.t, <-done)
	if h.direct.Load() != direct || h.resumed.Load() != resumed {
		h.t.Errorf("%s: the registry sent containerd %d layers, %d as a range; want %d and %d", name, h.direct.Load(), h.resumed.Load(), direct, resumed)
	}
}

// pontoon runs a command as a user of the host who has no node.
func (h *agentHost) pontoon(args ...string) ([]byte, error) {
	cmd := exec.Command(harness.Binary(h.t), args...)
	cmd.Env = []string{"HOME=" + h.home, "REGISTRY_CLUSTER_DATADIR=" + filepath.Join(h.home, "no-node")}
	return cmd.Output()
}

// expectDoctor checks the result of `pontoon doctor`, and that its only problem contains the words.
func (h *agentHost) expectDoctor(verdict, words string) {
	h.t.Helper()
	harness.Eventually(h.t, 30*time.Second, "the doctor to report "+words, func() error {
		out, err := h.pontoon("doctor", "--agent-data-dir", filepath.Join(h.home, "data"), "-o", "json")
		var report struct {
			Verdict  string
			Findings []struct{ Text string }
		}
		if json.Unmarshal(out, &report) != nil || (err == nil) != (verdict == "ok") || report.Verdict != verdict ||
			len(report.Findings) != 1 || !strings.Contains(report.Findings[0].Text, words) {
			return errors.Join(fmt.Errorf("got %s", out), err)
		}
		return nil
	})
}
