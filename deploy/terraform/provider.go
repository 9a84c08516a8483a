package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/provider/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// settings are the attributes of the provider block.
var settings = []struct{ name, doc string }{
	{"address", "The registry as `HOST[:PORT]`, as for `docker login`. Required."},
	{"username",
		"A user or robot. Without `username` and `password`, the provider uses the credentials of `docker login` or `pontoon login`."},
	{"password", "A robot secret, personal access token or password. Sensitive."},
	{"ca", "The only CA certificates to trust, in PEM. By default, the system's CAs and those in Docker's `certs.d` are trusted."},
	{"ca_file", "A file with such certificates, as an alternative to `ca`."},
	{"source", "The source that the registry records as the manager of the objects. Defaults to `terraform`."},
	{"retry_timeout", "How long to retry a call while the registry is unavailable. Defaults to `1m`."},
}

// variableOf returns the environment variable that is used if the provider block omits a setting.
func variableOf(setting string) string { return "PONTOON_" + strings.ToUpper(setting) }

var validSource = regexp.MustCompile(`^([^/]+/)?[a-z0-9][a-z0-9._-]{0,62}$`)

type pontoonProvider struct{}

func newProvider() provider.Provider { return pontoonProvider{} }

func (pontoonProvider) Metadata(_ context.Context, _ provider.MetadataRequest, res *provider.MetadataResponse) {
	res.TypeName = "pontoon"
}

func (pontoonProvider) Schema(_ context.Context, _ provider.SchemaRequest, res *provider.SchemaResponse) {
	res.Schema.Attributes = map[string]schema.Attribute{}
	for _, s := range settings {
		res.Schema.Attributes[s.name] = schema.StringAttribute{
			Optional:            true,
			Sensitive:           s.name == "password",
			MarkdownDescription: fmt.Sprintf("%s Environment: `%s`.", s.doc, variableOf(s.name)),
		}
	}
}

// Configure creates the client. If a setting depends on a resource that does not exist yet, the resources are planned without one.
func (pontoonProvider) Configure(ctx context.Context, req provider.ConfigureRequest, res *provider.ConfigureResponse) {
	if !req.Config.Raw.IsFullyKnown() {
		return
	}
	block := valuesOf(req.Config.Raw)
	config, err := readSettings(func(name string) string { return textOf(block[name]) })
	if err == nil {
		res.ResourceData, err = newClient(ctx, config)
	}
	if err != nil {
		res.Diagnostics.AddError("Invalid settings of the Pontoon provider", units.Escape(err.Error()))
	}
}

// readSettings combines the provider block with the environment.
func readSettings(block func(name string) string) (clientConfig, error) {
	get := func(name string) string { return cmp.Or(block(name), os.Getenv(variableOf(name))) }
	word := func(name string) string { return strings.TrimSpace(get(name)) }
	c := clientConfig{
		address: word("address"), username: word("username"), password: cleanLine(get("password")),
		ca: block("ca"), caFile: block("ca_file"), source: cmp.Or(word("source"), "terraform"),
	}
	if c.ca == "" && c.caFile == "" { // either attribute overrides both variables
		c.ca, c.caFile = get("ca"), get("ca_file")
	}
	retryTimeout, ok := units.ParseDuration(cmp.Or(word("retry_timeout"), "1m"))
	c.retryTimeout = time.Duration(retryTimeout)
	switch {
	case c.address == "":
		return c, missingSetting("address")
	case c.username == "" && c.password != "":
		return c, missingSetting("username")
	case c.username != "" && c.password == "":
		return c, missingSetting("password")
	case c.ca != "" && c.caFile != "":
		return c, errors.New("ca and ca_file are both set: remove one of them")
	case !validSource.MatchString(c.source):
		return c, fmt.Errorf("source: got %.80q, expected up to 63 lowercase letters, digits, dots, underscores and hyphens", c.source)
	case !ok || retryTimeout < 0:
		return c, fmt.Errorf("retry_timeout: got %.80q, expected a duration such as 90s", word("retry_timeout"))
	}
	return c, nil
}

func missingSetting(name string) error {
	return fmt.Errorf("%s is missing: set it in the provider block, or set %s", name, variableOf(name))
}

func (pontoonProvider) Resources(context.Context) (all []func() resource.Resource) {
	run := newRunState()
	for _, k := range kinds {
		all = append(all, func() resource.Resource { return &objectResource{kind: k, run: run} })
	}
	return all
}

func (pontoonProvider) DataSources(context.Context) []func() datasource.DataSource { return nil }
