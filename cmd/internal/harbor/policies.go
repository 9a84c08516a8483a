package harbor

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
)

// Quota is the storage quota of a project.
type Quota struct {
	Row
	Project Row `json:"ref"`
	Hard    struct {
		// Storage is in bytes, or -1 for no limit.
		Storage int64 `json:"storage"`
	} `json:"hard"`
}

// Quotas returns the quotas of all projects.
func (c *Client) Quotas(ctx context.Context) ([]Quota, error) {
	return List[Quota](ctx, c, "/quotas?reference=project&sort=id")
}

// Selector selects tags or repositories. Decoration is matches, excludes, repoMatches or repoExcludes.
type Selector struct {
	Kind       string `json:"kind"`
	Decoration string `json:"decoration"`
	Pattern    string `json:"pattern"`
	// Extras is JSON that says whether untagged artifacts are selected.
	Extras string `json:"extras"`
}

// Rule is an immutability or retention rule.
type Rule struct {
	Row
	Disabled bool                       `json:"disabled"`
	Template string                     `json:"template"`
	Params   map[string]json.RawMessage `json:"params"`
	Tags     []Selector                 `json:"tag_selectors"`
	Scope    struct {
		Repositories []Selector `json:"repository"`
	} `json:"scope_selectors"`
}

// ImmutableRules returns the immutability rules of a project.
func (c *Client) ImmutableRules(ctx context.Context, p Project) ([]Rule, error) {
	return List[Rule](ctx, c, p.path("/immutabletagrules?sort=id"))
}

// Retention returns the retention policy of a project as JSON, or nil if it has none.
func (c *Client) Retention(ctx context.Context, p Project) (json.RawMessage, error) {
	id := p.Metadata["retention_id"]
	if id == "" {
		return nil, nil
	}
	return Get[json.RawMessage](ctx, c, "/retentions/"+url.PathEscape(id))
}

// Allowlist lists the vulnerabilities that do not prevent pulls.
type Allowlist struct {
	// ExpiresAt is in Unix seconds, or nil for never.
	ExpiresAt *int64 `json:"expires_at"`
	Items     []struct {
		ID string `json:"cve_id"`
	} `json:"items"`
}

// SystemAllowlist returns the allowlist of the projects that do not use their own.
func (c *Client) SystemAllowlist(ctx context.Context) (Allowlist, error) {
	return Get[Allowlist](ctx, c, "/system/CVEAllowlist")
}

// Named is an object of which only the name is read.
type Named struct {
	Row
	Name string `json:"name"`
}

// Labels returns the labels of a project, or the global labels for the zero Project.
func (c *Client) Labels(ctx context.Context, p Project) ([]Named, error) {
	if p.ID == 0 {
		return List[Named](ctx, c, "/labels?scope=g&sort=id")
	}
	return List[Named](ctx, c, fmt.Sprintf("/labels?scope=p&project_id=%d&sort=id", p.ID))
}

// PreheatProviders returns the peer-to-peer networks that Harbor preheats.
func (c *Client) PreheatProviders(ctx context.Context) ([]Named, error) {
	return List[Named](ctx, c, "/p2p/preheat/instances")
}
