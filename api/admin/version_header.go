package admin

import (
	"net/http"
	"strconv"

	"github.com/pontoon-registry/pontoon/meta"
)

// VersionHeader is the response header with the newest command version that the node supports. Nodes whose newest command
// version is 9 or lower do not send it.
const VersionHeader = "Pontoon-Command-Version"

func withVersionHeader(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(VersionHeader, strconv.Itoa(meta.NewestVersion))
		next.ServeHTTP(w, r)
	})
}
