package api

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/meta"
)

// AgentPathPrefix starts the paths of the API for agents.
const AgentPathPrefix = "/pontoon.agent.v1."

// route is the classification of a request path for metrics, logs and timeouts. Its fields are not validated; api/oci
// does that. The handler is one of the metrics.Handler constants.
type route struct {
	handler         string
	name, reference string
}

// classify returns the route of a path. It parses from the end, because a repository may be named "blobs" or
// "manifests/tags".
func classify(path string) route {
	rest, ok := strings.CutPrefix(path, "/v2")
	switch {
	case path == "/" || path == "/livez" || path == "/readyz" || path == pullsReadyPath || path == "/startupz":
		return route{handler: metrics.HandlerHealth}
	case path == auth.SearchPath:
		return route{handler: metrics.HandlerCatalog}
	case slices.Contains(auth.Paths(), path):
		return route{handler: metrics.HandlerToken}
	case strings.HasPrefix(path, admin.PathPrefix):
		return route{handler: metrics.HandlerMount}
	case strings.HasPrefix(path, auth.HarborAPIPath):
		return route{handler: metrics.HandlerHarborAPI}
	case strings.HasPrefix(path, AgentPathPrefix):
		return route{handler: metrics.HandlerAgent}
	case path == consoleMount || strings.HasPrefix(path, consoleMount+"/"):
		return route{handler: metrics.HandlerConsole}
	case !ok || (rest != "" && rest[0] != '/'):
		return route{handler: metrics.HandlerOther}
	}
	rest = strings.TrimPrefix(rest, "/")
	switch rest {
	case "":
		return route{handler: metrics.HandlerBase}
	case "_catalog":
		return route{handler: metrics.HandlerCatalog}
	}
	if name, ok := strings.CutSuffix(strings.TrimSuffix(rest, "/"), "/blobs/uploads"); ok {
		return route{handler: metrics.HandlerUpload, name: name}
	}
	head, last := cutLast(rest)
	name, kind := cutLast(head)
	switch {
	case kind == "tags" && last == "list":
		return route{handler: metrics.HandlerTags, name: name}
	case kind == "tag-history" && strings.HasSuffix(name, "/_oci"):
		return route{handler: metrics.HandlerHistory, name: strings.TrimSuffix(name, "/_oci"), reference: last}
	case kind == "manifests":
		return route{handler: metrics.HandlerManifest, name: name, reference: last}
	case kind == "referrers":
		return route{handler: metrics.HandlerReferrers, name: name, reference: last}
	case kind == "blobs":
		return route{handler: metrics.HandlerBlob, name: name, reference: last}
	}
	return uploadRoute(rest)
}

// uploadRoute matches <name>/blobs/uploads/<ID and state>. The state may contain slashes.
func uploadRoute(rest string) route {
	i := strings.LastIndex(rest, "/blobs/uploads/")
	if i <= 0 {
		return route{handler: metrics.HandlerOther}
	}
	return route{handler: metrics.HandlerChunk, name: rest[:i], reference: rest[i+len("/blobs/uploads/"):]}
}

func cutLast(path string) (head, last string) {
	i := strings.LastIndexByte(path, '/')
	if i < 0 {
		return "", path
	}
	return path[:i], path[i+1:]
}

// isLongRunning reports whether a request is exempt from the overall deadline (API-1). Such a request may transfer a
// layer, wait for work on a layer, return a tag list of any length, or follow a long admin operation.
func (rt route) isLongRunning() bool {
	switch rt.handler {
	case metrics.HandlerBlob, metrics.HandlerUpload, metrics.HandlerChunk, metrics.HandlerMount, metrics.HandlerTags, metrics.HandlerAgent:
		return true
	}
	return false
}

// repository returns the repository that has served a request, given the header of the response. It is never an alias.
func (rt route) repository(response http.Header) string {
	return cmp.Or(response.Get(meta.HeaderRenamedTo), rt.name)
}
