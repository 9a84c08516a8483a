package pod

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
)

// answerBound is many times the bytes of a Scale or a Status.
const answerBound = 1 << 16

// statefulSet is the one that this pod belongs to. Only the API server knows its replicas in time: a number in the pod's
// template would roll all pods when it changes, and one in a ConfigMap comes late and misses `kubectl scale`.
type statefulSet struct {
	name, account string
	getenv        func(string) string
}

// replicas asks how many pods there should be.
func (s statefulSet) replicas(ctx context.Context) (int, error) {
	api, err := openAPI(s.account, s.getenv)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	var scale struct {
		Kind string
		Spec struct{ Replicas int } // 0 is left out
	}
	path := fmt.Sprintf("/apis/apps/v1/namespaces/%s/statefulsets/%s/scale", url.PathEscape(api.namespace), url.PathEscape(s.name))
	err = api.get(ctx, path, func(body io.Reader) error {
		if json.NewDecoder(io.LimitReader(body, answerBound)).Decode(&scale) != nil || scale.Kind != "Scale" || scale.Spec.Replicas < 0 {
			return errors.New("expected a Scale")
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return scale.Spec.Replicas, nil
}
