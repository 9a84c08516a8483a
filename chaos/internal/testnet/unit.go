package testnet

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// ShippedUnit is the path of the systemd unit that users get.
var ShippedUnit = harness.RepoPath("deploy/pontoon.service")

// Unit holds the settings of a systemd unit that tests can emulate.
type Unit struct {
	command, environment                       []string
	User, stateDir, stateDirMode, maxOpenFiles string // maxOpenFiles is empty if this machine's limit is lower
	protectSystem                              bool   // ProtectSystem=strict
}

// ReadUnit parses the shipped unit. It fails the test if one of the emulated settings is missing.
func ReadUnit(t testing.TB) Unit {
	t.Helper()
	text, err := os.ReadFile(ShippedUnit)
	if err != nil {
		t.Fatal(err)
	}
	settings := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(key, "#") {
			settings[key] = append(settings[key], value)
		}
	}
	value := func(key string) string {
		if len(settings[key]) != 1 || settings[key][0] == "" {
			t.Fatalf("%s has %q for %s, want one value", ShippedUnit, settings[key], key)
		}
		return settings[key][0]
	}
	u := Unit{
		command: strings.Fields(value("ExecStart")), environment: settings["Environment"], User: value("User"),
		stateDir: value("StateDirectory"), stateDirMode: value("StateDirectoryMode"), maxOpenFiles: value("LimitNOFILE"),
		protectSystem: value("ProtectSystem") == "strict",
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if out, err := exec.CommandContext(ctx, harness.RequireProgram(t, "prlimit"), "--nofile="+u.maxOpenFiles, "true").CombinedOutput(); err != nil {
		t.Logf("LimitNOFILE=%s is not tried, this machine allows less: %v: %s", u.maxOpenFiles, err, out)
		u.maxOpenFiles = ""
	}
	return u
}

// ServiceScript returns a shell script that prepares a service as systemd would and then executes it.
func ServiceScript(u Unit, variables []string) string {
	state := "/var/lib/" + u.stateDir
	lines := []string{"set -e", "cd /", fmt.Sprintf("install -d -o %s -g %s -m %s %s", u.User, u.User, u.stateDirMode, state)}
	if u.protectSystem {
		lines = append(lines, "mount --bind "+state+" "+state, "mount -t tmpfs tmpfs /tmp")
		for _, dir := range []string{"/etc", "/usr/local", "/var/lib", "/"} {
			lines = append(lines, "mount -o remount,bind,ro "+dir)
		}
	}
	if u.maxOpenFiles != "" {
		lines = append(lines, "ulimit -n "+u.maxOpenFiles)
	}
	return strings.Join(append(lines, strings.Join(slices.Concat(
		[]string{"exec env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"}, u.environment, variables,
		[]string{"setpriv", "--reuid", u.User, "--regid", u.User, "--init-groups", "--no-new-privs", "--inh-caps=-all", "--bounding-set=-all"},
		u.command), " ")), "\n")
}
