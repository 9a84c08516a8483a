package objectfile

import (
	"cmp"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func parseWebhook(e *entry) []*adminv1.Object {
	keys := []string{"name", "url", "repositories", "actions", "format", "secret", "headers"}
	e.expect("webhooks", append(keys, option.WebhookNames()...)...)
	e.require("name", "url")
	name := e.word("name")
	spec := &adminv1.WebhookSpec{
		Repositories: name[:strings.Index(name, "/")+1] + policy.Everything, Actions: e.list("actions"), Format: e.word("format"),
		Url: e.webhookURL(), Secret: e.secret("secret", PlainText), Headers: e.headers(),
	}
	e.options(option.Webhook(spec))
	switch patterns := e.list("repositories"); len(patterns) { // other kinds have a list under this key
	case 0:
	case 1:
		spec.Repositories = patterns[0]
	default:
		e.Unexpected(e.keys["repositories"], "repositories", "one repository or pattern")
	}
	return one(name, &adminv1.Object{Spec: &adminv1.Object_Webhook{Webhook: spec}})
}

// webhookURL reads a URL that is a reference, or that is written inline because it contains no token.
func (e *entry) webhookURL() *adminv1.ObjectSecret {
	n := e.keys["url"]
	if n == nil || n.Kind != yaml.ScalarNode {
		return e.secret("url", PlainText)
	}
	if redact.Finds(n.Value) {
		e.Fail(n.Line, "url", "contains a secret: write %s", referenceForms)
	}
	return &adminv1.ObjectSecret{Value: new(e.word("url"))}
}

// secretHeader matches the names of headers that usually carry a secret, such as X-Gitlab-Token, but not X-Author.
var secretHeader = regexp.MustCompile(`(?i)auth($|[^o]|ori[sz])|token|secret|password|cookie|api-?key`)

// headers reads one header, or a list of them. Without a name, a reference supplies lines of the form "Name: value".
func (e *entry) headers() *adminv1.ObjectSecret {
	var lines []string
	var stored, inline bool
	items := []*yaml.Node{e.keys["headers"]}
	if items[0] == nil || items[0].Kind == yaml.SequenceNode {
		items = e.Items(e.keys, "headers")
	}
	for _, n := range items {
		s := keysOf(n)
		name := e.Word(s, "name")
		if s["value"] == nil && e.isReference("headers", n, "name") {
			stored = stored || e.file.KeepSecrets
			text := e.resolve("headers", n, PlainText)
			if name == "" {
				lines = append(lines, strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })...)
				continue
			}
			lines = append(lines, e.headerLine(n, name, text))
		} else if s["value"] != nil {
			value := e.Word(e.Section("headers", n, "name", "value"), "value")
			if secretHeader.MatchString(name) || redact.Finds(value) {
				e.Fail(n.Line, "headers", "%.80q looks like a secret: use file or env instead of value", name)
			}
			lines, inline = append(lines, e.headerLine(n, name, value)), true
		}
	}
	if stored && inline {
		e.warn("headers", "--keep-secrets keeps all stored headers of this webhook, so a changed value is not applied")
	}
	if stored { // the node stores all headers as one secret
		return &adminv1.ObjectSecret{Stored: true}
	}
	return &adminv1.ObjectSecret{Value: new(strings.Join(lines, "\n"))}
}

func (e *entry) headerLine(n *yaml.Node, name, value string) string {
	if name == "" || strings.ContainsAny(name+value, "\r\n") {
		e.Fail(n.Line, "headers", "expected a name, and a value of one line")
	}
	return name + ": " + value
}

func formatWebhook(m mapping, o *adminv1.Object) {
	spec := o.GetWebhook()
	m.word("name", o.GetName())
	m.secret("url", cmp.Or(spec.GetUrl(), &adminv1.ObjectSecret{}))
	m.word("repositories", spec.GetRepositories())
	m.list("actions", spec.GetActions())
	m.word("format", spec.GetFormat())
	m.secret("secret", spec.GetSecret())
	m.secret("headers", spec.GetHeaders())
	m.options(option.Webhook(spec))
}
