package setup

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

func firstNodePlan(t *testing.T) *Plan {
	return &Plan{
		Start: true, Hosts: []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}, Names: []string{"127.0.0.1"}, Balancer: HAProxy,
		Store: Store{Mount: t.TempDir()}, User: "ann", Dir: t.TempDir(),
	}
}

func TestStartNeedsNoHtpasswdAtEitherSite(t *testing.T) {
	primary, standby := firstNodePlan(t), firstNodePlan(t)
	primary.Admins = []string{"carla", "user:ann"}
	standby.Start, standby.Standby, standby.User, standby.ClusterSecretFile = false, true, "", primary.Path(secretFile)
	for _, p := range []*Plan{primary, standby} {
		report, err := p.Run(nil, io.Discard, true)
		if err != nil || slices.Contains(report.Files, usersFile) {
			t.Fatalf("got %v, %v, want no htpasswd file", report, err)
		}
	}
	if c, err := config.Load(primary.Path(configFile), config.Host{}); err != nil || !slices.Equal(c.Bootstrap.Admins, []string{"ann", "carla"}) {
		t.Errorf("the password's user is not the first admin: %v, %v", primary.Admins, err)
	}
}

func TestStartRejectsAnEarlierNodeAndRemovesItsOwnFiles(t *testing.T) {
	p, data := firstNodePlan(t), t.TempDir()
	report, err := p.Run(nil, io.Discard, true)
	if err := errors.Join(err, os.WriteFile(filepath.Join(data, "node.json"), []byte(`{"cluster_id":"old"}`), 0o600)); err != nil {
		t.Fatal(err)
	}
	_, err = p.FirstNode(t.Context(), report, config.Host{Env: []string{"REGISTRY_CLUSTER_DATADIR=" + data}})
	if left, _ := os.ReadDir(p.Dir); !errors.Is(err, ErrExists) || len(left) > 0 || checkAbsent(data, cluster.FirstNodeFile) != nil {
		t.Errorf("got %v and the files %v, want ErrExists and no files", err, left)
	}
}

func TestJoinAsksForCredentialsAndThenContinuesWithoutAToken(t *testing.T) {
	home := t.TempDir()
	j := &Join{Dir: t.TempDir(), Host: config.Host{Name: "host", EUID: 1000, Env: []string{"HOME=" + home}}}
	j.Settings = append(j.Settings, "cluster.join=[127.0.0.1, 127.0.0.3]", "cluster.addr=:7000", "cluster.voters=3", "cluster.node=04")
	// An earlier attempt was killed while it wrote the secret.
	if err := writeFiles(j.Dir, []file{{claimFile, []byte("claim"), true}, {".secret.partial", []byte("half"), true}}, noGroup); err != nil {
		t.Fatal(err)
	}
	_, err := j.install(t.Context(), &config.Bundle{
		Settings: "version: 0.1\ncluster: {join: [127.0.0.1, 127.0.0.2]}\nstorage: {s3: {bucket: layers, region: r}}",
		Files:    []config.BundleFile{{Key: "cluster.secretfile", Name: secretFile, Content: []byte(cluster.GenerateSecret())}},
		Needed:   []string{"$AWS_PROFILE"},
	}, "127.0.0.2")
	if err == nil || !strings.Contains(err.Error(), "$AWS_PROFILE") {
		t.Fatalf("got %v, want an error that names the variable", err)
	}
	if c, err := config.Load(filepath.Join(j.Dir, configFile), config.Host{}); err != nil || !strings.HasPrefix(c.Cluster.DataDir, home) {
		t.Errorf("another user gets another data directory (%v)", err)
	}
	renamed := *j
	renamed.Settings = []string{"cluster.node=other"}
	if _, err := renamed.Run(t.Context(), nil); !errors.As(err, new(*InvalidError)) {
		t.Errorf("got %v, want an error for a setting that would be ignored", err)
	}
	_, err = j.Run(t.Context(), nil)
	err = errors.Join(err, j.Finish())
	if left, _ := os.ReadDir(j.Dir); err != nil || len(left) != 2 {
		t.Errorf("got %v and %v, want the configuration and the secret", err, left)
	}
}

func TestJoinRejectsAnEmptyMountPoint(t *testing.T) {
	j := &Join{Dir: t.TempDir(), Host: config.Host{Name: "host"}}
	j.Settings = []string{"cluster.datadir=" + t.TempDir(), "storage.filesystem.rootdirectory=" + t.TempDir()}
	_, err := j.install(t.Context(), &config.Bundle{
		Settings: "version: 0.1\ncluster: {join: [127.0.0.1, 127.0.0.2]}\nstorage: {filesystem: {shared: true}}",
		Files:    []config.BundleFile{{Key: "cluster.secretfile", Name: secretFile, Content: []byte(cluster.GenerateSecret())}},
	}, "127.0.0.2")
	if err == nil || !strings.Contains(err.Error(), "mount the shared directory") {
		t.Errorf("got %v, want advice to mount the directory", err)
	}
}
