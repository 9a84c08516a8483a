package perf

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pontoon-registry/pontoon/chaos/bench"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

var (
	benchOnly   = flag.String("perf.only", "", "regular expression that selects the loads of TestCompareWithOtherRegistries and, by name, the other tests; empty: all")
	benchRounds = flag.Int("perf.rounds", 3, "how many turns each side has under each load")
	benchScale  = flag.Float64("perf.scale", 1, "a factor for the sizes, counts and times of the loads")
	benchJSON   = flag.String("perf.json", "", "file to which all results are written after each load; empty: none")
	peerNginx   = harness.PeerProgram("PEER_NGINX")
	peerPontoon = harness.PeerProgram("PEER_PONTOON")
	peerS3      = harness.PeerProgram("PEER_S3")
)

// compared is printed when all tests have ended.
var compared bench.Report

// TestCompareWithOtherRegistries runs the same loads on three nodes and on other servers, in turn. Each subtest starts
// its own servers. It enforces no thresholds, but fails if a request to a node fails. Three rounds take about half an
// hour.
func TestCompareWithOtherRegistries(t *testing.T) {
	only, err := regexp.Compile(*benchOnly)
	harness.Must(t, err)
	if *benchRounds < 1 || *benchScale <= 0 {
		t.Fatal("rounds and scale must be above 0")
	}
	compared = conditions(t)
	for _, line := range compared.Missing {
		t.Log("NOT RUN: ", line)
	}
	on := func(name string, kind comparisonSetup, loads func(*comparison)) {
		t.Run(name, func(t *testing.T) { loads(&comparison{t: t, name: name, comparisonSetup: kind, only: only}) })
	}
	common := func(h *comparison, size int64) {
		h.compare("push/small/1", h.smallPushes(1))
		h.compare("push/small/16", h.smallPushes(16))
		h.compare("push/small/64", withPeakMemory(h.smallPushes(64)))
		h.compare("manifest/all", withPeakMemory(h.manifests))
		h.compare(fmt.Sprintf("push/%dMiB", size/harness.MiB), withPeakMemory(h.layerPushes(size)))
		h.compare(fmt.Sprintf("pull/%dMiB", size/harness.MiB), h.layerPulls(size))
	}
	both := func(h *comparison) {
		common(h, 256*harness.MiB)
		h.compare("push/chunks/1MiB", withPeakMemory(h.chunkedPushes(128*harness.MiB, harness.MiB)))
		h.compare("push/chunks/8MiB", withPeakMemory(h.chunkedPushes(128*harness.MiB, 8*harness.MiB)))
		h.compare("push/1GiB", h.largePushes(gib, 10*harness.MiB))
	}
	on("s3", comparisonSetup{what: "S3", s3: true}, func(h *comparison) {
		h.compare("manifest/leader", h.singleNodeManifests("the leader", (*contender).leader))
		h.compare("manifest/follower", h.singleNodeManifests("a follower", (*contender).follower))
		both(h)
		h.compare("pull/parallel", h.parallelPulls(256*harness.MiB))
		h.compare("pull/1GiB", h.layerPulls(gib))
		h.compare("ranges", h.distantClients)
		h.compare("mix/calm", h.mix)
		h.compare("mix/restart", h.mixWithRestarts)
	})
	on("directory", comparisonSetup{what: "directory"}, func(h *comparison) {
		h.compare("manifest/minimal", h.minimalManifests)
		both(h)
	})
	on("azure", comparisonSetup{what: "Azurite", azure: true}, func(h *comparison) {
		h.compare("push/small/16", h.smallPushes(16))
		for _, size := range []int64{128 * harness.MiB, 512 * harness.MiB} {
			h.compare(fmt.Sprintf("push/%dMiB", size/harness.MiB), withPeakMemory(h.layerPushes(size)))
			h.compare(fmt.Sprintf("pull/%dMiB", size/harness.MiB), withPeakMemory(h.layerPulls(size)))
		}
	})
	on("lists", comparisonSetup{what: "directory", inMemory: true}, func(h *comparison) {
		h.compare("referrers", h.lists("list %d referrers", 1000, bench.Referrers))
		h.compare("tags", h.lists("list %d tags", 100_000, bench.Tags))
		h.compare("catalog", h.lists("list %d repositories", 10_000, bench.Catalog))
	})
	on("cache", comparisonSetup{what: "S3, cache on", s3: true, cache: true}, func(h *comparison) {
		h.compare("crowd", h.crowd(200, 8*harness.MiB))
		h.compare("cold", h.firstPulls(1, 256*harness.MiB))
		h.compare("hot", h.hotPulls(gib))
	})
	on("gigabit", comparisonSetup{what: "S3 at 1 Gbit/s, cache on", s3: true, cache: true, link: proxy.Narrow(1e9 / 8)}, func(h *comparison) {
		h.compare("cold/32MiB", h.firstPulls(1, 32*harness.MiB))
		h.compare("cold/256MiB", h.firstPulls(1, 256*harness.MiB))
		h.compare("cold/all-nodes", h.firstPulls(3, 128*harness.MiB))
	})
	on("distant", comparisonSetup{what: "S3 50 ms away", s3: true, link: proxy.Slow(distance, 0)}, func(h *comparison) {
		h.compare("ranges", h.ranges)
		h.compare("pull", h.layerPulls(32*harness.MiB))
	})
	on("tls", comparisonSetup{what: "S3, TLS", s3: true, tls: true}, func(h *comparison) {
		h.compare("push/small/16", h.smallPushes(16))
		h.compare("manifest/all", h.manifests)
		h.compare("push/64MiB", h.layerPushes(64*harness.MiB))
		h.compare("pull/64MiB", h.layerPulls(64*harness.MiB))
	})
	on("tls-cache", comparisonSetup{what: "S3, cache on, TLS", s3: true, cache: true, tls: true}, func(h *comparison) {
		h.compare("hot", h.hotPulls(256*harness.MiB))
	})
	on("login-s3", comparisonSetup{what: "S3, TLS, login, logs", s3: true, tls: true, login: true}, func(h *comparison) { common(h, 64*harness.MiB) })
	on("login-directory", comparisonSetup{what: "directory, TLS, login, logs", tls: true, login: true}, func(h *comparison) { common(h, 64*harness.MiB) })
	on("clients", comparisonSetup{what: "S3 20 ms away, TLS, login, logs", s3: true, tls: true, login: true, link: proxy.Slow(10*time.Millisecond, 0)}, func(h *comparison) {
		h.compare("crane-push", h.cranePushes)
		h.compare("containerd-pull", h.containerdPulls)
	})
	if peerHarbor != "" {
		on("harbor", comparisonSetup{what: "directory, robot's token", login: true, harbor: true}, func(h *comparison) {
			h.compare("push/small/1", h.tokenPushes(1))
			h.compare("push/small/16", h.tokenPushes(16))
			h.compare("manifest/all", h.tokenManifests)
		})
	}
}

// conditions returns a report that describes the setup and has no results yet. It fails the test if a configured program
// is missing.
func conditions(t *testing.T) bench.Report {
	r := bench.Report{Rounds: *benchRounds}
	versions := []string{versionOf(t, "Pontoon", harness.Binary(t), "--version"), versionOf(t, "versitygw", s3Program(t), "--version")}
	for _, p := range []struct{ name, program, flag string }{
		{bench.Distribution, harness.PeerDistribution, "--version"}, {bench.Zot, harness.PeerZot, "--version"}, {"nginx", peerNginx, "-v"},
	} {
		if p.program == "" {
			r.Missing = append(r.Missing, fmt.Sprintf("%s is missing; PEER_%s names its program.", p.name, strings.ToUpper(p.name)))
			continue
		}
		versions = append(versions, versionOf(t, p.name, p.program, p.flag))
	}
	if peerPontoon != "" {
		versions = append(versions, versionOf(t, otherRelease, peerPontoon, "--version"))
	}
	if peerHarbor == "" {
		r.Missing = append(r.Missing, "Harbor is missing; PEER_HARBOR names its address.")
	}
	var scratch syscall.Statfs_t
	harness.Must(t, syscall.Statfs(os.TempDir(), &scratch))
	files := "Files are on a disk. All registries sync what they write to a directory; the S3 server syncs nothing."
	if scratch.Type == unix.TMPFS_MAGIC {
		files = "FILES ARE IN MEMORY, so syncs cost nothing."
	}
	r.Conditions = []string{
		fmt.Sprintf("One machine of %d cores runs all servers and clients: %s.", runtime.NumCPU(), strings.Join(versions, ", ")),
		files + " Reads come from the page cache. For the lists the peers' directories are written for them, in memory where there is room.",
		"Pontoon is three nodes without an access log, and without a cache unless the load says so. " + bench.Settings,
		"One client speaks HTTP/1.1 to all, without a login unless the load says so. It goes straight to each server, and to the nodes in turn; " +
			"only the mix passes HAProxy. S3 requests are counted in the S3 server's access log, with those that a registry sends in the background.",
		"With \"login, logs\", every request has a password from an htpasswd file (bcrypt, cost 4), and every server logs each request. " +
			"Pontoon, which always has an audit log, and zot also write that. distribution has none.",
	}
	if *benchScale != 1 {
		r.Conditions = append(r.Conditions, fmt.Sprintf("Sizes, counts and times are at a scale of %v.", *benchScale))
	}
	return r
}

func s3Program(t *testing.T) string {
	if peerS3 == "" {
		return harness.RequireProgram(t, "versitygw")
	}
	return peerS3
}

var versionNumber = regexp.MustCompile(`(?i)(?:\bv|version[ :]+|nginx/)(\d+\.\d+\.\d+[\w.+-]*)|^pontoon (\S+)`)

// versionOf returns the name, followed by the program's version if it prints one.
func versionOf(t *testing.T, name, program, flag string) string {
	out, err := exec.CommandContext(t.Context(), program, flag).CombinedOutput()
	if err != nil {
		t.Fatalf("get the version of %s: %v: %s", name, err, out)
	}
	if found := versionNumber.FindSubmatch(out); found != nil {
		return fmt.Sprintf("%s %s%s", name, found[1], found[2])
	}
	return name
}

// scaled applies -perf.scale to a size, count or duration, with a minimum of least.
func scaled[T int | int64 | time.Duration](full, least T) T {
	return max(T(float64(full)**benchScale), least)
}
