package config

import (
	"bytes"
	"log/slog"
	"runtime/debug"
	"strings"
	"testing"
)

const s3Config = "version: 0.1\nstorage: {s3: {bucket: layers, region: eu-1}}\n"

// stalledPull is the measured memory use of a client that has stopped reading a layer.
const stalledPull = 160 << 10

// The budget must stay within any resource limits at or above the minimum.
func TestBudgetFitsResourceLimits(t *testing.T) {
	for name, text := range map[string]string{"directory": "", "s3": s3Config} {
		for _, nodes := range []string{"", "127.0.0.1:7947"} {
			c := mustParse(t, text, "REGISTRY_CLUSTER_ADDR="+nodes, "REGISTRY_CLUSTER_SECRETFILE=x", "REGISTRY_HTTP_MAXCONNECTIONS=100000").Config
			for files := int64(minFiles); files < 2_000_000; files += files / 10 {
				p := newBudget(Given{files: files}, c)
				sum := reservedFiles + int64(p.node.StateFiles+p.node.Accepted) + 2*p.clients + max(min(p.clients/4, 256)-8, 0)
				if c.Storage.Driver == "s3" {
					sum += p.calls
				}
				if sum > files || p.clients < minClients {
					t.Errorf("%s %s: of %d files %+v takes %d", name, nodes, files, p, sum)
				}
			}
			for memory := int64(minMemory); memory < 8<<30; memory += memory / 10 {
				p := newBudget(Given{memory: memory}, c)
				parts := p.node.Cache + 2*int64(p.node.WriteBuffer)
				if c.Storage.Driver == "s3" {
					parts += p.uploads
				}
				if real := p.heap - p.ballast; real > memory*85/100 || parts > real*3/4 || p.windows > memory/8 || p.clients < minClients || parts+p.requests+p.clients*stalledPull > memory*85/100 {
					t.Errorf("%s: of %d MiB %+v takes %d MiB, and the parts of it %d", name, memory>>20, p, real>>20, parts>>20)
				}
			}
		}
	}
}

// The test uses the limits of the packaged service and a machine with 2.5 GiB.
func TestAmpleLimitsLowerNoSetting(t *testing.T) {
	for text, heap := range map[string]int64{"": 240 + 144 + 64, s3Config: 240 + 96 + 64} {
		c := mustParse(t, text).Config
		for _, g := range []Given{{}, {files: 65536, memory: 2560 << 20}} {
			p := newBudget(g, c)
			if p.clients != 8192 || p.calls != 256 || p.uploads != 240<<20 || p.heap != heap<<20 || p.ballast != 64<<20 || p.windows != 128<<20 || p.node.Cache != 0 || p.node.WriteBuffer != 0 {
				t.Errorf("of %+v: %+v", g, p)
			}
			if err := checkMinimums(g, c); err != nil {
				t.Error(err)
			}
		}
	}
}

// Explicit memory settings take precedence over values derived from the limits.
func TestExplicitMemorySettingsTakePrecedence(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)
	p := newBudget(Given{memory: 192 << 20}, mustParse(t, "").Config)
	for _, c := range []struct {
		said map[string]string
		want int64
	}{
		{map[string]string{"GOMEMLIMIT": "1GiB"}, 12345},
		{map[string]string{"GOGC": "50"}, p.heap - p.ballast},
		{nil, p.heap},
	} {
		debug.SetMemoryLimit(12345)
		release := p.tuneCollector(func(name string) string { return c.said[name] })
		if got := debug.SetMemoryLimit(-1); got != c.want {
			t.Errorf("with %v the limit is %d, want %d", c.said, got, c.want)
		}
		release()
	}
}

func TestOnlyAConfiguredConnectionLimitWarnsAboutMemory(t *testing.T) {
	for level, env := range map[string][]string{"INFO": nil, "WARN": {"REGISTRY_HTTP_MAXCONNECTIONS=8000"}} {
		var log bytes.Buffer
		read := mustParse(t, s3Config, append(env, "REGISTRY_CLUSTER_DATADIR="+t.TempDir())...)
		_, release, err := read.Fit(Given{files: 1 << 20, memory: 1 << 30}, func(string) string { return "off" }, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		release()
		if strings.Count(log.String(), "level=") != 1 || !strings.Contains(log.String(), "level="+level) {
			t.Errorf("expected one line at level %s, got\n%s", level, &log)
		}
	}
}

// A lowered setting is logged with its old and new value, and takes effect.
func TestLoweredSettingsAreLogged(t *testing.T) {
	var log bytes.Buffer
	read := mustParse(t, s3Config, "REGISTRY_CLUSTER_DATADIR="+t.TempDir())
	c, release, err := read.Fit(Given{files: 1024, memory: 256 << 20}, func(string) string { return "off" }, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	release()
	for _, want := range []string{"key=http.maxconnections configured=8192 now=", "key=storage.s3.maxcalls configured=256 now=102",
		"key=storage.s3.memory configured=251658240 now="} {
		if strings.Count(log.String(), want) != 1 {
			t.Errorf("no %q in\n%s", want, log.String())
		}
	}
	if c.HTTP.MaxConnections >= 8192 || c.Storage.S3.MaxCalls != 102 || c.Storage.S3.Memory >= 240<<20 {
		t.Errorf("in effect are %d connections, %d calls, %d bytes", c.HTTP.MaxConnections, c.Storage.S3.MaxCalls, c.Storage.S3.Memory)
	}
	if err := c.Limits.Check().Run(t.Context()); err == nil || !strings.Contains(err.Error(), "open file limit is 1024, enough for ") ||
		!strings.Contains(err.Error(), "http.maxconnections is 8192: raise the limit") {
		t.Errorf("the status says %v", err)
	}
	again := mustParse(t, s3Config, "REGISTRY_CLUSTER_DATADIR="+read.Cluster.DataDir)
	if pending := (&Reread{First: read}).NeedRestart(again); len(pending) > 0 {
		t.Errorf("a reload of the same configuration waits for a restart to use %v", pending)
	}
}
