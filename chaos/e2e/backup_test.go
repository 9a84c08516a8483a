package e2e

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// backupKeys creates the keys of the nodes and the offline key in dir, and returns the lines of backup.encryption.
func backupKeys(t *testing.T, dir string) string {
	var recipient string
	for _, file := range []string{"node.key", "stranger.key", "offline.key"} {
		keygen := &harness.Node{T: t, ConfigFile: os.DevNull}
		recipient = strings.TrimSpace(keygen.MustCLI("snapshot", "keygen", filepath.Join(dir, file)))
	}
	return fmt.Sprintf("  encryption: {identityfile: %s/node.key, recipients: [%s]}\n", dir, recipient)
}

func expectFailure(t *testing.T, n *harness.Node, text string, args ...string) {
	t.Helper()
	if out, err := n.CLI(args...); err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("%q: got %s%v, expected %q", args, out, err, text)
	}
}

func expectSuccess(t *testing.T, n *harness.Node, text string, args ...string) {
	t.Helper()
	if out := n.MustCLI(args...); !strings.Contains(out, text) {
		t.Errorf("%q: got %s, expected %q", args, out, text)
	}
}

// filesBelow returns the files that match the pattern or are below a directory that does.
func filesBelow(t *testing.T, pattern string) (files []string) {
	roots, err := filepath.Glob(pattern)
	harness.Must(t, err)
	for _, root := range roots {
		harness.Must(t, filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() {
				files = append(files, path)
			}
			return err
		}))
	}
	return files
}

func expectEncrypted(t *testing.T, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		files := filesBelow(t, pattern)
		if len(files) == 0 {
			t.Errorf("%s has no files", pattern)
		}
		for _, file := range files {
			if body, err := os.ReadFile(file); err != nil || !bytes.HasPrefix(body, []byte("age-encryption.org/v1\n")) {
				t.Errorf("%s is not encrypted: %v", file, err)
			}
		}
	}
}

func expectPulls(t *testing.T, n *harness.Node, repository string, tags ...string) {
	t.Helper()
	for _, tag := range tags {
		_, err := harness.NewClient(n.URL()).PullImage(t.Context(), repository, tag)
		harness.Must(t, err)
	}
}

// TestEncryptedBackupsNeedOnlyTheOfflineKey loses the node with its key and its cluster secret.
func TestEncryptedBackupsNeedOnlyTheOfflineKey(t *testing.T) {
	t.Parallel()
	dir, replica := t.TempDir(), t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	plain := fmt.Sprintf("replica: {filesystem: {rootdirectory: %s}}\naudit: {rotate: 1s}\nbackup:\n  directory: %s/backups\n", replica, dir)
	encrypted := plain + backupKeys(t, dir)
	c := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s", ExtraYAML: encrypted})
	n := c.Nodes[0]
	n.PushSmall("team/app", "v1")
	n.MustCLI("snapshot", "save")
	n.MustCLI("snapshot", "save", path("file.tar"))
	n.PushSmall("team/app", "v2")
	n.WaitForOutput("v2", "snapshot", "inspect", "latest", "--tags")
	n.MustCLI("storage", "status", "--wait", "1m")
	harness.Must(t, n.VerifyAudit())
	harness.Must(t, n.Proc.Terminate(time.Minute))
	expectEncrypted(t, path("file.tar"), path("backups/pontoon-backup"), path("backups/pontoon-audit"), replica+"/pontoon-backup")

	harness.Must(t, os.Remove(path("node.key")))
	harness.ReplaceFile(t, c.SecretFile, strings.Repeat("rotated-", 8)+"\n")
	expectFailure(t, n, "node.key does not exist", "config", "check")
	restored := c.Sibling("restored", encrypted)
	r, audit := restored.Nodes[0], filepath.Dir(filepath.Dir(filesBelow(t, path("backups/pontoon-audit"))[0]))
	for _, args := range [][]string{
		{"snapshot", "verify", path("file.tar"), "--deep"}, {"snapshot", "verify", replica}, {"audit", "verify", "--from", audit},
		{"audit", "--from", audit}, {"snapshot", "restore", "latest"},
	} {
		expectFailure(t, r, "is encrypted, and no key is available", args...)
		expectFailure(t, r, "is encrypted to other keys", append(args, "--identity", path("stranger.key"))...)
		if written := filesBelow(t, restored.DataDir); len(written) > 0 {
			t.Errorf("%q wrote %q", args, written)
		}
		r.MustCLI(append(args, "--identity", path("offline.key"))...)
	}
	expectSuccess(t, r, "team/app", "audit", "--from", audit, "--identity", path("offline.key"))
	r.MustCLI("snapshot", "keygen", path("node.key"))
	restored.StartFirst()
	expectPulls(t, r, "team/app", "v1", "v2")
	r.MustCLI("snapshot", "save")
}

// writeDistributionImage stores the image old/app:v1 in the layout of distribution's filesystem driver.
func writeDistributionImage(t *testing.T, root string) {
	config := []byte(`{"imported":true}`)
	manifest := harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaConfig, config))}.Encode()
	write := func(name string, content []byte) {
		path := filepath.Join(root, "docker/registry/v2", name)
		harness.Must(t, os.MkdirAll(filepath.Dir(path), 0o750))
		harness.Must(t, os.WriteFile(path, content, 0o600))
	}
	for folder, content := range map[string][]byte{"_layers": config, "_manifests/revisions": manifest} {
		digest := harness.DigestOf(content)
		hex := strings.TrimPrefix(digest, "sha256:")
		write("blobs/sha256/"+hex[:2]+"/"+hex+"/data", content)
		write("repositories/old/app/"+folder+"/sha256/"+hex+"/link", []byte(digest))
	}
	write("repositories/old/app/_manifests/tags/v1/current/link", []byte(harness.DigestOf(manifest)))
}

// TestSelfContainedBackupSurvivesTheLossOfAllStores follows "Restore a self-contained backup" in the disaster runbook.
func TestSelfContainedBackupSurvivesTheLossOfAllStores(t *testing.T) {
	t.Parallel()
	dir, bucket, fresh := t.TempDir(), harness.NewBucket(t), harness.NewBucket(t)
	backup, old, encryption := filepath.Join(dir, "backup"), filepath.Join(dir, "old"), "backup:\n"+backupKeys(t, dir)
	writeDistributionImage(t, old)
	c := harness.NewCluster(t, bucket, harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s",
		ExtraYAML: encryption + noAutomaticScrub + "stores: [{name: old, filesystem: {rootdirectory: " + old + "}}]\n"})
	n, client := c.Nodes[0], harness.NewClient(c.Nodes[0].URL())
	n.MustCLI("import", "in-place", "old")
	first := client.PushTiny(t, "team/app", "v1")
	expectSuccess(t, n, "copied 2,", "snapshot", "save", backup, "--layers")

	n.MustCLI("storage", "verify")
	second := client.PushTiny(t, "team/app", "version2")
	stored := bucket.FileOfSize(t, len(second.Blob))
	harness.Must(t, os.Rename(stored, stored+"-moved"))
	expectFailure(t, n, "no backup was saved, because 1 layers are missing", "snapshot", "save", backup, "--layers")
	if out := n.MustCLI("snapshot", "inspect", backup, "--tags"); strings.Contains(out, second.Tag) {
		t.Errorf("the failed save is visible: %s", out)
	}
	harness.Must(t, os.Rename(stored+"-moved", stored))
	expectSuccess(t, n, "copied 1,", "snapshot", "save", backup, "--layers", "--prune")
	expectSuccess(t, n, "000002-", "snapshot", "list", backup)
	expectEncrypted(t, backup+"/pontoon-snapshots/*.tar")

	harness.Must(t, n.Proc.Terminate(time.Minute))
	bucket.Server.Kill()
	harness.Must(t, os.RemoveAll(old))
	restored, again := c.Sibling("restored", encryption), c.Sibling("again", encryption)
	r := restored.Nodes[0]
	r.EditConfig(bucket.YAML(), fresh.YAML())
	again.Nodes[0].EditConfig(bucket.YAML(), fresh.YAML())
	saved := filesBelow(t, backup+"/pontoon-layers/sha256/*/"+strings.TrimPrefix(harness.DigestOf(first.Blob), "sha256:"))[0]
	harness.ReplaceFile(t, saved, strings.ToUpper(string(first.Blob)))
	expectFailure(t, r, "1 layers are missing or damaged", "snapshot", "verify", backup, "--deep")
	expectFailure(t, r, "1 layers are missing or damaged in the backup", "snapshot", "restore", backup)
	harness.ReplaceFile(t, saved, string(first.Blob))
	expectSuccess(t, r, "layers: 3,", "snapshot", "verify", backup, "--deep")
	expectSuccess(t, r, "The store belongs to the new cluster", "snapshot", "restore", backup)
	expectFailure(t, again.Nodes[0], "belongs to cluster", "snapshot", "restore", backup)
	restored.StartFirst()
	expectPulls(t, r, "team/app", first.Tag, second.Tag)
	expectPulls(t, r, "old/app", "v1")
	r.WaitForOutput("owned by this cluster", "gc", "status")
	r.MustCLI("gc", "verify")
	expectSuccess(t, r, "copied 0,", "snapshot", "save", backup, "--layers")
	expectSuccess(t, r, "not in use", "import", "status")
}
