package oci

import (
	"encoding/json"
	"net/http"

	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// searchPath is the only part of Docker's v1 API that clients still use: docker search has no counterpart in v2.
	searchPath = "/v1/search"
	// defaultSearchResults is also the default of docker and podman.
	defaultSearchResults = 25
)

type searchResponse struct {
	Query      string         `json:"query"`
	NumResults int            `json:"num_results"`
	Results    []searchResult `json:"results"`
}

// searchResult has the fields that docker prints. Pontoon has no stars and no official or automated images.
type searchResult struct {
	Name        string `json:"name"`
	Description string `json:"description"`
	StarCount   int    `json:"star_count"`
	IsOfficial  bool   `json:"is_official"`
	IsAutomated bool   `json:"is_automated"`
}

// searchRepositories responds with the first n repositories, by name, that the caller may list and whose names contain q.
func (c *call) searchRepositories() error {
	limit, err := c.pageSize(c.CatalogMax)
	if err != nil {
		return err
	}
	if c.query.Get("n") == "" {
		limit = min(limit, defaultSearchResults)
	}
	if err := c.reserve(limit * entryCost); err != nil {
		return err
	}
	query, results := meta.Query{Search: c.query.Get("q")}, []searchResult{}
	// A page ends after meta.MaxSearched names, so that no View stays open for long.
	for more := true; more && len(results) < limit; more = query.Token != "" {
		query.Size = limit - len(results)
		var page []searchResult
		err := c.view(false, func(v *meta.View) (err error) {
			page, query.Token, err = c.searchPage(v, query)
			return err
		})
		if err != nil {
			return err
		}
		results = append(results, page...)
	}
	body, err := json.Marshal(searchResponse{Query: query.Search, NumResults: len(results), Results: results})
	if err != nil {
		return err
	}
	// The result depends on the credentials, but requests without them succeed too.
	c.w.Header().Set("Cache-Control", "no-store")
	return c.writeJSON(http.StatusOK, "application/json", append(body, '\n'))
}

func (c *call) searchPage(v *meta.View, query meta.Query) (results []searchResult, nextToken string, err error) {
	v.SkipHotRows() // the row cache is reserved for pulls
	rights, err := v.Access().Rights(c.identity)
	if err != nil {
		return nil, "", err
	}
	page, err := v.Browse(rights).Repositories("", query)
	if err != nil {
		return nil, "", err
	}
	for _, repository := range page.Items {
		description, err := v.Description(repository)
		if err != nil {
			return nil, "", err
		}
		results = append(results, searchResult{Name: repository.Name, Description: description.GetText()})
	}
	return results, page.Next, nil
}
