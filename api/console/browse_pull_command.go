package console

import (
	"cmp"
	"path"
	"regexp"
	"strings"

	"github.com/pontoon-registry/pontoon/api/suggest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// chartVersion matches the tags that Helm derives from chart versions, with _ in place of +.
var chartVersion = regexp.MustCompile(`^v?\d+\.\d+\.\d+(-[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?(_[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?$`)

// imageTools returns the clients that pull images, most common first.
func imageTools() []string { return []string{"docker", "podman", "crane", "ctr"} }

// pullCommand is a command line for a POSIX shell.
type pullCommand struct {
	Tool, Line string
	// Hint is the optional translation key of a note about additional steps.
	Hint string
}

// pullable identifies an image or artifact as clients refer to it.
type pullable struct {
	// host is the registry's host, with a port if needed. plain is true for HTTP without TLS.
	host  string
	plain bool
	// tag is empty for a pull by digest.
	repository, tag, digest string
	kind                    adminv1.ImageKind
	// files is true if the layers have file names. oras pull silently skips layers without one.
	files bool
}

// commands returns a pull command for each suitable client.
func (p pullable) commands() (all []pullCommand) {
	switch p.kind {
	case adminv1.ImageKind_IMAGE_KIND_CHART, adminv1.ImageKind_IMAGE_KIND_MODEL, adminv1.ImageKind_IMAGE_KIND_OTHER:
		return []pullCommand{p.command("")}
	}
	for _, tool := range imageTools() {
		all = append(all, p.command(tool))
	}
	return all
}

// command returns the pull command. tool is one of imageTools, and applies only to images.
func (p pullable) command(tool string) pullCommand {
	reference := p.repository + "@" + p.digest
	if p.tag != "" {
		reference = p.repository + ":" + p.tag
	}
	reference = p.host + "/" + reference
	switch {
	case p.kind == adminv1.ImageKind_IMAGE_KIND_CHART:
		return p.helm()
	case p.kind == adminv1.ImageKind_IMAGE_KIND_MODEL && p.tag != "": // cmd/pull.go of https://github.com/modelpack/modctl
		return p.line("modctl", "pull", "--plain-http", reference)
	case p.kind == adminv1.ImageKind_IMAGE_KIND_OTHER && p.files:
		return p.line("oras", "pull", "--plain-http", reference)
	case p.kind == adminv1.ImageKind_IMAGE_KIND_OTHER, p.kind == adminv1.ImageKind_IMAGE_KIND_MODEL:
		layout := path.Base(p.repository) + ":" + cmp.Or(p.tag, "latest")
		return p.line("oras", "copy", "--from-plain-http", reference, "--to-oci-layout", layout)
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

// helm returns the Helm command. Helm finds only tags that are versions, so other charts are pulled by digest.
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
