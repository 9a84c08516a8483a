package remote_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// Before 2.14, Harbor names the token server of its external URL under every host name (goharbor/harbor#21898).
func TestHarborIsUsedWithoutItsFormerTokenServer(t *testing.T) {
	for _, c := range []struct {
		service, password string
		tokenStatus       int
		want              error
	}{
		{"harbor-registry", password, http.StatusUnauthorized, nil},
		{"harbor-registry", password, http.StatusBadGateway, nil},
		{"harbor-registry", "wrong", http.StatusUnauthorized, remote.ErrDenied},
		{"harbor-registry", password, http.StatusTooManyRequests, remote.ErrLimited},
		{"other", password, http.StatusBadGateway, remote.ErrUnavailable},
	} {
		registry := remotetest.New(remotetest.Options{User: user, Password: password})
		harbor := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			switch {
			case req.URL.Host == "public.test":
				deny(w, c.tokenStatus)
			case req.Header.Get("Authorization") == "":
				deny(w, http.StatusUnauthorized, `Bearer realm="https://public.test/service/token",service="`+c.service+`"`)
			default:
				registry.ServeHTTP(w, req)
			}
		})
		pusher := client(t, harbor, remote.Config{Login: remote.Password(user, c.password)})
		checkErrorKind(t, pusher.PushBlob(t.Context(), "a/b", digest.FromString("x"), 1, strings.NewReader("x")), c.want)
	}
}
