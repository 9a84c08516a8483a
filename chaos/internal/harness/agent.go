package harness

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"testing"
	"time"
)

// AgentsConfig enables agents on a cluster with logins. The access rules must declare the robot "agent".
const AgentsConfig = "agents: {enabled: true, enroll: [\"robot:agent\"]}\n"

// DialFunc opens a connection, like net.Dialer.DialContext.
type DialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// AgentOptions configures an Agent. Name, LogDir and Registry are required.
type AgentOptions struct {
	Name     string
	LogDir   string
	Registry string   // URL of the registry
	CAFile   string   // CA of the registry's certificate
	Secret   string   // a robot's secret; empty: no login
	Flags    []string // additional flags

	// The fields below are for an agent in a network namespace.
	Binary   string   // empty: the binary under test
	PeerAddr string   // address of the listener for peers; empty: a free loopback address
	Dial     DialFunc // connects from the agent's host; nil: from the test process
}

// Agent is one "pontoon agent" process, with a data directory that survives restarts.
type Agent struct {
	AgentOptions
	T       testing.TB
	Addr    string // address of the listener for the container runtime
	DataDir string
	ID      string // set by WaitEnrolled
	Proc    *Process
}

// AgentStatus is the response of an agent's /status.
type AgentStatus struct {
	ID, EnrollError                                                 string
	Enrolled                                                        bool
	Downloads, Depth                                                int
	CacheBytes                                                      int64
	BytesFromPeers, BytesFromRegistry, BytesFromCache, BytesToPeers int64
	LayersServed, LayersFailed, RequestsRejected                    int64
	PeerFailures, CorruptChunks, TrackerFailures                    int64
}

// StartAgent starts an agent without waiting for it to enroll.
func StartAgent(t testing.TB, o AgentOptions) *Agent {
	t.Helper()
	o.PeerAddr = cmp.Or(o.PeerAddr, FreeAddr(t))
	a := &Agent{AgentOptions: o, T: t, Addr: FreeAddr(t), DataDir: t.TempDir()}
	a.Start()
	return a
}

// Start starts the process of an agent that does not run.
func (a *Agent) Start() {
	a.T.Helper()
	args := []string{"agent", "--registry", a.Registry, "--name", a.Name, "--data-dir", a.DataDir, "--listen", a.Addr, "--peer-listen", a.PeerAddr}
	if a.CAFile != "" {
		args = append(args, "--registry-ca", a.CAFile)
	}
	if a.Secret != "" {
		file := filepath.Join(a.DataDir, "secret")
		ReplaceFile(a.T, file, a.Secret+"\n")
		args = append(args, "--secret-file", file)
	}
	a.Proc = StartProcess(a.T, a.LogDir, a.Name, nil, cmp.Or(a.Binary, Binary(a.T)), append(args, a.Flags...)...)
}

// Status returns the agent's status.
func (a *Agent) Status() (s AgentStatus, err error) {
	r := NewClient("http://" + a.Addr)
	r.HTTP.Transport = &http.Transport{DialContext: a.Dial, DisableKeepAlives: true}
	res, err := r.Expect(a.T.Context(), http.StatusOK, http.MethodGet, "/status", nil, nil)
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal(res.Body, &s)
}

// MustStatus is Status for an agent that must respond.
func (a *Agent) MustStatus() AgentStatus {
	a.T.Helper()
	s, err := a.Status()
	Must(a.T, err)
	return s
}

// WaitEnrolled waits up to a minute for the agent to enroll, and sets its ID.
func (a *Agent) WaitEnrolled() {
	a.T.Helper()
	Eventually(a.T, time.Minute, a.Name+" to enroll", func() error {
		s, err := a.Status()
		if a.ID = s.ID; err == nil && !s.Enrolled {
			err = fmt.Errorf("its last error is %q", s.EnrollError)
		}
		return err
	})
}

// Header returns the value of the header Pontoon-Agent that asks for redirects to this agent. Call WaitEnrolled first.
func (a *Agent) Header() string { return a.ID + "@" + a.Addr }

// LogFile returns the path of the agent's log.
func (a *Agent) LogFile() string { return filepath.Join(a.LogDir, a.Name+".log") }
