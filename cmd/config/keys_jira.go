package config

import (
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/cluster/jira"
	"github.com/pontoon-registry/pontoon/meta"
)

// JiraConfig holds the jira section, which configures issues for vulnerabilities. The job is off if URL is empty.
type JiraConfig struct {
	URL, Deployment, User, Token, TokenFile     string
	Project, IssueType, Label, Fields, Severity string
	Repositories                                []string
	PerHour                                     int64
	Interval                                    time.Duration
	HTTPProxy                                   bool
}

var jiraProjectKey = regexp.MustCompile(`^[A-Z][A-Z0-9_]{0,254}$`)

func jiraKeys(c *JiraConfig) []key {
	return []key{
		{
			path: "jira.url",
			into: text{&c.URL, nil},
			doc:  "Base URL of Jira, such as https://example.atlassian.net. If set, vulnerabilities get Jira issues.",
		},
		{
			path: "jira.deployment",
			into: text{&c.Deployment, oneOf("cloud", "datacenter")},
			def:  "cloud",
			doc:  "Kind of Jira: cloud or datacenter.",
		},
		{
			path: "jira.user",
			into: text{&c.User, nil},
			doc:  "Email address of the account in Jira Cloud. Omit it for a personal access token of Data Center.",
		},
		{path: "jira.token", into: text{&c.Token, nil}, secret: true, doc: "API token or personal access token."},
		{path: "jira.tokenfile", into: text{&c.TokenFile, nil}, file: "put the Jira token there",
			doc: "File with the token, instead of jira.token. A change needs no restart."},
		{path: "jira.httpproxy", into: flag{&c.HTTPProxy}, def: "false",
			doc: "Connects through the proxy in HTTPS_PROXY or HTTP_PROXY. The section egress applies to the proxy and to Jira."},
		{path: "jira.project", into: text{&c.Project, nil}, doc: "Key of the Jira project for new issues, such as SEC."},
		{path: "jira.issuetype", into: text{&c.IssueType, nil}, def: "Task", doc: "Name of the issue type of new issues."},
		{path: "jira.label", into: text{&c.Label, label}, def: "pontoon",
			doc: "Label of all issues, and prefix of each issue's unique label. Registries that share a Jira site need different labels."},
		{
			path: "jira.fields",
			into: text{&c.Fields, nil},
			doc:  "More fields for new issues, as a JSON object in a string. Use it for the fields that the project requires.",
		},
		{path: "jira.severity", into: text{&c.Severity, oneOf("critical", "high", "medium", "low")}, def: "critical",
			doc: "Lowest severity that gets an issue: critical, high, medium or low."},
		{
			path: "jira.repositories",
			into: list{&c.Repositories, repositoryPattern},
			doc:  "Patterns of the repositories that get issues. Default: all.",
		},
		{
			path: "jira.perhour",
			into: number{&c.PerHour, 1, meta.MaxTicketsPerHour},
			def:  "20",
			doc:  "Maximum number of new issues in an hour. Failed attempts count, except those that Jira rejects.",
		},
		{
			path: "jira.interval",
			into: duration{&c.Interval, time.Second, day},
			def:  "5m",
			doc:  "Time between two comparisons of the scan results with the issues.",
		},
	}
}

func (c *JiraConfig) check(p *parser) {
	if c.URL == "" {
		if c.Project != "" {
			p.problem("jira.project", "needs jira.url")
		}
		return
	}
	u, err := url.Parse(c.URL)
	isHTTP := err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http")
	if !isHTTP || strings.ContainsAny(c.URL, "@?#") || strings.Contains(u.Path, "/rest/api") {
		p.problem("jira.url", "expected the base URL without credentials, a query or /rest/api, such as https://example.atlassian.net")
	}
	if !jiraProjectKey.MatchString(strings.ToUpper(c.Project)) {
		p.problem("jira.project", "expected the key of a Jira project, such as SEC for the issue SEC-1")
	}
	if (strings.TrimSpace(c.Token) == "") == (c.TokenFile == "") {
		p.problem("jira.url", "needs exactly one of jira.token and jira.tokenfile")
	}
	if c.Deployment == "cloud" && c.User == "" {
		p.problem("jira.url", "needs jira.user, the email address of the token's account, or `jira.deployment: datacenter`")
	}
	fields, err := c.fields()
	if err != nil {
		p.problem("jira.fields", `expected a JSON object, such as '{"components": [{"name": "Security"}]}'`)
	}
	for _, name := range []string{"project", "issuetype", "summary", "description", "labels"} {
		if fields[name] != nil {
			p.problem("jira.fields", "cannot replace the field %s: remove it", name)
		}
	}
}

func (c *JiraConfig) fields() (all map[string]json.RawMessage, err error) {
	if c.Fields != "" {
		err = json.Unmarshal([]byte(c.Fields), &all)
	}
	return all, err
}

func (c *JiraConfig) readToken() (string, error) {
	if c.TokenFile == "" {
		return strings.TrimSpace(c.Token), nil
	}
	body, err := reread.Text(c.TokenFile)
	if err != nil {
		return "", err
	}
	token, err := reread.Secret(body)
	if err != nil {
		return "", fmt.Errorf("%s %w", c.TokenFile, err)
	}
	return strings.TrimSpace(token), nil
}

// ForJira returns the part of package jira's configuration that comes from settings.
func (c *Config) ForJira() (jira.Config, error) {
	j := &c.Jira
	severity, _ := meta.ParseSeverity(j.Severity) // the key accepts only valid names
	fields, err := j.fields()
	return jira.Config{
		URL: strings.TrimRight(j.URL, "/"), DataCenter: j.Deployment == "datacenter", User: j.User, Token: j.readToken,
		Project: strings.ToUpper(j.Project), IssueType: j.IssueType, Label: j.Label, Fields: fields,
		Severity: severity, Repositories: j.Repositories, PerHour: int(j.PerHour), Interval: j.Interval,
	}, err
}
