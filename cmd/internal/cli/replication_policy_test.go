package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
)

const prodVulnerabilityPolicy = `set_verdict_policy {policy {gates {name: "g" repositories: "team/**" tags: "prod" severity: SEVERITY_HIGH}}}`

// withEachProdPolicy runs a test with that rule as a registry-wide rule, and as a rule of the project.
func withEachProdPolicy(t *testing.T, test func(*mirrorRig)) {
	for _, command := range []string{"set_verdict_policy {", `set_project_policy {project: "team" `} {
		withMirrorRig(t, remotetest.Options{}, func(w *mirrorRig) {
			w.do(`set_scanners {scanners {name: "s"}}`)
			w.do("%s", strings.Replace(prodVulnerabilityPolicy, "set_verdict_policy {", command, 1))
			test(w)
		})
	}
}

func (rig *mirrorRig) storeScanReport(repository string, im remotetest.Image, findings string) {
	rig.do(`put_report {repository: %q digest: "%s" scanner: "s" %s report {outcome: SCAN_OUTCOME_DONE}}`, repository, escapeBytes(metaDigest(im.Digest).Bytes()), findings)
}

func TestPullMirrorSetsTagOnlyAfterScanPasses(t *testing.T) {
	withEachProdPolicy(t, func(w *mirrorRig) {
		good, bad := w.remote.AddImage("library/good", "prod", []byte("good")), w.remote.AddImage("library/bad", "prod", []byte("bad"))
		w.wantOutput("create team/in far:library/** team/up/** --schedule @daily")
		waitForMirrors()
		waitForMirrors() // longer than a tag update waits for verification
		w.wantEqual(w.tag("team/up/good", "prod"), "")
		w.storeScanReport("team/up/good", good, "")
		w.storeScanReport("team/up/bad", bad, `add {id: "CVE-1" severity: SEVERITY_HIGH}`)
		waitForMirrors()
		w.wantEqual(w.tag("team/up/good", "prod"), good.Digest)
		w.wantEqual(w.tag("team/up/bad", "prod"), "")
		w.wantOutput("status team/in", "CVE-1")
	})
}

// An import copies through the distribution API, which preserves only the message of an error.
func TestCopyThroughDistributionAPIWaitsForScan(t *testing.T) {
	withEachProdPolicy(t, func(w *mirrorRig) {
		im, done := w.remote.AddImage("app", "prod", []byte("layer")), make(chan error)
		copier := transfer.New(transfer.Config{Source: transfer.Remote(w.client), Target: transfer.Remote(w.registry)})
		go func() {
			_, err := copier.Copy(w.t.Context(), transfer.Image{From: "app", To: "team/app", Tag: "prod"})
			done <- err
		}()
		time.Sleep(10 * time.Second)
		w.storeScanReport("team/app", im, "")
		w.must(<-done)
		w.wantEqual(w.tag("team/app", "prod"), im.Digest)
	})
}
