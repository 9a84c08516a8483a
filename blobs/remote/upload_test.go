package remote_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// A registry behind a proxy returns locations with its internal address until its public URL is configured.
func TestUploadRecoversOnceTheRegistryReturnsAUsableLocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := remotetest.New(remotetest.Options{})
		correct := registry.Fail(http.MethodPost, "/uploads/", 0, func(w http.ResponseWriter, req *http.Request, next http.Handler) {
			started := httptest.NewRecorder()
			next.ServeHTTP(started, req)
			w.Header().Set("Location", "http://internal.test"+strings.TrimPrefix(started.Header().Get("Location"), remotetest.URL))
			w.WriteHeader(started.Code)
		})
		content := bytes.Repeat(layer(), 32)
		blob := remote.Upload{
			Repository: "app", Digest: digest.FromBytes(content), Size: int64(len(content)),
			From: func(offset int64) (io.Reader, error) { return bytes.NewReader(content[offset:]), nil },
		}
		blob.Save = func(s remote.UploadSession) { blob.Session = s }
		uploader := remote.NewUploader(client(t, registry, remote.Config{}))
		checkErrorKind(t, uploader.Upload(t.Context(), blob), remote.ErrUnavailable)
		correct()
		must(t, uploader.Upload(t.Context(), blob))
		if !bytes.Equal(registry.Content("app", blob.Digest), content) {
			t.Error("the registry does not have the blob")
		}
	})
}
