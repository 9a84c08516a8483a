package api

import (
	"strings"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/metrics"
)

// route is what metrics, logs and deadlines need to know of a path: nothing is
// judged here, api/oci does that. Handler names are distribution's.
type route struct {
	handler         string
	name, reference string
}

// classify reads a path from its end, since a repository may be called "blobs" or "manifests/tags".
func classify(path string) route {
	rest, ok := strings.CutPrefix(path, "/v2")
	switch {
	case path == "/" || path == "/livez" || path == "/readyz" || path == "/startupz":
		return route{handler: metrics.HandlerHealth}
	case path == auth.TokenPath || path == auth.LoginPath:
		return route{handler: metrics.HandlerToken}
	case strings.HasPrefix(path, admin.PathPrefix):
		return route{handler: metrics.HandlerMount}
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

// uploadRoute finds <name>/blobs/uploads/<id and state>; the state in the path may have more elements.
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

// mayLast says whether a request may move a layer's bytes, or wait for work on them, or take a list of all tags, which is as
// long as it is, or follow an operator's long work: such requests have no deadline over the whole (API-1).
func (r route) mayLast() bool {
	switch r.handler {
	case metrics.HandlerBlob, metrics.HandlerUpload, metrics.HandlerChunk, metrics.HandlerMount, metrics.HandlerTags:
		return true
	}
	return false
}
