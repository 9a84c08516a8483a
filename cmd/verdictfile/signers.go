package verdictfile

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cluster/signature"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxFileSize is the size limit of a file that a policy references, in bytes.
const maxFileSize = 1 << 20

// signer parses a signer. A Notation trust policy yields one signer for each statement.
func (r *reader) signer(n *yaml.Node) []*metav1.Signer {
	kinds := []string{"key", "certificate", "keyless", "notation"}
	s, name := r.entry("signers", n, append(kinds, "repositories", "except_repositories")...)
	all := []*metav1.Signer{{
		Name:         name,
		Repositories: r.Patterns(s, "repositories", policy.CheckPattern),
		Except:       r.Patterns(s, "except_repositories", policy.CheckPattern),
	}}
	switch kind := r.oneOf(n, s, kinds...); kind {
	case "key":
		all[0].Kind = &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: r.contents(s, kind)}}
	case "certificate":
		c := r.identity(kind, s[kind], "roots")
		all[0].Kind = &metav1.Signer_Certificate{Certificate: &metav1.CertificateSigner{
			Roots: r.contents(c, "roots"), Subject: r.Word(c, "subject"), SubjectPattern: r.Word(c, "subject_pattern"),
		}}
	case "keyless":
		c := r.identity(kind, s[kind], "trusted_root", "issuer")
		all[0].Kind = &metav1.Signer_Keyless{Keyless: &metav1.KeylessSigner{
			TrustedRoot:    r.contents(c, "trusted_root"),
			Issuer:         r.Word(c, "issuer"),
			Subject:        r.Word(c, "subject"),
			SubjectPattern: r.Word(c, "subject_pattern"),
		}}
	case "notation":
		c := r.Section(kind, s[kind], "trust_policy", "trust_store", "statement", "trust_stores")
		if r.oneOf(s[kind], c, "trust_policy", "trust_stores") == "trust_stores" {
			all[0].Kind = &metav1.Signer_Notation{Notation: r.inlineNotation(s[kind], c)}
			break
		}
		for _, key := range []string{"repositories", "except_repositories"} {
			if s[key] != nil {
				r.Fail(s[key].Line, key, "a notation signer takes its repositories from registryScopes: remove this key")
			}
		}
		all = r.notation(name, c)
	}
	r.signers[name] = nil
	for _, signer := range all {
		r.signers[name], r.lines[[2]string{"signers", signer.GetName()}] = append(r.signers[name], signer.GetName()), n.Line
		if r.Err() != nil { // avoid duplicate errors
			continue
		}
		if err := signature.Check(signer); err != nil {
			r.Fail(n.Line, "", "signer %.100s: %v", signer.GetName(), err)
		}
	}
	return all
}

// identity parses a mapping that must have the given keys and either subject or subject_pattern.
func (r *reader) identity(where string, n *yaml.Node, keys ...string) yamlfile.Section {
	s := r.Section(where, n, append(keys, "subject", "subject_pattern")...)
	r.requireKeys(n, s, keys...)
	r.oneOf(n, s, "subject", "subject_pattern")
	return s
}

// contents returns the concatenated contents of the files that a key names. A value in PEM format, or a JSON object, is
// used literally.
func (r *reader) contents(s yamlfile.Section, key string) string {
	var all []string
	for _, value := range r.Patterns(s, key, func(string) error { return nil }) {
		body, name, err := []byte(value), "the value", error(nil)
		if !strings.Contains(value, "-----BEGIN ") && (!strings.HasPrefix(value, "{") || !json.Valid(body)) {
			name = r.path(value)
			r.files = append(r.files, name)
			body, err = yamlfile.Read(name, nil, maxFileSize)
		}
		if unread, ok := errors.AsType[*config.Error](err); ok {
			r.Fail(s[key].Line, key, "%.300s", unread.Problems[0].Text)
			continue
		}
		text, err := signature.Text(body)
		if err != nil {
			r.Fail(s[key].Line, key, "%s %v", name, err)
		}
		// Normalize line endings. Otherwise the editor could change the signer's identity, and all images would be
		// verified again.
		all = append(all, strings.TrimSpace(strings.ReplaceAll(text, "\r\n", "\n"))+"\n")
	}
	return strings.Join(all, "")
}

func (r *reader) path(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return r.folder + string(filepath.Separator) + name // not cleaned, so that it is never "-"
}

var invalidNameChars = regexp.MustCompile(`[^a-z0-9]+`)

// inlineNotation parses a Notation signer in the form that Format writes: one statement as JSON, and its certificates.
func (r *reader) inlineNotation(n *yaml.Node, s yamlfile.Section) *metav1.NotationSigner {
	r.requireKeys(n, s, "statement")
	r.oneOf(n, s, "trust_store", "trust_stores")
	signer := &metav1.NotationSigner{Statement: r.Word(s, "statement")}
	for _, item := range r.Items(s, "trust_stores") {
		store := r.Section("trust_stores", item, "name", "certificates")
		r.requireKeys(item, store, "name", "certificates")
		signer.Stores = append(signer.Stores, &metav1.TrustStore{Name: r.Word(store, "name"), Pem: r.contents(store, "certificates")})
	}
	return signer
}

// notation returns the signers of a trustpolicy.json.
func (r *reader) notation(name string, s yamlfile.Section) []*metav1.Signer {
	text := r.contents(s, "trust_policy")
	if r.Err() != nil {
		return nil
	}
	store := cmp.Or(r.Word(s, "trust_store"), filepath.Join(filepath.Dir(r.Word(s, "trust_policy")), "truststore"))
	all, notes, err := signature.ReadNotation([]byte(text), os.DirFS(r.path(store)))
	if err != nil {
		r.Fail(s["trust_policy"].Line, "trust_policy", "%v", err)
		return nil
	}
	if s["statement"] == nil {
		r.warnings = append(r.warnings, notes...)
	} else {
		all = slices.DeleteFunc(all, func(signer *metav1.Signer) bool { return signer.GetName() != r.Word(s, "statement") })
		if len(all) == 0 {
			r.Unexpected(s["statement"], "statement", "the name of a trust policy statement that verifies signatures")
		}
	}
	for _, signer := range all {
		statement := strings.Trim(invalidNameChars.ReplaceAllString(strings.ToLower(signer.GetName()), "-"), "-")
		signer.Name = name
		if len(all) > 1 {
			signer.Name += "-" + statement
		}
	}
	return all
}

// rejectPrivateKeys searches the whole text, including comments and anchors, because the cluster stores it and shows it
// to reviewers.
func (r *reader) rejectPrivateKeys() {
	if before, _, found := bytes.Cut(r.Body, []byte("PRIVATE KEY-----")); found {
		r.Fail(1+bytes.Count(before, []byte("\n")), "", "contains a private key, which must not leave this machine: use the public key")
	}
}

// KeyID returns the hex ID by which a revocation identifies the public key or certificate in a file. The file must hold
// exactly one.
func KeyID(path string) (string, error) {
	body, err := yamlfile.Read(path, os.Stdin, maxFileSize)
	if err != nil {
		return "", err
	}
	ids, err := signature.KeyIDs(body)
	if err == nil && len(ids) != 1 {
		err = fmt.Errorf("has %d keys or certificates, expected only the one to revoke", len(ids))
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return hex.EncodeToString(ids[0]), nil
}
