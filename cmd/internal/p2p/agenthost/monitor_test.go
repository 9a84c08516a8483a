package agenthost

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agent"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

var testID = grant.AgentID(make([]byte, ed25519.PublicKeySize))

// monitorOf returns a Monitor whose agent's listener is served by handler.
func monitorOf(t *testing.T, handler http.HandlerFunc) *Monitor {
	local := httptest.NewServer(handler)
	t.Cleanup(local.Close)
	return &Monitor{Host: Host{Header: testID + "@" + local.Listener.Addr().String()}, Log: slog.New(slog.DiscardHandler)}
}

func TestProbesDependOnTheLocalListener(t *testing.T) {
	for name, c := range map[string]struct {
		status      *agent.Status
		live, ready int
	}{
		"enrolled": {&agent.Status{ID: testID, Enrolled: true}, 200, 200}, "not enrolled": {&agent.Status{ID: testID}, 200, 503},
		"another agent": {&agent.Status{Enrolled: true}, 503, 503}, "hung": {nil, 503, 503},
	} {
		ctx, giveUp := context.WithCancel(t.Context())
		m := monitorOf(t, func(w http.ResponseWriter, r *http.Request) {
			if c.status == nil {
				giveUp()
				<-r.Context().Done()
			}
			json.NewEncoder(w).Encode(c.status)
		})
		for path, want := range map[string]int{"/livez": c.live, "/readyz": c.ready} {
			res := httptest.NewRecorder()
			if m.Handler(http.NotFoundHandler()).ServeHTTP(res, httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil)); res.Code != want {
				t.Errorf("%s: %s responded with %d %s, want %d", name, path, res.Code, res.Body, want)
			}
		}
		giveUp()
	}
}

func TestWatchdogIsResetOnlyAfterSuccessfulProbe(t *testing.T) {
	socket := &net.UnixAddr{Net: "unixgram", Name: t.TempDir() + "/s"}
	systemd, err := net.ListenUnixgram(socket.Net, socket)
	must(t, err)
	defer systemd.Close()
	// The second of four probes succeeds. The fourth marks the end of the messages.
	probes := make(chan string, 3)
	probes <- "wrong"
	probes <- testID
	probes <- "wrong"
	m := monitorOf(t, func(w http.ResponseWriter, r *http.Request) {
		select {
		case id := <-probes:
			json.NewEncoder(w).Encode(agent.Status{ID: id})
		default:
			systemd.WriteTo([]byte("END"), socket)
			<-r.Context().Done()
		}
	})
	ctx, stop := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	env := map[string]string{"NOTIFY_SOCKET": socket.Name, "WATCHDOG_USEC": "4000"}
	group.Go(func() { m.RunWatchdog(ctx, func(name string) string { return env[name] }) })
	got, message := "", make([]byte, 100)
	for systemd.SetDeadline(time.Now().Add(time.Minute)); !strings.HasSuffix(got, "END "); {
		n, err := systemd.Read(message)
		must(t, err)
		got += string(message[:n]) + " "
	}
	if got != "READY=1 WATCHDOG=1 END " {
		t.Errorf("got %s", got)
	}
}
