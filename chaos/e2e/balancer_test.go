package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

// TestPushesPassEachBalancer verifies that HAProxy and nginx work with the unmodified files that pontoon setup writes.
func TestPushesPassEachBalancer(t *testing.T) {
	t.Parallel()
	if !testnet.Supported(t) {
		t.Log("NOT RUN: no network namespaces here, or no iptables in them (root and CAP_NET_ADMIN)")
		return
	}
	size := harness.FullOrBrief[int64](32<<20, 4<<20)
	if harness.Long {
		size = 1 << 30
	}
	image := clienttools.RandomImage(t, "balanced", 1, size)
	for _, kind := range []string{"haproxy", "nginx-stream", "nginx-http"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			f := newBalancedHosts(t, kind)
			f.hosts[0].WriteFile("lib/access.yml", "rules: [{name: operators, who: 'user:ann', role: admin, repositories: '**'}]\n", 0o600)
			f.hosts[0].MustShell("pontoon access apply /var/lib/access.yml --end initial --yes")
			f.copy("oci:"+image.Dir+":v1", "docker://"+frontName+"/team/app:v1")
			f.copy("docker://"+frontName+"/team/app:v1", "dir:/var/lib/back")
			f.checkLoggedClientAddress()
			f.checkAllowlistsUseClientAddress(kind == "nginx-http")
			f.checkCommandClientAddress()
			f.checkWritesDuringNodeStop()
		})
	}
}

// copy copies an image with skopeo, which verifies each layer's digest.
func (f *balancedHosts) copy(from, to string) {
	ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Minute)
	defer cancel()
	args := f.client.Command(harness.RequireProgram(f.t, "skopeo"), "copy", "--insecure-policy", "--preserve-digests", "--authfile", "/var/lib/config.json", from, to)
	if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
		f.t.Fatalf("copy %s to %s: %v: %s", from, to, err, out)
	}
}

// status sends a request to the balancer with curl and returns the status code.
func (f *balancedHosts) status(from *testnet.Host, path, options string) string {
	return from.MustShell(fmt.Sprintf("curl -sS -o /dev/null -w '%%{http_code}' --cacert %s/etc/docker/certs.d/%s/ca.crt %s https://%[2]s%[4]s",
		f.client.Dir, frontName, options, path))
}

// checkLoggedClientAddress verifies that every node logs requests with the client's address, and that skopeo fetched a token.
func (f *balancedHosts) checkLoggedClientAddress() {
	all := ""
	for _, m := range f.hosts {
		harness.Eventually(f.t, time.Minute, m.Name+" to log the client", func() error {
			if f.status(f.client, "/v2/", ""); !strings.Contains(f.logOf(m), `remoteaddr":"`+listedAddr) {
				return fmt.Errorf("its log ends with\n%s", harness.Tail(m.Proc.Log.Name(), 3))
			}
			return nil
		})
		all += f.logOf(m)
	}
	if !regexp.MustCompile(`"/auth/token.*status":200`).MatchString(all) || strings.Contains(all, `remoteaddr":"`+testnet.FrontAddr) {
		f.t.Errorf("want a token, and no request attributed to the balancer:\n%s", all)
	}
}

// checkAllowlistsUseClientAddress verifies that a robot's allowlist and admin.allow are matched against the real client address.
func (f *balancedHosts) checkAllowlistsUseClientAddress(proxy bool) {
	secret := strings.TrimSpace(f.hosts[0].MustShell("pontoon robot create ci --role viewer --repositories '**' --from " +
		listedAddr + " --from " + testnet.FrontAddr + " 2>/dev/null"))
	try := func(from *testnet.Host, options, want string) {
		got := f.status(from, "/v2/team/app/tags/list", options+" -u ci:"+secret) + " " +
			f.status(from, "/pontoon.admin.v1.AccessService/ListRobots", options+" -H Content-Type:application/json -d {} -u ann:"+f.password)
		if got != want {
			f.t.Errorf("%s %s: robot and operator got %s, want %s", from.Name, options, got, want)
		}
	}
	const in, out = "200 200", "403 404"
	try(f.client, "", in)
	try(f.client, "--interface "+unlistedAddr, out)
	try(f.client, "--interface "+unlistedAddr+" -H X-Forwarded-For:"+listedAddr, out)
	try(f.client, "--interface "+unlistedAddr+" -H X-Forwarded-For:"+listedAddr+" --connect-to ::192.0.2.11:5000 -k", out)
	if proxy {
		try(f.client, "-H X-Forwarded-For:"+unlistedAddr, in)
		try(f.front, "", out)
	}
}

// checkCommandClientAddress verifies that the Raft commands of a push and an admin change carry the client's address, which
// events report.
func (f *balancedHosts) checkCommandClientAddress() {
	f.client.MustShell("DOCKER_CONFIG=/var/lib pontoon --registry " + frontName + " robot disable ci")
	for _, m := range f.hosts {
		// Match field 2 of a command's envelope, its length and the address.
		named := m.MustShell(`LC_ALL=C grep -hzaoP '(?s)\x12.\K192\.0\.2\.[12]0' /var/lib/pontoon/raft/log.* | tr '\0' '\n' | sort -u`)
		if strings.TrimSpace(named) != listedAddr {
			f.t.Errorf("the commands on %s came from %q, want %s", m.Name, named, listedAddr)
		}
	}
}

// checkWritesDuringNodeStop verifies that writes succeed while a node drains and after it has exited.
func (f *balancedHosts) checkWritesDuringNodeStop() {
	node := f.hosts[2].Proc
	node.AllowExit()
	node.Signal(syscall.SIGTERM)
	for gone, until := 0, time.Now().Add(3*time.Minute); gone < 2*len(f.hosts); {
		if got := f.status(f.client, "/v2/team/app/blobs/uploads/", "-d '' -u ann:"+f.password); got != "202" || time.Now().After(until) {
			f.t.Fatalf("an upload got %s; the log of the node that stops ends with\n%s", got, harness.Tail(node.Log.Name(), 5))
		}
		if node.ExitsWithin(250 * time.Millisecond) {
			gone++
		}
	}
}
