package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

func TestMirrorToTargetThatDeniesHEAD(t *testing.T) {
	for choice, tags := range map[string]string{"older": "v1", "never": ""} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			w.remote.Fail(http.MethodHead, "", 0, remotetest.Status(http.StatusForbidden))
			w.remote.Fail(http.MethodGet, "/manifests/", 0, remotetest.Status(http.StatusForbidden))
			w.push("team/app:v1", "1")
			w.wantOutput("create dr ** far: --overwrite " + choice)
			w.wantRemoteTags("team/app", tags)
		})
	}
}

func TestMirrorPullsSignatureServedOnlyByTag(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		im := w.remote.AddImage("team/app", "v1", []byte("1"))
		signature := w.remote.AddImage("team/app", signatureTag(im), []byte("signature"))
		w.remote.Fail("", "/manifests/"+signature.Digest.String(), 0, remotetest.Status(http.StatusNotFound))
		w.wantOutput("create in far: **")
		w.wantOutput("run in")
		w.wantEqual(w.tag("team/app", signatureTag(im)), signature.Digest)
	})
}

func TestMirrorVerifyIgnoresAbsentForeignLayer(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.remote.AddManifest("team/app", "v1", v1.MediaTypeImageManifest, fmt.Appendf(nil,
			`{"schemaVersion":2,"config":{"mediaType":"a/b","digest":%q,"size":2},"layers":[{"mediaType":%q,"digest":%q,"size":1,"urls":["https://example.com/l"]}]}`,
			w.remote.AddBlob("team/app", []byte("{}")).Digest, "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip", digest.FromString("w")))
		w.wantOutput("create in far: **")
		w.wantOutput("run in", "1 copied")
		w.wantOutput("verify in", "1 the same")
	})
}

func TestOversizedLayerDoesNotBlockMirror(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.remote.Fail(http.MethodPut, "/team/large/blobs/", 0, remotetest.Status(http.StatusRequestEntityTooLarge))
		w.push("team/large:v1", "large")
		w.wantOutput("create dr ** far:")
		time.Sleep(10 * time.Second)
		w.push("team/app:v1", "1")
		w.wantRemoteTags("team/app", "v1")
		w.wantEqual(w.status("dr").GetFailed(), 1)
	})
}

func TestMirrorVerifyReportsDeniedLogin(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create dr ** far: --paused")
		w.remote.Fail("", "", 0, remotetest.Status(http.StatusForbidden))
		_, err := w.cli("verify dr")
		w.wantEqual(strings.HasPrefix(fmt.Sprint(err), "permission_denied"), true)
	})
}
