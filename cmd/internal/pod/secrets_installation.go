package pod

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

const (
	// maxObjectSize is the maximum number of bytes that are read of an object. etcd stores no larger objects.
	maxObjectSize = 2 << 20
	// applyDuration is the time within which a tool is expected to create the objects of one installation, in any order.
	applyDuration = 10 * time.Second
	// initializedPatch records in the Job's ConfigMap that the installation has had its Secrets. The chart renders no data,
	// so applying it again keeps the key.
	initializedPatch = `{"data": {"initialized": "true"}}`
)

// object holds the fields that are read of StatefulSets, ConfigMaps and volume claims.
type object struct {
	Metadata struct{ CreationTimestamp time.Time }
	Data     struct{ Initialized string }
	Status   struct{ ReadyReplicas int }
}

// predates reports whether the object exists and was not applied together with, or after, the other.
func (o object) predates(other object) bool {
	created := o.Metadata.CreationTimestamp
	return !created.IsZero() && other.Metadata.CreationTimestamp.Sub(created) > applyDuration
}

// findInstallation describes the evidence that nodes have used a cluster secret. It returns "" for a new installation.
//
// A first attempt that failed also leaves a StatefulSet and claims. But they are not older than the Job's ConfigMap, and no
// Job has marked that ConfigMap.
func (s Secrets) findInstallation(ctx context.Context, api *apiServer) (string, error) {
	setPath := fmt.Sprintf("/apis/apps/v1/namespaces/%s/statefulsets/%s", url.PathEscape(api.namespace), url.PathEscape(s.StatefulSet))
	set, err := api.getObject(ctx, setPath)
	switch {
	case err != nil && !hasStatus(err, http.StatusNotFound):
		return "", err
	case set.Status.ReadyReplicas > 0:
		return "the StatefulSet " + s.StatefulSet + " has ready pods", nil
	case s.ConfigMap == "":
		return "", nil
	}
	configMap, err := api.getObject(ctx, api.corePath("configmaps", s.ConfigMap))
	switch {
	case err != nil:
		return "", err
	case configMap.Data.Initialized != "":
		return "the ConfigMap " + s.ConfigMap + " records an earlier installation", nil
	case set.predates(configMap):
		return "the StatefulSet " + s.StatefulSet + " is from an earlier installation", nil
	}
	for ordinal := range minMembers {
		name := fmt.Sprintf("state-%s-%d", s.StatefulSet, ordinal)
		claim, err := api.getObject(ctx, api.corePath("persistentvolumeclaims", name))
		if err != nil && !hasStatus(err, http.StatusNotFound) {
			return "", err
		}
		if claim.predates(configMap) {
			return "the volume claim " + name + " is from an earlier installation", nil
		}
	}
	return "", nil
}

// corePath returns the path of an object of the core API group in the pod's namespace.
func (a *apiServer) corePath(resource, name string) string {
	return fmt.Sprintf("/api/v1/namespaces/%s/%s/%s", url.PathEscape(a.namespace), resource, url.PathEscape(name))
}

func (a *apiServer) getObject(ctx context.Context, path string) (object, error) {
	var o object
	err := a.get(ctx, path, func(body io.Reader) error { return json.NewDecoder(io.LimitReader(body, maxObjectSize)).Decode(&o) })
	return o, err
}

// patch applies a JSON merge patch (RFC 7386).
func (a *apiServer) patch(ctx context.Context, path, patch string) error {
	return a.send(ctx, http.MethodPatch, path, []byte(patch), func(io.Reader) error { return nil })
}
