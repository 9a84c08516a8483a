package admin

import (
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// method is a row of the method table. Create one with onSocket, onCluster, onNamed or onOwn, and add options with its methods.
// The permission applies to all callers except those on the admin socket.
type method struct {
	scope scope
	verb  policy.Verb
	// At most one audit action is set. Without one, only denied calls are recorded, as actionDeniedRead.
	eventAction, callAction string
	worksDuringOutage       bool
	// maxBytes replaces maxRequestBytes if it is not zero.
	maxBytes int
	// timeout replaces requestTimeout and streamTimeout if it is not zero.
	timeout time.Duration
	// forReviewers also admits auditors. The handler must use withoutReviewers for every request that is not meant for them.
	forReviewers bool
	// forCreators also admits the users who may create projects. The interceptor sets creators to Config.ProjectCreators.
	forCreators bool
	creators    []string
}

type scope int

const (
	scopeSocket scope = iota // the zero value, so a method without a row is denied on the network
	scopeCluster
	scopeNamed
	scopeOwn
)

// onSocket allows a method only on the admin socket. It is for calls about the node that receives them, which behind a load
// balancer could be any node.
func onSocket() method { return method{scope: scopeSocket} }

// onCluster requires verb on all repositories. The interceptor checks it before the method runs.
func onCluster(verb policy.Verb) method { return method{scope: scopeCluster, verb: verb} }

// onNamed requires verb on the repository or pattern in the request. The method must check that by calling viewAsCaller. If the
// request names no repository, verb on any repository is enough, and the method authorizes each object that it touches.
func onNamed(verb policy.Verb) method { return method{scope: scopeNamed, verb: verb} }

// onOwn requires only a login. The method must authorize access to everything that is not the caller's own.
func onOwn() method { return method{scope: scopeOwn} }

// auditEvent is for a method whose Raft command writes an event with the given action. That event is the audit record of a
// successful call, so the interceptor records only the calls that fail.
func (m method) auditEvent(action metav1.Action) method {
	m.eventAction = meta.ActionName(action)
	return m
}

// auditCall is for a method that writes no event. The node that serves a call records it under name, except a successful dry run.
func (m method) auditCall(name string) method {
	m.callAction = name
	return m
}

// duringOutage marks a method that responds from local knowledge, even if the node is not ready or has no quorum.
func (m method) duringOutage() method {
	m.worksDuringOutage = true
	return m
}

// orProjectCreator lets a user who may create projects call an onNamed method that names no repository, without any other
// permission.
func (m method) orProjectCreator() method {
	m.forCreators = true
	return m
}

func (m method) orReviewer() method {
	m.forReviewers = true
	return m
}

// readingStores raises the timeout of a method that may list, read or copy a whole store.
func (m method) readingStores() method {
	m.timeout = storeTimeout
	return m
}

// accepting raises the limit for the size of a request. The permission is then checked before the request is decoded.
func (m method) accepting(maxBytes int) method {
	m.maxBytes = maxBytes
	return m
}

// AuditActions returns the audit actions that the admin API defines in addition to the actions of events, sorted.
func AuditActions() []string {
	names := []string{actionDeniedRead}
	for _, m := range methods {
		if m.callAction != "" {
			names = append(names, m.callAction)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// service creates the HTTP handler of one Connect service, and returns it with its path.
type service func(...connect.HandlerOption) (string, http.Handler)

// serve binds a generated handler constructor to an implementation: serve(adminv1connect.NewPinServiceHandler)(pinService{}).
func serve[S any](newHandler func(S, ...connect.HandlerOption) (string, http.Handler)) func(S) service {
	return func(implementation S) service {
		return func(opts ...connect.HandlerOption) (string, http.Handler) { return newHandler(implementation, opts...) }
	}
}
