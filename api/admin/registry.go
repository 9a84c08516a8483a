package admin

import (
	"net/http"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// WithRegistry is the handler of the socket: /v2/ beside the services, so that `pontoon import` pushes as any client does.
// The registry must be one whose Access is an Operator.
func WithRegistry(services, registry http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v2/") {
			registry.ServeHTTP(w, r)
			return
		}
		services.ServeHTTP(w, r)
	})
}

// Operator is the Access of the registry on the socket. Rules do not limit who sits there; protections, freezes and quotas do.
type Operator struct {
	// Draining is closed when the node begins to end: no further request is taken. May be nil.
	Draining <-chan struct{}
}

// Authorize answers who the kernel says, and refuses every request that came another way.
func (o Operator) Authorize(r *http.Request, _ ...policy.Access) (policy.Identity, error) {
	id, ok := identityOf(r.Context())
	if !ok || !o.Allows(id, policy.Access{}) {
		return policy.Identity{}, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_UNSPECIFIED, "this request requires the admin socket of the node")
	}
	select {
	case <-o.Draining:
		return id, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE, "this node is shutting down")
	default:
		return id, nil
	}
}

// Allows says whether the identity is one of the socket.
func (Operator) Allows(id policy.Identity, _ policy.Access) bool {
	return id.Method == methodSocket && id.Subject == ""
}

// methodSocket is how an operator's identity was found.
const methodSocket = "socket"
