package verdictfile

import (
	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Entries parses the entries of one policy one at a time, for a policy that is spread over several files. Its methods
// record problems in r. Signers must be parsed first. A rule may also name a signer that was not parsed.
type Entries struct {
	// Project is empty for the registry-wide policy.
	Project string
	// signers is reader.signers.
	signers map[string][]string
}

func (e *Entries) reader(r *yamlfile.Reader) *reader {
	if e.signers == nil {
		e.signers = map[string][]string{}
	}
	return &reader{Reader: r, project: e.Project, lines: map[[2]string]int{}, signers: e.signers, partial: true}
}

// Signers parses an entry of the section signers. Its paths are relative to folder. It also returns the paths of the files
// that it read.
func (e *Entries) Signers(r *yamlfile.Reader, folder string, n *yaml.Node) (signers []*metav1.Signer, files, warnings []string) {
	part := e.reader(r)
	part.folder = folder
	signers = part.signer(n)
	return signers, part.files, part.warnings
}

// Requirement parses an entry of the section signature_policies.
func (e *Entries) Requirement(r *yamlfile.Reader, n *yaml.Node) *metav1.Requirement {
	return e.reader(r).requirement(n)
}

// Gate parses an entry of the section vulnerability_policies.
func (e *Entries) Gate(r *yamlfile.Reader, n *yaml.Node) *metav1.Gate { return e.reader(r).gate(n) }

// FormatSigner returns an entry of the section signers. It refers to no other file.
func FormatSigner(s *metav1.Signer) *yaml.Node { return formatEntry(s, formatSigner) }

// FormatRequirement returns an entry of the section signature_policies.
func FormatRequirement(r *metav1.Requirement) *yaml.Node { return formatEntry(r, formatRequirement) }

// FormatGate returns an entry of the section vulnerability_policies.
func FormatGate(g *metav1.Gate) *yaml.Node { return formatEntry(g, formatGate) }
