package containerd

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestPullsSurviveAgentFailures(t *testing.T) {
	h := newAgentHost(t)
	h.installCertificates(h.registry)
	before := h.files()
	h.startAgent(nil)
	h.expectPull("healthy", 0, 0, nil)
	h.waitFor("/metrics", "pontoon_agent_served_layers_total 1")
	h.expectPull("killed", 1, 1, h.agent.Kill)
	h.expectPull("down", 1, 0, nil)

	// The test has the role of systemd, which kills a service that no longer resets its watchdog.
	socket := &net.UnixAddr{Net: "unixgram", Name: "@" + h.home}
	systemd, err := net.ListenUnixgram(socket.Net, socket)
	harness.Must(t, err)
	defer systemd.Close()
	receive := func(within time.Duration) (string, error) {
		message := make([]byte, 100)
		systemd.SetReadDeadline(time.Now().Add(within))
		n, err := systemd.Read(message)
		return string(message[:max(n, 0)]), err
	}
	h.startAgent([]string{"NOTIFY_SOCKET=" + socket.Name, "WATCHDOG_USEC=2000000"})
	for _, want := range []string{"READY=1", "WATCHDOG=1"} {
		if got, err := receive(time.Minute); got != want {
			t.Fatalf("got %q, %v, want %s", got, err, want)
		}
	}
	h.expectPull("hung", 1, 1, func() {
		h.agent.Pause()
		harness.Eventually(t, time.Minute, "the watchdog to expire", func() error {
			if got, err := receive(2 * time.Second); !errors.Is(err, os.ErrDeadlineExceeded) {
				return errors.Join(fmt.Errorf("got %q", got), err)
			}
			return nil
		})
		h.agent.Kill()
		h.startAgent(nil)
	})
	h.expectPull("restarted", 0, 0, nil)
	h.expectPull("stopped", 1, 1, func() { harness.Must(t, h.agent.Terminate(time.Minute)) })

	if out, err := h.pontoon("agent", "cleanup", "--registry", h.registry, "--containerd-certs-dir", h.certs); err != nil || h.files() != before {
		t.Errorf("cleanup printed %s, %v and left\n%s\nwant\n%s", out, err, h.files(), before)
	}
}

// Every pull needs the CA and the client certificate, both through the agent's entry and through the fallback.
func TestAgentKeepsTLSSettingsOfContainerd(t *testing.T) {
	h := newAgentHost(t)
	const tls = "ca = \"../files/ca.crt\"\nclient = [[\"../files/client.cert\", \"../files/client.key\"]]\n"
	hosts := filepath.Join("certs.d", h.registry, "hosts.toml")
	for name, prepare := range map[string]func(){
		"port-folder": func() { h.installCertificates(strings.Replace(h.registry, ":", "_", 1) + "_") },
		"default":     func() { h.installCertificates("_default") },
		"own-table":   func() { h.write(hosts, "[host.\"https://"+h.registry+"\"]\n"+tls) },
		"windows": func() {
			h.write(hosts, "\ufeff"+strings.ReplaceAll("# Ours\nserver = \"https://"+h.registry+"\"\n"+tls+"[host]", "\n", "\r\n"))
		},
	} {
		harness.Must(t, os.RemoveAll(h.certs))
		h.installCertificates("files")
		prepare()
		before := h.files()
		h.startAgent(nil)
		h.expectPull(name+"-agent", 0, 0, nil)
		h.agent.Kill()
		h.expectPull(name+"-fallback", 1, 0, nil)
		h.startAgent(nil, "--cleanup-on-exit")
		if harness.Must(t, h.agent.Terminate(time.Minute)); h.files() != before {
			t.Errorf("%s: the agent left\n%s\nwant\n%s", name, h.files(), before)
		}
	}
}

func TestDoctorDetectsHostThatBypassesItsAgent(t *testing.T) {
	h := newAgentHost(t)
	h.installCertificates(h.registry)
	h.startAgent(nil)
	h.expectDoctor("ok", "is enrolled")
	h.write("config.toml", "version = 2\n")
	h.expectDoctor("warning", "does not set config_path")
	h.expectPull("ctr", 0, 0, nil) // proves that this host's client needs no config_path
	h.expectDoctor("ok", "served 1 layers")
	if out, _ := h.node.CLI("doctor", "--agent-data-dir", filepath.Join(h.home, "data")); !strings.Contains(out, "served 1 layers") || !strings.Contains(out, "fsync") {
		t.Errorf("on a host with a node and an agent, got:\n%s", out)
	}
	h.write(filepath.Join("certs.d", h.registry, "hosts.toml"), "")
	h.expectDoctor("warning", "has no entry for this agent")
	h.agent.Kill()
	h.expectDoctor("warning", "does not respond")

	h.write("config.toml", fmt.Sprintf("version = 2\n[plugins.\"io.containerd.grpc.v1.cri\".registry]\nconfig_path = %q\n", h.certs))
	h.write("secret", "wrong")
	h.launchAgent(nil)
	h.waitFor("/livez", "ok")
	h.expectDoctor("warning", "is not enrolled")
	h.expectPull("unenrolled", 1, 0, nil)
}
