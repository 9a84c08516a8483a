package producttest

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// checkHarborCatalog returns an error unless the Harbor-compatible API lists the repositories of the caller's catalog.
func (c *call) checkHarborCatalog(ctx context.Context, catalog []string) error {
	listed, err := getJSON[[]struct{ Name string }](ctx, c.client, "/api/v2.0/repositories?page_size=0&sort=name")
	var names []string
	for _, repository := range listed {
		names = append(names, repository.Name)
	}
	return compareWithHarborAPI(names, catalog, err)
}

// checkHarborTags returns an error unless the artifacts of the Harbor-compatible API have the tags of the admin API.
func (c *call) checkHarborTags(ctx context.Context) error {
	stored, err := c.asOperator().repositories().ListTags(ctx, &adminv1.ListTagsRequest{Repository: c.Repo})
	if connect.CodeOf(err) == connect.CodeNotFound { // an alias, or a repository that a cache has not fetched
		return nil
	}
	if err != nil {
		return err
	}
	var want []string
	for _, tag := range stored.GetTags() {
		if !strings.HasSuffix(tag.GetName(), ".sig") {
			want = append(want, tag.GetName())
		}
	}
	project, name, _ := strings.Cut(c.Repo, "/")
	path := fmt.Sprintf("/api/v2.0/projects/%s/repositories/%s/artifacts?page_size=0&with_scan_overview=true", project, url.PathEscape(name))
	artifacts, err := getJSON[[]struct{ Tags []struct{ Name string } }](ctx, c.client, path)
	var names []string
	for _, a := range artifacts {
		for _, tag := range a.Tags {
			names = append(names, tag.Name)
		}
	}
	slices.Sort(names)
	return compareWithHarborAPI(names, want, err)
}

func compareWithHarborAPI(got, want []string, err error) error {
	if err == nil && !slices.Equal(got, want) {
		return fmt.Errorf("the Harbor-compatible API lists %q, expected %q", got, want)
	}
	return err
}
