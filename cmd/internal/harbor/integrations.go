package harbor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs/remote"
)

// Webhook is a webhook policy of a project.
type Webhook struct {
	Row
	Name    string          `json:"name"`
	Enabled bool            `json:"enabled"`
	Events  []string        `json:"event_types"`
	Targets []WebhookTarget `json:"targets"`
}

// WebhookTarget is a receiver. Address and AuthHeader can contain secrets.
type WebhookTarget struct {
	// Type is http or slack. Format is Default or CloudEvents.
	Type       string `json:"type"`
	Format     string `json:"payload_format"`
	Address    string `json:"address"`
	AuthHeader string `json:"auth_header"`
	Insecure   bool   `json:"skip_cert_verify"`
}

// Webhooks returns the webhooks of a project.
func (c *Client) Webhooks(ctx context.Context, p Project) ([]Webhook, error) {
	return List[Webhook](ctx, c, p.path("/webhook/policies?sort=id"))
}

// Registry is a registry endpoint. The ID 0 stands for Harbor itself.
type Registry struct {
	Row
	Name       string `json:"name"`
	Type       string `json:"type"`
	URL        string `json:"url"`
	Insecure   bool   `json:"insecure"`
	Status     string `json:"status"`
	CA         string `json:"ca_certificate"`
	Credential struct {
		User string `json:"access_key"`
	} `json:"credential"`
}

// Registries returns all registry endpoints.
func (c *Client) Registries(ctx context.Context) ([]Registry, error) {
	return List[Registry](ctx, c, "/registries?sort=id")
}

// Replication is a replication rule.
type Replication struct {
	Row
	Name      string `json:"name"`
	Enabled   bool   `json:"enabled"`
	Source    Row    `json:"src_registry"`
	Target    Row    `json:"dest_registry"`
	Namespace string `json:"dest_namespace"`
	// Flatten is the number of path components that Namespace replaces. Nil or -1 means all but the last.
	Flatten *int `json:"dest_namespace_replace_count"`
	Trigger struct {
		// Type is manual, scheduled or event_based.
		Type     string `json:"type"`
		Settings struct {
			Cron string `json:"cron"`
		} `json:"trigger_settings"`
	} `json:"trigger"`
	Filters   []Filter `json:"filters"`
	Delete    bool     `json:"deletion"`
	Overwrite bool     `json:"override"`
	// Speed is in KiB per second. It is not positive if there is no limit.
	Speed int64 `json:"speed"`
}

// Filter limits a replication rule. Type is name, tag, resource or label. Value is a string, or a list of labels.
type Filter struct {
	Type       string          `json:"type"`
	Value      json.RawMessage `json:"value"`
	Decoration string          `json:"decoration"`
}

// Replications returns all replication rules.
func (c *Client) Replications(ctx context.Context) ([]Replication, error) {
	return List[Replication](ctx, c, "/replication/policies?sort=id")
}

// Remote is a registry endpoint as a remote of Pontoon.
type Remote struct {
	Name, URL string
	// User is empty for anonymous access, and for ECR, where each node uses its own AWS credentials.
	User string
	ECR  bool
}

// RemoteOf converts a registry endpoint. Its error says why that is not possible, and does not quote the address.
func RemoteOf(name, kind, address, user string) (Remote, error) {
	u, err := remote.ParseURL(address)
	if err != nil {
		return Remote{}, err
	}
	r := Remote{Name: ObjectName(name), URL: u.String(), User: user}
	switch kind {
	case "docker-hub":
		r.URL = "https://registry-1.docker.io"
	case "aws-ecr":
		if !strings.Contains(u.Host, ".dkr") {
			return Remote{}, errors.New("the URL does not name an AWS account")
		}
		r.User, r.ECR = "", true
	case "tencent-tcr", "volcengine-cr", "ali-acr", "helm-hub", "artifact-hub":
		return Remote{}, fmt.Errorf("the type %s needs the vendor's own API", kind)
	}
	return r, nil
}
