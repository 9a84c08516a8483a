package pod

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Bounds of a census: the pods of a page, the time for one, the pages, and the bytes of one list.
const (
	podsAtOnce = 500
	pageTime   = time.Minute
	pageBound  = 10000
	listBound  = 4 << 30
)

// Image is one that a pod needs.
type Image struct {
	// Reference is a digest, or a tag where the pod's node has told none.
	Repository, Reference string
	// Otherwise is what the pod asked for, where the node knows the digest from another repository and this one may lack it.
	Otherwise string
}

// Census finds the images that pods run, or wait for, from one registry.
type Census struct {
	// Hosts are the names of the registry, as HOST[:PORT].
	Hosts []string
	// Pods counts those that have not ended, whatever they run.
	Pods   int
	images map[Image]bool
}

// Images are those found so far, each once and in order.
func (c *Census) Images() []Image {
	return slices.SortedFunc(maps.Keys(c.images), func(a, b Image) int {
		return cmp.Or(cmp.Compare(a.Repository, b.Repository), cmp.Compare(a.Reference, b.Reference), cmp.Compare(a.Otherwise, b.Otherwise))
	})
}

// Ask counts the pods of all namespaces, with the service account of the pod that this program runs in.
func (c *Census) Ask(ctx context.Context, getenv func(string) string) error {
	api, err := openAPI(accountDir, getenv)
	if err != nil {
		return err
	}
	return c.ask(ctx, api)
}

func (c *Census) ask(ctx context.Context, api *apiServer) error {
	next := ""
	for range pageBound {
		ctx, cancel := context.WithTimeout(ctx, pageTime)
		err := api.get(ctx, fmt.Sprintf("/api/v1/pods?limit=%d&continue=%s", podsAtOnce, url.QueryEscape(next)), func(body io.Reader) (err error) {
			next, err = c.page(body)
			return err
		})
		if cancel(); err != nil || next == "" {
			return err
		}
	}
	return fmt.Errorf("list pods: still incomplete after %d pages", pageBound)
}

// Read counts the pods of a whole list in JSON.
func (c *Census) Read(in io.Reader) error {
	next, err := c.page(in)
	if err == nil && next != "" {
		return errors.New("got one page of a longer list")
	}
	return err
}

// page reads a list pod by pod, since that of a large cluster has gigabytes, and answers the token of the next one.
func (c *Census) page(in io.Reader) (next string, err error) {
	var kind string
	var metadata struct{ Continue string }
	dec := json.NewDecoder(io.LimitReader(in, listBound))
	err = within(dec, '{', func() error {
		switch key, err := dec.Token(); {
		case err != nil:
			return err
		case key == "kind":
			return dec.Decode(&kind)
		case key == "metadata":
			return dec.Decode(&metadata)
		case key == "items":
			return within(dec, '[', func() error { return c.pod(dec) })
		}
		return dec.Decode(new(json.RawMessage))
	})
	switch {
	case err != nil:
		return "", fmt.Errorf("expected a complete list of pods in JSON: %w", err)
	case kind != "List" && kind != "PodList":
		return "", fmt.Errorf("got the kind %.40q, expected a list of pods", kind)
	case dec.More():
		return "", errors.New("expected one list of pods, and nothing after it")
	}
	return metadata.Continue, nil
}

// within calls each for the members of an object or array; null has none.
func within(dec *json.Decoder, open json.Delim, each func() error) error {
	first, err := dec.Token()
	if err != nil || first == nil {
		return err
	}
	if first != open {
		return fmt.Errorf("no %v at byte %d", open, dec.InputOffset())
	}
	for dec.More() {
		if err := each(); err != nil {
			return err
		}
	}
	_, err = dec.Token()
	return err
}

func (c *Census) pod(dec *json.Decoder) error {
	type containers []struct{ Name, Image, ImageID string }
	var p struct {
		Kind   string
		Spec   struct{ Containers, InitContainers, EphemeralContainers containers }
		Status struct {
			Phase                                                                string
			ContainerStatuses, InitContainerStatuses, EphemeralContainerStatuses containers
		}
	}
	switch err := dec.Decode(&p); {
	case err != nil:
		return err
	case p.Kind != "" && p.Kind != "Pod":
		return fmt.Errorf("got a %.40q", p.Kind)
	case p.Status.Phase == "Succeeded", p.Status.Phase == "Failed":
		return nil
	}
	c.Pods++
	ids := map[string]string{}
	for _, s := range slices.Concat(p.Status.ContainerStatuses, p.Status.InitContainerStatuses, p.Status.EphemeralContainerStatuses) {
		ids[s.Name] = strings.TrimPrefix(s.ImageID, "docker-pullable://")
	}
	for _, s := range slices.Concat(p.Spec.Containers, p.Spec.InitContainers, p.Spec.EphemeralContainers) {
		c.container(s.Image, ids[s.Name])
	}
	return nil
}

// container counts what one asks for and what it runs. An id without @ is the digest of a configuration, and names no manifest.
func (c *Census) container(image, id string) {
	asked, runs := c.ours(image), c.ours(id)
	_, digest, known := strings.Cut(id, "@")
	if known {
		c.add(runs)
	}
	if !known || strings.Contains(image, "@") {
		c.add(asked)
	} else if asked.Repository != runs.Repository { // a node that has an image under several names tells any of them
		c.add(Image{asked.Repository, digest, asked.Reference})
	}
}

func (c *Census) add(i Image) {
	if c.images == nil {
		c.images = map[Image]bool{}
	}
	if i.Repository != "" {
		c.images[i] = true
	}
}

// ours splits the name of an image of this registry; that of another gives zero.
func (c *Census) ours(image string) Image {
	plain := func(host string) string { return strings.TrimSuffix(strings.ToLower(host), ":443") }
	host, rest, _ := strings.Cut(image, "/")
	if !slices.ContainsFunc(c.Hosts, func(h string) bool { return plain(h) == plain(host) }) {
		return Image{}
	}
	rest, digest, _ := strings.Cut(rest, "@")
	repository, tag, _ := strings.Cut(rest, ":")
	return Image{Repository: repository, Reference: cmp.Or(digest, tag, "latest")}
}
