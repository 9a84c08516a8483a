package agenthost

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agent"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

const (
	probeTimeout = 4 * time.Second
	// refreshInterval is how often the agent checks containerd's files.
	refreshInterval = 30 * time.Second
)

// Probe requests the agent's status from the listener that containerd uses. It fails if the agent is down or hangs.
func (h Host) Probe(ctx context.Context) (status agent.Status, _ error) {
	id, local, ok := grant.ParseRedirectHeader(h.Header)
	if !ok {
		return status, fmt.Errorf("got the agent %q, expected its ID and a loopback address", h.Header)
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+local.String()+agent.StatusPath, nil)
	if err != nil {
		return status, err
	}
	req.Close = true
	res, err := outbound.Transport(nil).RoundTrip(req)
	if err != nil {
		return status, fmt.Errorf("the agent does not respond at %s: %w", local, err)
	}
	defer res.Body.Close()
	if json.NewDecoder(io.LimitReader(res.Body, 1<<20)).Decode(&status) != nil || status.ID != id {
		return status, fmt.Errorf("another program or agent listens at %s", local)
	}
	return status, nil
}

// Monitor keeps the agent's entry up to date, and reports the agent's health. All fields are required.
type Monitor struct {
	Host   Host
	Status func() agent.Status
	Log    *slog.Logger

	mu sync.Mutex // guards the fields below
	// installed is true once the entry has been added. problem is the result of the last check.
	installed bool
	problem   string
}

// Problem returns why containerd does not use the agent, or "" if no reason is known.
func (m *Monitor) Problem() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.problem
}

// Check adds or updates the entry, and logs a new problem.
func (m *Monitor) Check(ctx context.Context) {
	if m.Host.CertsDir == "" {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	err := m.Host.edit(!m.installed)
	if err == nil {
		m.installed, err = true, m.Host.CheckEntry()
	}
	err = cmp.Or(err, m.Host.editMirrors())
	if err == nil && m.Status().Served == 0 { // nerdctl and ctr can use the agent without config_path
		err = m.Host.CheckConfigPath()
	}
	if err == nil {
		m.problem = ""
	} else if err.Error() != m.problem {
		m.problem = err.Error()
		m.Log.WarnContext(ctx, "containerd may not use the agent", "error", err)
	}
}

// Run calls Check periodically until ctx is done.
func (m *Monitor) Run(ctx context.Context) { every(ctx, refreshInterval, func() { m.Check(ctx) }) }

// Handler serves /livez, /readyz, and the given handler at /metrics.
func (m *Monitor) Handler(metrics http.Handler) http.Handler {
	probe := func(ready bool) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			status, err := m.Host.Probe(r.Context())
			if err == nil && ready && !status.Enrolled {
				err = errors.New("the agent is not enrolled: see its log")
			}
			if err == nil && ready && m.Host.CertsDir != "" {
				err = m.Host.CheckEntry()
			}
			if err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			fmt.Fprintln(w, "ok")
		}
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	mux.Handle("GET /livez", probe(false))
	mux.Handle("GET /readyz", probe(true))
	return mux
}

// RunWatchdog reports to systemd that the agent has started, and then resets its watchdog whenever Probe succeeds, until ctx is
// done. It returns at once outside of systemd. sd_notify(3) describes the protocol.
func (m *Monitor) RunWatchdog(ctx context.Context, getenv func(string) string) {
	socket := getenv("NOTIFY_SOCKET")
	if socket == "" {
		return
	}
	notify := func(state string) {
		conn, err := new(net.Dialer).DialContext(ctx, "unixgram", socket)
		if err == nil {
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(probeTimeout)) // the write reports a closed connection
			_, err = io.WriteString(conn, state)
		}
		if err != nil && ctx.Err() == nil {
			m.Log.WarnContext(ctx, "cannot notify systemd", "error", err)
		}
	}
	notify("READY=1")
	timeout, err := strconv.ParseInt(getenv("WATCHDOG_USEC"), 10, 48)
	if err != nil || timeout <= 0 {
		return
	}
	every(ctx, time.Duration(timeout)*time.Microsecond/4, func() {
		if _, err := m.Host.Probe(ctx); err == nil {
			notify("WATCHDOG=1")
		} else if ctx.Err() == nil {
			m.Log.ErrorContext(ctx, "the health check failed; systemd restarts the agent if this continues", "error", err)
		}
	})
}

func every(ctx context.Context, interval time.Duration, work func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			work()
		case <-ctx.Done():
			return
		}
	}
}
