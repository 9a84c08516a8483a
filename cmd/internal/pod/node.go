package pod

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/url"
)

// ZoneLabel is the label of a Kubernetes Node that names its zone.
const ZoneLabel = "topology.kubernetes.io/zone"

// maxNodeSize is the maximum number of bytes that are read of a Node, which lists the images of its host.
const maxNodeSize = 4 << 20

// NodeLabels returns the labels of a Kubernetes Node. The pod's service account needs the permission to get nodes.
func NodeLabels(ctx context.Context, getenv func(string) string, name string) (map[string]string, error) {
	return nodeLabels(ctx, accountDir, getenv, name)
}

func nodeLabels(ctx context.Context, account string, getenv func(string) string, name string) (map[string]string, error) {
	api, err := openAPI(account, getenv)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*requestTimeout)
	defer cancel()
	var node struct {
		Kind     string
		Metadata struct{ Labels map[string]string }
	}
	err = api.get(ctx, "/api/v1/nodes/"+url.PathEscape(name), func(body io.Reader) error {
		if json.NewDecoder(io.LimitReader(body, maxNodeSize)).Decode(&node) != nil || node.Kind != "Node" {
			return errors.New("expected a Node")
		}
		return nil
	})
	return node.Metadata.Labels, err
}
