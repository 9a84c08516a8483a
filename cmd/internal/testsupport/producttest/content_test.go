package producttest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func contentExecutors(executors executorTable) {
	executors["push"] = push
	executors["pull"] = pull
	executors["inventory"] = inventory
	executors["delete-tag"] = deleteTag
	executors["delete-manifest"] = func(ctx context.Context, c *call) ([]string, error) {
		if c.Mode == "" {
			return done(c.request(ctx, http.MethodDelete, "/manifests/"+digestOf(c.Image), nil, nil))
		}
		return done(c.repositories().RemoveManifest(ctx, &adminv1.RemoveManifestRequest{
			Repository: c.Repo, Digest: digestOf(c.Image), Whole: c.Mode == "recursive", ForEver: c.Mode == "permanent",
		}))
	}
	executors["delete-repo"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.repositories().RemoveRepository(ctx, &adminv1.RemoveRepositoryRequest{Name: c.Repo, ForEver: c.Mode == "permanent"}))
	}
	executors["list-tags"] = func(ctx context.Context, c *call) ([]string, error) {
		list, err := getJSON[struct{ Tags []string }](ctx, c.client, "/v2/"+c.Repo+"/tags/list")
		if err == nil {
			err = c.checkHarborTags(ctx)
		}
		return list.Tags, err
	}
	executors["catalog"] = func(ctx context.Context, c *call) ([]string, error) {
		list, err := getJSON[struct{ Repositories []string }](ctx, c.client, "/v2/_catalog")
		if err == nil {
			err = c.checkHarborCatalog(ctx, list.Repositories)
		}
		return list.Repositories, err
	}
	executors["referrers"] = func(ctx context.Context, c *call) (names []string, _ error) {
		list, err := getJSON[struct{ Manifests []struct{ Digest string } }](ctx, c.client, "/v2/"+c.Repo+"/referrers/"+digestOf(c.Image))
		for _, m := range list.Manifests {
			names = append(names, nameOf(m.Digest))
		}
		return names, err
	}
}

func (c *call) repositories() adminv1connect.RepositoryServiceClient {
	return site.API(c.client, adminv1connect.NewRepositoryServiceClient)
}

func getJSON[T any](ctx context.Context, client *site.Client, path string) (v T, _ error) {
	res, err := checkStatus(client.Request(ctx, http.MethodGet, path, nil, nil))
	if err == nil {
		err = json.Unmarshal(res.Body, &v)
	}
	return v, err
}

func push(ctx context.Context, c *call) ([]string, error) {
	a := artifactOf(c.Image)
	for i, blob := range a.blobs {
		if c.Mode == "bare" && i > 0 {
			break
		}
		_, err := c.request(ctx, http.MethodHead, "/blobs/"+blobDigest(blob), nil, nil)
		if outcomeOf(err) == model.NotFound {
			err = c.upload(ctx, blob)
		}
		if err != nil {
			return nil, err
		}
	}
	header := http.Header{"Content-Type": {a.mediaType}}
	if c.Mode == "if" && c.From == "" {
		header.Set("If-None-Match", "*")
	} else if c.Mode == "if" {
		header.Set("If-Match", strconv.Quote(digestOf(c.From)))
	}
	return done(c.request(ctx, http.MethodPut, "/manifests/"+cmp.Or(c.Tag, digestOf(c.Image)), header, a.body))
}

func pull(ctx context.Context, c *call) ([]string, error) {
	reference := cmp.Or(c.Tag, digestOf(c.Image))
	if c.Mode == "head" {
		res, err := c.readManifest(ctx, http.MethodHead, reference)
		if err != nil {
			return nil, err
		}
		reference = res.Header.Get("Docker-Content-Digest")
	}
	name, err := c.pullImage(ctx, reference)
	return []string{name}, err
}

func (c *call) readManifest(ctx context.Context, method, reference string) (site.Response, error) {
	return c.request(ctx, method, "/manifests/"+reference, http.Header{"Accept": {manifestType, indexType}}, nil)
}

func (c *call) pullImage(ctx context.Context, reference string) (string, error) {
	res, err := c.readManifest(ctx, http.MethodGet, reference)
	if err != nil {
		return "", err
	}
	name := nameOf(blobDigest(res.Body))
	if c.Mode == "manifest" {
		return name, nil
	}
	for _, child := range model.Images[name].Children {
		if _, err := c.pullImage(ctx, digestOf(child)); err != nil {
			return name, fmt.Errorf("platform %s: %w", child, err)
		}
	}
	for _, blob := range artifactOf(name).blobs {
		if err := c.download(ctx, c.Repo, blob); err != nil {
			return name, err
		}
	}
	return name, nil
}

func inventory(ctx context.Context, c *call) (values []string, _ error) {
	tags, err := c.repositories().ListTags(ctx, &adminv1.ListTagsRequest{Repository: c.Repo})
	if err != nil {
		return nil, err
	}
	for _, tag := range tags.GetTags() {
		values = append(values, model.Reference(tag.GetName(), nameOf(tag.GetDigest())))
	}
	manifests, err := c.repositories().ListManifests(ctx, &adminv1.ListManifestsRequest{Repository: c.Repo})
	for _, m := range manifests.GetManifests() {
		values = append(values, model.Reference("", nameOf(m.GetDigest())))
	}
	return values, err
}

func deleteTag(ctx context.Context, c *call) ([]string, error) {
	switch c.Mode {
	case "":
		return done(c.request(ctx, http.MethodDelete, "/manifests/"+c.Tag, nil, nil))
	case "batch":
		batches := site.API(c.client, adminv1connect.NewTagBatchServiceClient)
		res, err := batches.RemoveTags(ctx, &adminv1.RemoveTagsRequest{Repository: c.Repo, Tags: []string{c.Tag}})
		for _, r := range res.GetResults() {
			if r.GetMissing() {
				err = connect.NewError(connect.CodeNotFound, errors.New("missing"))
			} else if r.GetError() != "" {
				err = connect.NewError(connect.CodeFailedPrecondition, errors.New(r.GetError()))
			}
		}
		return nil, err
	}
	return done(c.repositories().RemoveTag(ctx, &adminv1.RemoveTagRequest{Repository: c.Repo, Tag: c.Tag, ForEver: c.Mode == "permanent"}))
}
