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

// PathPrefix is the common prefix of the URL paths of all methods.
const PathPrefix = "/pontoon.admin.v1."

// Login authenticates a request. If no access is asked for, Authorize rejects a client that has not logged in.
type Login interface {
	Authorize(r *http.Request, asked ...policy.Access) (policy.Identity, error)
}

// origin describes where a call comes from. It is zero on the admin socket.
type origin struct {
	address, requestID, userAgent, host string
	// login authenticates the request again, for long-running calls.
	login func() (policy.Identity, error)
	// fromConsole is true for calls from the web console.
	fromConsole bool
}

type originKey struct{}

func originOf(ctx context.Context) origin {
	o, _ := ctx.Value(originKey{}).(origin)
	return o
}

// newContext returns the context for calls on behalf of r.
func (o origin) newContext(r *http.Request, id policy.Identity) context.Context {
	o.address, o.userAgent, o.host = r.RemoteAddr, r.UserAgent(), r.Host
	return context.WithValue(withIdentity(r.Context(), id), originKey{}, o)
}

// Visit returns the context in which the web console calls the handler from New on behalf of the visitor who sent r. An
// identity without a subject becomes anonymous, so that no visitor gets the privileges of the admin socket.
func Visit(r *http.Request, requestID string, id policy.Identity) context.Context {
	id.Subject = cmp.Or(id.Subject, policy.Anonymous)
	return origin{requestID: requestID, fromConsole: true}.newContext(r, id)
}

// Remote serves the handler from New to callers on the network. It authenticates them before it reads the request body.
func Remote(services http.Handler, login Login) http.Handler {
	errWriter := connect.NewErrorWriter()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		id, err := authenticate(login, r)
		if err == nil {
			from := origin{
				requestID: w.Header().Get("X-Request-Id"),
				login:     func() (policy.Identity, error) { return authenticate(login, r) },
			}
			services.ServeHTTP(w, r.WithContext(from.newContext(r, id)))
			return
		}
		if meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED {
			w.Header().Set("WWW-Authenticate", `Basic realm="Pontoon operators"`)
		}
		var throttled interface{ RetryAfter() string }
		if errors.As(err, &throttled) {
			w.Header().Set("Retry-After", throttled.RetryAfter())
		}
		_ = errWriter.Write(w, r, toConnectError(err)) // fails only if the client has disconnected
	})
}

// authenticate returns an identity to which access rules apply. It rejects an identity without a subject, which would
// have the privileges of the admin socket.
func authenticate(login Login, r *http.Request) (policy.Identity, error) {
	id, err := login.Authorize(r)
	if err == nil && (id.Subject == "" || id.Subject == policy.Anonymous || id.Scopes != nil) {
		err = meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED,
			"authentication required: the admin API accepts a name with its password or secret (Basic), not a registry token")
	}
	return id, err
}
