package server

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/blobs/testport"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

func TestAChangeThatOutlastsARollingRestartIsAProblem(t *testing.T) {
	path := filepath.Join(t.TempDir(), "config.yml")
	write := func(t *testing.T, settings string) {
		if err := os.WriteFile(path, []byte("version: 0.1\n"+settings), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(t, "")
	first, err := config.Load(path, testProcess().Host)
	if err != nil {
		t.Fatal(err)
	}
	prepare := func(r *registry) { r.settings.source = config.NewReread(first, path, testProcess().Host) }
	simulatePreparedNode(t, prepare, func(t *testing.T, r *registry) {
		expectAfter := func(d time.Duration, want bool) {
			t.Helper()
			time.Sleep(d)
			status, err := r.status.Status(t.Context())
			problems := fmt.Sprint(words.JobProblems(status.GetJobs()))
			if err != nil || !status.GetNode().GetReady() || strings.Contains(problems, "not applied yet: scrub.interval") != want {
				t.Errorf("after %v: got %s, %v, want a problem: %v", d, problems, err, want)
			}
		}
		write(t, "scrub: {interval: 100h}\n")
		expectAfter(settingsGrace-settingsInterval, false)
		expectAfter(4*settingsInterval, true)
		write(t, "")
		expectAfter(2*settingsInterval, false)
	})
}

func TestAChangedPasswordIsRecordedForStandbysWithinATerm(t *testing.T) {
	path := filepath.Join(t.TempDir(), "htpasswd")
	write := func(t *testing.T, line string) {
		if err := os.WriteFile(path, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(t, "ben:$2b$04$hH733wmbOkoQDkgU7P41M.O6o/zC.ouNb15MRK9c3bq2GoqSUyVay")
	simulatePreparedNode(t, func(*registry) {}, func(t *testing.T, r *registry) {
		before := r.htpasswdDigest()
		write(t, "ben:$2y$04$OKHKdO774ik5PwUtu6.HiekQ9APzurfw2i757ZSqWjjTB9Fj9UeQy\n")
		time.Sleep(3 * settingsInterval)
		after := r.htpasswdDigest()
		system, err := r.node.System()
		recorded := fmt.Sprint(system.GetSettings().GetSecurity())
		if err != nil || after == before || !strings.Contains(recorded, after) {
			t.Errorf("the digest changed from %s to %s, and the record is %s (%v)", before, after, recorded, err)
		}
	}, "REGISTRY_AUTH_HTPASSWD_PATH="+path)
}

func TestASecondClusterSecretIsAProblemAfterADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		current, retired := strings.Repeat("a", 64), strings.Repeat("b", 64)
		keys, err := trust.New([]string{current}, "node", time.Now)
		must(t, err)
		r := &registry{secrets: &clusterSecrets{trust: keys}, settings: settingsWatch{interval: settingsInterval, grace: settingsGrace}}
		var jobs health.Registry
		go jobs.Run(t.Context(), "settings", false, r.watchOwnSettings)
		expectAfter := func(d time.Duration, want bool) {
			t.Helper()
			time.Sleep(d)
			if got := fmt.Sprint(jobs.Status(t.Context())); strings.Contains(got, "finish the rotation") != want {
				t.Errorf("after %v: got %s, want a problem: %v", d, got, want)
			}
		}
		expectAfter(2*maxRotation, false)
		must(t, keys.Reload([]string{current, retired}))
		expectAfter(maxRotation-time.Hour, false)
		expectAfter(2*time.Hour, true)
		must(t, keys.Reload([]string{current}))
		expectAfter(time.Hour, false)
	})
}

const memberConfig = `version: 0.1
http: {addr: '127.0.0.1:0', debug: {addr: none}}
storage: {filesystem: {rootdirectory: DIR/store, shared: true}}
cluster: {node: NAME, datadir: DIR/NAME, secretfile: DIR/secret, disk: {minfree: 1MiB, ballast: 0}}
`

func freeAddresses(t *testing.T, n int) (addresses []string) {
	for range n {
		addresses = append(addresses, testport.Borrow(t))
	}
	return addresses
}

func TestADifferenceBetweenMembersIsAProblemInStatus(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	dir, addresses := socketDir(t), freeAddresses(t, 4)
	gossip, peers := addresses[:2], addresses[2:]
	must(t, config.WriteSecret(dir+"/secret"))
	must(t, os.Mkdir(dir+"/store", 0o700))
	var nodes []*registry
	for i, name := range []string{"a", "b"} {
		process, path := testProcess(
			"REGISTRY_CLUSTER_JOIN="+strings.Join(gossip, ","), "REGISTRY_CLUSTER_GOSSIP_ADDR="+gossip[i],
			"REGISTRY_CLUSTER_ADDR="+peers[i], fmt.Sprintf("REGISTRY_PROJECTS_FORBIDPUBLIC=%t", name == "b"),
		), filepath.Join(dir, name+".yml")
		must(t, os.WriteFile(path, []byte(strings.NewReplacer("DIR", dir, "NAME", name).Replace(memberConfig)), 0o600))
		c, err := config.Load(path, process.Host)
		must(t, err)
		r, err := open(t.Context(), c.Config, process, slog.New(slog.DiscardHandler))
		must(t, err)
		r.settings = settingsWatch{source: config.NewReread(c, path, process.Host), interval: time.Second}
		stopped := make(chan error, 1)
		go func() { stopped <- r.run(t.Context()) }()
		t.Cleanup(func() { must(t, <-stopped) })
		nodes = append(nodes, r)
	}
	const want = `projects.forbidpublic is "false" on a, "true" on b`
	for _, r := range nodes {
		waitFor(t, "status reports that "+want, func() bool {
			status, err := r.status.Status(t.Context())
			return err == nil && strings.Contains(fmt.Sprint(words.JobProblems(status.GetJobs())), want)
		})
	}
}

func TestStandbyWithItsOwnIssuerIsAdvisedToAddAnEntry(t *testing.T) {
	if got := differenceAdvice(meta.IssuerSetting + "kubernetes"); !strings.Contains(got, "its own entry") {
		t.Errorf("got the advice %q", got)
	}
}
