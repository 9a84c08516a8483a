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

// Limits for listing pods: pods per page, time per page, number of pages, and bytes per list.
const (
	podsPerPage = 500
	pageTimeout = time.Minute
	maxPages    = 10000
	maxListSize = 4 << 30
)

// Image is an image that a pod uses.
type Image struct {
	// Reference is a digest, or a tag if the pod's Kubernetes node has not reported a digest.
	Repository, Reference string
	// Otherwise is a fallback for Reference: the reference in the pod's spec. It is set if the Kubernetes node reported
	// the digest under another repository, in which case this repository may lack the digest.
	Otherwise string
}

// Census collects the images from one registry that pods are running or waiting for.
type Census struct {
	// Hosts are the names of the registry, as HOST[:PORT].
	Hosts []string
	// Pods counts the pods that have not terminated, regardless of their images.
	Pods   int
	images map[Image]bool
}

// Images returns the images found so far, sorted and without duplicates.
func (c *Census) Images() []Image {
	return slices.SortedFunc(maps.Keys(c.images), func(a, b Image) int {
		return cmp.Or(cmp.Compare(a.Repository, b.Repository), cmp.Compare(a.Reference, b.Reference), cmp.Compare(a.Otherwise, b.Otherwise))
	})
}

// Ask adds the pods of all namespaces, which it lists with the service account of the pod that this program runs in.
func (c *Census) Ask(ctx context.Context, getenv func(string) string) error {
	api, err := openAPI(accountDir, getenv)
	if err != nil {
		return err
	}
	return c.listPods(ctx, api)
}

func (c *Census) listPods(ctx context.Context, api *apiServer) error {
	next := ""
	for range maxPages {
		ctx, cancel := context.WithTimeout(ctx, pageTimeout)
		pagePath := fmt.Sprintf("/api/v1/pods?limit=%d&continue=%s", podsPerPage, url.QueryEscape(next))
		err := api.get(ctx, pagePath, func(body io.Reader) (err error) {
			next, err = c.readPage(body)
			return err
		})
		cancel()
		if err != nil || next == "" {
			return err
		}
	}
	return fmt.Errorf("list pods: still incomplete after %d pages", maxPages)
}

// Read adds the pods of a complete list in JSON.
func (c *Census) Read(in io.Reader) error {
	next, err := c.readPage(in)
	if err == nil && next != "" {
		return errors.New("got one page of a longer list")
	}
	return err
}

// readPage adds the pods of one page and returns the token of the next page. It decodes one pod at a time, because the
// list of a large cluster takes gigabytes.
func (c *Census) readPage(in io.Reader) (next string, err error) {
	var kind string
	var metadata struct{ Continue string }
	dec := json.NewDecoder(io.LimitReader(in, maxListSize))
	err = forEachMember(dec, '{', func() error {
		switch key, err := dec.Token(); {
		case err != nil:
			return err
		case key == "kind":
			return dec.Decode(&kind)
		case key == "metadata":
			return dec.Decode(&metadata)
		case key == "items":
			return forEachMember(dec, '[', func() error { return c.readPod(dec) })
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

// forEachMember calls each for every member of a JSON object or array. null has no members.
func forEachMember(dec *json.Decoder, open json.Delim, each func() error) error {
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

func (c *Census) readPod(dec *json.Decoder) error {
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
		c.addContainer(s.Image, ids[s.Name])
	}
	return nil
}

// addContainer adds the image in a container's spec and the image that it runs. An id without "@" is the digest of a
// configuration, and does not identify a manifest.
func (c *Census) addContainer(image, id string) {
	requested, running := c.parseImage(image), c.parseImage(id)
	_, digest, hasDigest := strings.Cut(id, "@")
	if hasDigest {
		c.add(running)
	}
	if !hasDigest || strings.Contains(image, "@") {
		c.add(requested)
	} else if requested.Repository != running.Repository { // Kubernetes may report any of the names that it has for an image
		c.add(Image{requested.Repository, digest, requested.Reference})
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

// parseImage splits the name of an image from this registry. It returns the zero Image for another registry.
func (c *Census) parseImage(image string) Image {
	normalize := func(host string) string { return strings.TrimSuffix(strings.ToLower(host), ":443") }
	host, rest, _ := strings.Cut(image, "/")
	if !slices.ContainsFunc(c.Hosts, func(h string) bool { return normalize(h) == normalize(host) }) {
		return Image{}
	}
	rest, digest, _ := strings.Cut(rest, "@")
	repository, tag, _ := strings.Cut(rest, ":")
	return Image{Repository: repository, Reference: cmp.Or(digest, tag, "latest")}
}
