package install

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

// TestAgentUnitRestartsHungAgentAndRestoresHost runs the agent's unit under real systemd, with a node on the same host.
func TestAgentUnitRestartsHungAgentAndRestoresHost(t *testing.T) {
	h := bootDebian(t, testnet.NewIsolated(t, "192.0.2"), harness.LogDir(t), "host1", 11)
	h.receive(filepath.Dir(harness.Binary(t)), filepath.Base(harness.Binary(t)))
	h.receive(harness.RepoPath("deploy"), "pontoon-agent.service")
	h.run(`mv pontoon-agent.service /etc/systemd/system/; mv pontoon* /usr/local/bin/pontoon
		mkdir /etc/pontoon; echo '` + harness.Htpasswd(t, harness.User("ann")) + `' > /etc/pontoon/htpasswd
		echo '{version: 0.1, http: {addr: "127.0.0.1:5000"}, auth: {htpasswd: {realm: test, path: /etc/pontoon/htpasswd}},
			agents: {enabled: true, enroll: ["robot:agent"]}}' > /etc/pontoon/config.yml
		systemd-run --unit pontoon pontoon serve /etc/pontoon/config.yml; pontoon status --wait 1m
		echo 'rules: [{name: ann, who: ["user:ann"], role: admin, repositories: ["**"]}]' > rules.yml; pontoon access apply rules.yml --yes
		pontoon robot create agent > agent.secret
		install -D -m 0600 agent.secret /etc/credstore/pontoon-agent.secret
		mkdir /etc/containerd; printf '%s\n' 'version = 2' '[plugins."io.containerd.grpc.v1.cri".registry]' \
			'config_path = "/etc/containerd/certs.d"' > /etc/containerd/config.toml
		printf 'AGENT_REGISTRY=127.0.0.1:5000\nAGENT_OPTIONS=--zone a --advertise 192.0.2.11\n' > /etc/default/pontoon-agent
		systemctl enable --now pontoon-agent || { journalctl -u pontoon-agent >&2; false; }`)
	expectHealthy := func(restarts string) {
		harness.Eventually(t, 2*time.Minute, "the agent to be enrolled after "+restarts+" restarts", func() error {
			_, err := h.try(`test $(systemctl show --property NRestarts --value pontoon-agent) = ` + restarts + `
				pontoon doctor > report || true
				grep 'ok .*agent .*is enrolled' report || { cat report >&2; journalctl -n 5 -u pontoon-agent >&2; false; }`)
			return err
		})
	}
	expectHealthy("0")
	h.run("systemctl kill --signal STOP pontoon-agent")
	expectHealthy("1")
	h.run(`test -n "$(journalctl -u pontoon-agent | grep "result 'watchdog'")"; grep Pontoon-Agent /etc/containerd/certs.d/*/hosts.toml`)
	h.prints("systemctl disable --quiet --now pontoon-agent; find /etc/containerd/certs.d -mindepth 1", "")
}
