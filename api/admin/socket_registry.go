package admin

import (
	"net/http"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// WithRegistry returns the handler for the admin socket. It serves /v2/ next to the services, so that `pontoon import`
// can push like any client. The registry must use Operator for access control.
func WithRegistry(services, registry http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v2/") {
			registry.ServeHTTP(w, r)
			return
		}
		services.ServeHTTP(w, r)
	})
}

// Operator is the access control of the registry API on the admin socket. Access rules do not apply to its callers, but
// protections, freezes and quotas do.
type Operator struct {
	// Draining is closed when the node starts to shut down. Further requests are then rejected. It may be nil.
	Draining <-chan struct{}
}

// Authorize returns the identity from the socket's peer credentials. It rejects requests that did not arrive through the
// socket.
func (o Operator) Authorize(r *http.Request, _ ...policy.Access) (policy.Identity, error) {
	id, ok := identityOf(r.Context())
	if !ok || !o.Allows(id, policy.Access{}) {
		return policy.Identity{}, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_UNSPECIFIED,
			"this request requires the admin socket of the node")
	}
	select {
	case <-o.Draining:
		return id, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE, "this node is shutting down")
	default:
		return id, nil
	}
}

// Allows reports whether id belongs to a caller on the admin socket.
func (Operator) Allows(id policy.Identity, _ policy.Access) bool {
	return id.Method == methodSocket && id.Subject == ""
}

// methodSocket is the authentication method of callers on the admin socket.
const methodSocket = "socket"
