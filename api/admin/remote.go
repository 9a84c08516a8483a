package admin

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// PathPrefix is what the paths of all methods begin with.
const PathPrefix = "/pontoon.admin.v1."

// Login finds out who sends a request; with nothing asked, it refuses who has not logged in.
type Login interface {
	Authorize(r *http.Request, asked ...policy.Access) (policy.Identity, error)
}

// origin is where a call comes from. On the socket it is empty.
type origin struct {
	address, requestID, userAgent, host string
	// login asks the door again, for a call that lasts.
	login func() (policy.Identity, error)
	// visit says that it is the console's.
	visit bool
}

type originKey struct{}

func originOf(ctx context.Context) origin {
	o, _ := ctx.Value(originKey{}).(origin)
	return o
}

// of is the context of the calls that r makes.
func (o origin) of(r *http.Request, id policy.Identity) context.Context {
	o.address, o.userAgent, o.host = r.RemoteAddr, r.UserAgent(), r.Host
	return context.WithValue(withIdentity(r.Context(), id), originKey{}, o)
}

// Visit is the context with which the console calls the handler that New made, for the visitor who sends r. An identity without a
// subject is anonymous here: no visitor has what the socket has.
func Visit(r *http.Request, requestID string, id policy.Identity) context.Context {
	id.Subject = cmp.Or(id.Subject, policy.Anonymous)
	return origin{requestID: requestID, visit: true}.of(r, id)
}

// Remote serves the handler that New made to callers away from the node. They are identified before their body is read.
func Remote(services http.Handler, login Login) http.Handler {
	refusals := connect.NewErrorWriter()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		id, err := operator(login, r)
		if err == nil {
			from := origin{requestID: w.Header().Get("X-Request-Id"), login: func() (policy.Identity, error) { return operator(login, r) }}
			services.ServeHTTP(w, r.WithContext(from.of(r, id)))
			return
		}
		if meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED {
			w.Header().Set("WWW-Authenticate", `Basic realm="Pontoon operators"`)
		}
		var brake interface{ RetryAfter() string }
		if errors.As(err, &brake) {
			w.Header().Set("Retry-After", brake.RetryAfter())
		}
		_ = refusals.Write(w, r, codeOf(err)) // fails only for a caller who is gone
	})
}

// operator answers an identity that rules limit: one without a subject would have all that the socket has.
func operator(login Login, r *http.Request) (policy.Identity, error) {
	id, err := login.Authorize(r)
	if err == nil && (id.Subject == "" || id.Subject == policy.Anonymous || id.Scopes != nil) {
		err = meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED,
			"authentication required: the admin API accepts a name with its password or secret (Basic), not a registry token")
	}
	return id, err
}
