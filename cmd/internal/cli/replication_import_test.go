package cli

import (
	"fmt"
	"net/http/httptest"
	"testing"
	"time"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

func TestAMirrorDoesNotCopyAnImportedTagBackToItsSource(t *testing.T) {
	for _, isSource := range []bool{true, false} {
		inPair(t, 0, func(_, w *mirrorRig) {
			server := httptest.NewUnstartedServer(w.remote) // simulated time stops while it runs
			defer server.Close()
			config := remote.Config{URL: remotetest.URL, Transport: remotetest.Transport(w.remote)}
			if isSource {
				config.URL = "http://" + server.Listener.Addr().String()
			}
			client, err := remote.New(config)
			w.must(err)
			w.stop()
			w.client = client
			w.restartLeader()
			w.wantOutput("create team/dr team/app team/far:team/app --paused")

			image := addBuiltOn(w.remote, "stable", 1)
			sbom := remote.FallbackTag(image.Digest) + ".sbom"
			oldSBOM := w.remote.AddImage(appRepository, sbom, []byte("old"))
			server.Start()
			w.runImport("registry", server.URL, appRepository)
			server.Close()
			want, wantSBOM := addBuiltOn(w.remote, "stable", 2), w.remote.AddImage(appRepository, sbom, []byte("newer"))
			w.runMirror()
			if !isSource {
				want, wantSBOM = image, oldSBOM
			}
			w.wantEqual(w.remote.Tag(appRepository, "stable"), want.Digest)

			w.publish(image, appRepository, "v1")
			pushed := w.push(appRepository+":stable", "pushed")
			w.runMirror()
			w.wantEqual(w.remote.Tag(appRepository, "stable"), pushed.Digest)
			w.wantEqual(w.remote.Tag(appRepository, sbom), wantSBOM.Digest)
		})
	}
}

func TestRetentionByPullsKeepsCopiesUntilOtherImagesArePulled(t *testing.T) {
	inPair(t, 0, func(_, w *mirrorRig) {
		for i := 1; i <= 3; i++ {
			addBuiltOn(w.remote, fmt.Sprint("old-", i), i)
		}
		w.importFrom(w.remote)
		w.pushBuilds(3)
		pull := func(tag string) {
			time.Sleep(time.Second)
			w.pull(tag)
			awaitPullReports()
		}
		w.wantEqual(w.lastPulled(2), "build-2 build-3 old-1 old-2 old-3")
		pull("old-1")
		w.wantEqual(w.lastPulled(2), "build-3 old-1 old-2 old-3")
		pull("build-3")
		w.wantEqual(w.lastPulled(2), "build-3 old-1 old-2 old-3") // the pull of a copy displaces no other copy
		pull("build-2")
		w.wantEqual(w.lastPulled(2), "build-2 build-3")
	})
}

func TestAMirrorCopiesATagThatIsImportedAfterItsDeletion(t *testing.T) {
	for _, config := range []string{`{}`, `{"created":"2025-06-01T00:00:00Z"}`} {
		inBothDirections(t, func(source, target, owner *mirrorRig) {
			imported := source.publish(addWithConfig(source.builder, "studio", "", v1.MediaTypeImageConfig, config), appRepository, "latest")
			export := source.exportLayout("latest")
			source.push(appRepository+":latest", "earlier")
			owner.runMirror()
			time.Sleep(time.Second)
			source.remove(appRepository, "latest")
			source.runImport("layout", export)
			owner.runMirror()
			target.wantEqual(target.tag(appRepository, "latest"), imported.Digest)
		})
	}
}
