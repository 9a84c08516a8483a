package console

import (
	"cmp"
	"path"
	"regexp"
	"strings"

	"github.com/pontoon-registry/pontoon/api/suggest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// chartVersion matches the tags that Helm makes of versions: it writes _ for +.
var chartVersion = regexp.MustCompile(`^v?\d+\.\d+\.\d+(-[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?(_[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?$`)

// imageTools are the programs that pull images, the most common first.
func imageTools() []string { return []string{"docker", "podman", "crane", "ctr"} }

// pullCommand is one line for a POSIX shell.
type pullCommand struct {
	Tool, Line string
	// Hint is the key of a text that says what the line alone cannot do; it may be empty.
	Hint string
}

// pullable is something in this registry, as a client would name it.
type pullable struct {
	// host is the registry's, with the port if it needs one, and plain says that it speaks HTTP without TLS.
	host  string
	plain bool
	// tag is empty for a pull by digest.
	repository, tag, digest string
	kind                    adminv1.ImageKind
	// files says that its layers have names. oras pull passes over those without, and calls that a success.
	files bool
}

// commands answers one for each program that can use it.
func (p pullable) commands() (all []pullCommand) {
	if p.kind == adminv1.ImageKind_IMAGE_KIND_CHART || p.kind == adminv1.ImageKind_IMAGE_KIND_OTHER {
		return []pullCommand{p.command("")}
	}
	for _, tool := range imageTools() {
		all = append(all, p.command(tool))
	}
	return all
}

// command takes one of imageTools, which counts only for images.
func (p pullable) command(tool string) pullCommand {
	reference := p.repository + "@" + p.digest
	if p.tag != "" {
		reference = p.repository + ":" + p.tag
	}
	reference = p.host + "/" + reference
	switch {
	case p.kind == adminv1.ImageKind_IMAGE_KIND_CHART:
		return p.helm()
	case p.kind == adminv1.ImageKind_IMAGE_KIND_OTHER && p.files:
		return p.line("oras", "pull", "--plain-http", reference)
	case p.kind == adminv1.ImageKind_IMAGE_KIND_OTHER:
		return p.line("oras", "copy", "--from-plain-http", reference, "--to-oci-layout", path.Base(p.repository)+":"+cmp.Or(p.tag, "latest"))
	case tool == "podman":
		return p.line(tool, "pull", "--tls-verify=false", reference)
	case tool == "crane":
		return p.line(tool, "pull", "--insecure", reference, path.Base(p.repository)+".tar")
	case tool == "ctr":
		c := p.line(tool, "images pull", "--plain-http", reference)
		c.Hint = "look.pull.ctr_login"
		return c
	}
	c := p.line("docker", "pull", "", reference)
	if p.plain {
		c.Hint = "look.pull.docker_plain"
	}
	return c
}

// helm takes a version as a flag. It finds no tag that is not a version, so such a chart goes by its digest.
func (p pullable) helm() pullCommand {
	chart := "oci://" + p.host + "/" + p.repository
	if chartVersion.MatchString(p.tag) {
		return p.line("helm", "pull", "--plain-http", chart, "--version", strings.ReplaceAll(p.tag, "_", "+"))
	}
	c := p.line("helm", "pull", "--plain-http", chart+"@"+p.digest)
	c.Hint = "look.pull.helm_digest"
	return c
}

func (p pullable) line(tool, verb, flagForPlain string, arguments ...string) pullCommand {
	words := []string{tool, verb}
	if p.plain && flagForPlain != "" {
		words = append(words, flagForPlain)
	}
	for _, argument := range arguments {
		words = append(words, suggest.ShellWord(argument))
	}
	return pullCommand{Tool: tool, Line: strings.Join(words, " ")}
}
