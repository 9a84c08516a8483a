package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/notify"
)

const endpointsPath = "notifications.endpoints"

// NotificationsConfig holds distribution's notifications section, and the settings that apply to all webhooks.
type NotificationsConfig struct {
	// Endpoints are the enabled endpoints. Their names are unique.
	Endpoints  []notify.Endpoint
	Patience   time.Duration
	references bool
}

// EgressConfig holds the IP ranges to which user-supplied URLs may or may not connect.
type EgressConfig struct{ Allow, Deny []string }

func webhookKeys(c *Config) []key {
	return []key{
		{path: endpointsPath, into: &sections{noun: "endpoints", blank: func(s string) []key { return new(endpoint).keys(s) }},
			doc: "Endpoints that receive all events, as in distribution. Each needs a name and a url."},
		{path: "notifications.events.includereferences", into: flag{&c.Notifications.references}, def: "false",
			doc: "Includes the layers and manifests that a manifest refers to in the events for these endpoints."},
		{
			path:     "notifications.retrytimeout",
			formerly: "notifications.patience",
			into:     duration{&c.Notifications.Patience, time.Second, 30 * day},
			def:      "10m",
			doc:      "How long any webhook retries a failing event before the event can be dead-lettered.",
		},
		{
			path: "egress.allow",
			into: list{&c.Egress.Allow, prefix},
			doc: "IP ranges that webhooks, remote registries, scans and the Jira job can connect to. " +
				"The most specific range in egress.allow and egress.deny applies.",
		},
		{
			path: "egress.deny",
			into: list{&c.Egress.Deny, prefix},
			doc: "IP ranges that webhooks, remote registries, scans and the Jira job cannot connect to, in addition to loopback, " +
				"link-local and the cluster's own addresses.",
		},
	}
}

// ForEgress returns the configuration of package egress, without the cluster's own addresses.
func (c *Config) ForEgress() (cfg egress.Config, err error) {
	if cfg.Allow, err = prefixes("egress.allow", c.Egress.Allow); err == nil {
		cfg.Deny, err = prefixes("egress.deny", c.Egress.Deny)
	}
	return cfg, err
}

// endpoint is an entry of notifications.endpoints while it is being parsed.
type endpoint struct {
	notify.Endpoint
	disabled bool
	ignored  []string
}

func (e *endpoint) keys(section string) []key {
	return keysBelow(section, []key{
		{
			path: "name",
			into: text{&e.Name, nil},
			doc:  "Unique name of the endpoint. Its position in the event stream is stored under this name.",
		},
		{path: "disabled", into: flag{&e.disabled}, doc: "Turns the endpoint off."},
		{path: "url", into: text{&e.URL, nil}, secret: true, doc: "URL to which events are sent."},
		{path: "headers", into: stringMap{&e.Headers}, secret: true, doc: "HTTP headers for each request, such as Authorization."},
		{path: "timeout", into: duration{&e.Timeout, time.Millisecond, day}, def: "1s", zero: true, doc: "Timeout for one request."},
		{path: "threshold", into: number{&e.Threshold, 1, 1 << 30}, def: "10", zero: true,
			doc: "Number of consecutive failures after which backoff applies."},
		{path: "backoff", into: duration{&e.Backoff, time.Millisecond, day}, def: "1s", zero: true,
			doc: "Time between retries after threshold is reached."},
		{path: "ignoredmediatypes", into: list{&e.ignored, nil}, doc: "The same as ignore.mediatypes. Both lists apply."},
		{path: "ignore.mediatypes", into: list{&e.IgnoreMediaTypes, nil}, doc: "Events for these media types are not sent."},
		{
			path: "ignore.actions",
			into: list{&e.IgnoreActions, nil},
			doc:  "Events with these actions of distribution, such as pull, are not sent.",
		},
	})
}

func (c *NotificationsConfig) read(p *parser, h HTTPConfig) {
	all := p.sectionsAt(endpointsPath)
	for i, n := range cmp.Or(all.node, scalar("")).Content {
		e, section := &endpoint{}, join(endpointsPath, strconv.Itoa(i))
		item := p.entry(section, e.keys(section), Resolve(n))
		for j, problem := range item.problems {
			if problem.Key == join(section, "headers") { // the original message could quote a secret
				item.problems[j].Text = "expected header names and values, such as Authorization: [Bearer TOKEN]"
			}
		}
		if e.disabled || (e.URL == "" && len(item.problems) == 0) { // a disabled endpoint is not validated
			continue
		}
		if err := notify.CheckTarget(e.URL, e.Headers); err != nil {
			item.problem(section, "%s", err)
		}
		if len(e.Name) > 100 || strings.ContainsFunc(e.Name, unicode.IsControl) {
			item.problem(join(section, "name"), "expected one line of at most 100 bytes")
		}
		// Distribution does not require names, but Pontoon stores each endpoint's position in the event stream by name.
		for e.Name == "" || slices.ContainsFunc(c.Endpoints, func(other notify.Endpoint) bool { return other.Name == e.Name }) {
			e.Name = fmt.Sprintf("%s-%d", cmp.Or(e.Name, "endpoint"), i)
			p.notice(item.source[section], section, "has no unique name and is called %s: set its name before you reorder the list", e.Name)
		}
		// Many receivers parse only one of the two media types, and respond with 200 to the other.
		isContentType := func(name string) bool { return strings.EqualFold(name, "Content-Type") }
		if !slices.ContainsFunc(slices.Collect(maps.Keys(e.Headers)), isContentType) {
			p.notice(item.source[section], section,
				"receives events with the media type of distribution 3, which a receiver for distribution 2 may silently ignore: "+
					"for such a receiver, add `Content-Type: [application/vnd.docker.distribution.events.v1+json]` to headers; "+
					"otherwise add it with v2")
		}
		all.merge(p, section, item)
		e.IgnoreMediaTypes, e.References = append(e.IgnoreMediaTypes, e.ignored...), c.references
		e.RelativeURLs = h.RelativeURLs && h.Host == ""
		c.Endpoints = append(c.Endpoints, e.Endpoint)
	}
}
