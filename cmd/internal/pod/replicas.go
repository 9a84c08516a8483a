package pod

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
)

// maxResponseSize is the maximum number of bytes that are read of a Scale or a Status object. Both are much smaller.
const maxResponseSize = 1 << 16

// statefulSet is the StatefulSet that this pod belongs to. Only the API server has a current replica count. A number in
// the pod template would restart all pods when it changes, and one in a ConfigMap arrives late and misses `kubectl
// scale`.
type statefulSet struct {
	name, account string
	getenv        func(string) string
}

// replicas returns the desired number of pods.
func (s statefulSet) replicas(ctx context.Context) (int, error) {
	api, err := openAPI(s.account, s.getenv)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var scale struct {
		Kind string
		Spec struct{ Replicas int } // the API omits 0
	}
	path := fmt.Sprintf("/apis/apps/v1/namespaces/%s/statefulsets/%s/scale", url.PathEscape(api.namespace), url.PathEscape(s.name))
	err = api.get(ctx, path, func(body io.Reader) error {
		decodeErr := json.NewDecoder(io.LimitReader(body, maxResponseSize)).Decode(&scale)
		if decodeErr != nil || scale.Kind != "Scale" || scale.Spec.Replicas < 0 {
			return errors.New("expected a Scale")
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return scale.Spec.Replicas, nil
}
