package drill

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

func TestARestoreFromTheReplicaNeedsNothingElse(t *testing.T) {
	t.Parallel()
	primary, replica, old, images := harness.NewDirectory(t), harness.NewDirectory(t), peerregistry.NewOldStore(t, false), peerregistry.Images{}
	old.WriteImage(t, images, "old/app", "v1", "imported", time.Now())
	section := harness.ReplicaYAML(replica) + "  bandwidth: 64KiB\n"
	d, n := singleNode(t, primary, section+old.Config())
	n.MustCLI("import", "in-place", "old")
	layer := pushLayer(t, n, images, "v1", 1000)
	n.MustCLI("storage", "status", "--wait", "50s")
	pushLayer(t, n, peerregistry.Images{}, "late", 16<<20)
	waitForOutput(t, n, "snapshot inspect "+replica.Root+" --tags", "late")
	var before struct {
		Replica struct{ CompleteIndex string }
	}
	n.DecodeCLI(&before, "storage", "status")
	n.Proc.Kill()
	harness.Must(t, os.RemoveAll(old.Root))
	harness.Must(t, os.RemoveAll(primary.Root))
	for command, succeeds := range map[string]bool{"snapshot restore latest": false, "snapshot verify latest": false, "snapshot list latest": true} {
		expectOutput(t, d.Sibling(strings.Fields(command)[1], section).Nodes[0], succeeds, command, "move the settings under replica to storage")
	}

	restored := d.Sibling("restored", noCache)
	n = restored.Nodes[0]
	n.EditConfig(primary.Root, replica.Root)
	// The marker may not list the last segment yet, but it lists the one with the complete moment.
	hidden := t.TempDir()
	segments, err := filepath.Glob(replica.Root + "/pontoon-backup/*/*/log/*.zst")
	harness.Must(t, err)
	var moved []string
	for _, segment := range segments {
		_, last, _ := strings.Cut(strings.TrimSuffix(filepath.Base(segment), ".zst"), "-")
		if len(moved) > 0 || last >= strings.Repeat("0", len(last)-len(before.Replica.CompleteIndex))+before.Replica.CompleteIndex {
			harness.Must(t, os.Rename(segment, filepath.Join(hidden, filepath.Base(segment))))
			moved = append(moved, segment)
		}
	}
	expectOutput(t, n, false, "snapshot verify latest", "are missing; everything before it is intact")
	for _, segment := range moved {
		harness.Must(t, os.Rename(filepath.Join(hidden, filepath.Base(segment)), segment))
	}

	stored := fileWith(t, replica.Root, layer)
	harness.Must(t, os.Remove(stored))
	expectOutput(t, n, false, "snapshot restore latest", "the replica lacks 1 older layers")
	harness.Must(t, os.WriteFile(stored, layer, 0o600))
	// The small config of the late image may or may not have reached the replica, so the number of missing layers varies.
	verified := expectOutput(t, n, false, "snapshot verify latest --deep", "16.0 MiB  team/app: it is missing")
	if strings.Contains(verified, "old/app") || strings.Count(verified, "team/app:") > 2 {
		t.Errorf("layers of earlier images are reported:\n%s", verified)
	}
	out := expectOutput(t, n, true, "snapshot restore latest", "(new tag, deleted)")
	restored.StartFirst()
	client := harness.NewClient(n.URL())
	images.ExpectAll(t, n.Name, client)
	harness.Must(t, client.Check(t.Context(), http.StatusNotFound, http.MethodHead, "/v2/team/app/manifests/late"))
	n.MustCLI(strings.Fields(regexp.MustCompile(`gc take-ownership.*`).FindString(out) + " --yes")...)
	pushLayer(t, n, images, "late", 16<<20)
	n.MustCLI("gc", "verify")
}

func TestSavingLayersFallsBackToTheReplica(t *testing.T) {
	t.Parallel()
	primary, replica, old, images := harness.NewDirectory(t), harness.NewDirectory(t), peerregistry.NewOldStore(t, false), peerregistry.Images{}
	old.WriteImage(t, images, "old/app", "v1", "imported", time.Now())
	_, n := singleNode(t, primary, harness.ReplicaYAML(replica)+old.Config())
	n.MustCLI("import", "in-place", "old")
	missing, damaged := pushLayer(t, n, images, "missing", 1000), pushLayer(t, n, images, "damaged", 2000)
	n.MustCLI("storage", "status", "--wait", "50s")
	link, backup := filepath.Join(t.TempDir(), "link"), filepath.Join(t.TempDir(), "backup")
	harness.Must(t, os.Symlink(filepath.Join(primary.Root, "_objects"), link))
	for _, dir := range []string{primary.Root, replica.Root + "/a/b", old.Root, link + "/backup"} {
		expectOutput(t, n, false, "snapshot save --layers "+dir, "choose a directory on other storage")
	}
	harness.Must(t, os.Remove(fileWith(t, primary.Root, missing)))
	harness.Must(t, os.WriteFile(fileWith(t, primary.Root, damaged), make([]byte, len(damaged)), 0o600))
	harness.Must(t, os.RemoveAll(old.Root))
	n.MustCLI("snapshot", "save", backup, "--layers")
	expectOutput(t, n, true, "snapshot verify --deep "+backup, " 0 of them missing")
	if out := expectOutput(t, n, false, "storage scrub --wait", "2 repaired"); !strings.Contains(out, "not checked") {
		t.Errorf("the scrub does not report the imported store:\n%s", out)
	}
}

func TestARestoreUsesTheReplicasCopyOfADamagedBackup(t *testing.T) {
	t.Parallel()
	primary, replica, images := harness.NewDirectory(t), harness.NewDirectory(t), peerregistry.Images{}
	section := harness.ReplicaYAML(replica)
	d, n := singleNode(t, primary, section)
	for _, tag := range []string{"v1", "v2"} {
		pushLayer(t, n, images, tag, 1000)
		n.MustCLI("storage", "status", "--wait", "50s")
	}
	n.Proc.Kill()
	segments, err := filepath.Glob(primary.Root + "/pontoon-backup/*/*/log/*.zst")
	harness.Must(t, err)
	last := segments[len(segments)-1]
	harness.ReplaceFile(t, last, "damaged")

	restored := d.Sibling("restored", section)
	n = restored.Nodes[0]
	expectOutput(t, n, false, "snapshot restore latest --from-replica", "--cluster")
	expectOutput(t, n, false, "snapshot verify latest", filepath.Base(last))
	unmounted := filepath.Join(t.TempDir(), "unmounted")
	harness.Must(t, os.Rename(replica.Root, unmounted))
	out := expectOutput(t, n, false, "snapshot restore latest", "first try its copy in the replica")
	suggested := regexp.MustCompile("backup restore [^`]*").FindString(out)
	expectOutput(t, n, false, suggested, "mount the replica")
	harness.Must(t, os.Mkdir(replica.Root, 0o700))
	expectOutput(t, n, false, suggested, "mount the replica")
	harness.Must(t, os.RemoveAll(replica.Root))
	harness.Must(t, os.Rename(unmounted, replica.Root))
	d.Sibling("explicit", section).Nodes[0].MustCLI(strings.Fields(suggested)...)
	n.MustCLI("backup", "restore", "latest")
	restored.StartFirst()
	images.ExpectAll(t, n.Name, harness.NewClient(n.URL()))

	n.Proc.Kill()
	harness.Must(t, os.RemoveAll(primary.Root+"/pontoon-backup"))
	n = d.Sibling("bare", section).Nodes[0]
	expectOutput(t, n, false, "backup restore latest", "add --from-replica")
	n.MustCLI(strings.Fields(suggested)...)
}

func TestARestoreChecksTheLayersOfAStoreThatIsOlderThanTheReplica(t *testing.T) {
	t.Parallel()
	primary, images, older := harness.NewDirectory(t), peerregistry.Images{}, t.TempDir()
	section := harness.ReplicaYAML(harness.NewDirectory(t))
	d, n := singleNode(t, primary, section)
	pushLayer(t, n, images, "v1", 1000)
	n.MustCLI("storage", "status", "--wait", "50s")
	n.Proc.Kill()
	harness.Must(t, os.CopyFS(older, os.DirFS(primary.Root)))
	d.StartFirst()
	pushLayer(t, n, images, "v2", 2000)
	n.MustCLI("storage", "status", "--wait", "50s")
	n.Proc.Kill()

	n = d.Sibling("staging", section).Nodes[0]
	n.EditConfig(primary.Root, older)
	expectOutput(t, n, true, "backup restore latest", "team/app: it is missing")
}
