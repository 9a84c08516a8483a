package mirror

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

func TestATargetThatDeniesALookAtWhatItLacksGetsTheImage(t *testing.T) {
	for choice, tags := range map[string]string{"older": "v1", "never": ""} {
		inWorld(t, plain, func(w *world) {
			w.far.Fail(http.MethodHead, "", 0, remotetest.Status(http.StatusForbidden))
			w.push("team/app:v1", "1")
			w.says("create dr ** far: --overwrite " + choice)
			w.arrive("team/app", tags)
		})
	}
}

func TestASignatureThatIsServedOnlyByItsTagIsPulled(t *testing.T) {
	inWorld(t, plain, func(w *world) {
		im := w.far.AddImage("team/app", "v1", []byte("1"))
		signature := w.far.AddImage("team/app", signatureTag(im), []byte("signature"))
		w.far.Fail("", "/manifests/"+signature.Digest.String(), 0, remotetest.Status(http.StatusNotFound))
		w.says("create in far: **")
		w.says("run in")
		w.equal(w.tag("team/app", signatureTag(im)), signature.Digest)
	})
}

func TestVerifyDoesNotMissAForeignLayerThatNeitherSideHas(t *testing.T) {
	inWorld(t, plain, func(w *world) {
		w.far.AddManifest("team/app", "v1", v1.MediaTypeImageManifest, fmt.Appendf(nil,
			`{"schemaVersion":2,"config":{"mediaType":"a/b","digest":%q,"size":2},"layers":[{"mediaType":%q,"digest":%q,"size":1,"urls":["https://example.com/l"]}]}`,
			w.far.AddBlob("team/app", []byte("{}")).Digest, "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip", digest.FromString("w")))
		w.says("create in far: **")
		w.says("run in", "1 copied")
		w.says("verify in", "1 the same")
	})
}

func TestALayerThatIsTooLargeForTheTargetHoldsUpNoOther(t *testing.T) {
	inWorld(t, plain, func(w *world) {
		w.far.Fail(http.MethodPut, "/team/large/blobs/", 0, remotetest.Status(http.StatusRequestEntityTooLarge))
		w.push("team/large:v1", "large")
		w.says("create dr ** far:")
		time.Sleep(10 * time.Second)
		w.push("team/app:v1", "1")
		w.arrive("team/app", "v1")
		w.equal(w.status("dr").GetFailed(), 1)
	})
}

func TestVerifyTellsARefusedLoginFromAnOutage(t *testing.T) {
	inWorld(t, plain, func(w *world) {
		w.says("create dr ** far: --paused")
		w.far.Fail("", "", 0, remotetest.Status(http.StatusForbidden))
		_, err := w.cli("verify dr")
		w.equal(strings.HasPrefix(fmt.Sprint(err), "permission_denied"), true)
	})
}
