package signature

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/notaryproject/notation-go/verifier/trustpolicy"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ReadNotation converts each statement of a trustpolicy.json to a signer with the same name. store is notation's
// truststore directory. The host of a scope is ignored, because a registry has many names. Statements that would accept
// any image are skipped, each with a note for the operator.
func ReadNotation(trustPolicy []byte, store fs.FS) (signers []*metav1.Signer, notes []string, err error) {
	text, err := readJSON(trustPolicy)
	if err != nil {
		return nil, nil, err
	}
	var policy trustpolicy.Document
	if err := json.Unmarshal([]byte(text), &policy); err != nil {
		return nil, nil, fmt.Errorf("is not a valid trustpolicy.json: %w", err)
	}
	if err := policy.Validate(); err != nil {
		return nil, nil, err
	}
	var named []string
	for _, statement := range policy.TrustPolicies {
		for _, repository := range repositoriesOf(statement) {
			if slices.Contains(named, repository) {
				return nil, nil, fmt.Errorf("statement %q has %s, as does another statement, and host names are ignored: "+
					"remove the scope that belongs to another registry", statement.Name, repository)
			}
			named = append(named, repository)
		}
	}
	for _, statement := range policy.TrustPolicies {
		if err := checkAuthentic(statement); err != nil {
			notes = append(notes, err.Error())
			continue
		}
		s, err := signerOf(statement, store)
		if err != nil {
			return nil, nil, err
		}
		if len(s.GetRepositories()) == 0 { // The scope "*" applies only where no other statement does.
			s.Except = slices.Sorted(slices.Values(named))
		}
		signers = append(signers, s)
	}
	if len(signers) == 0 {
		return nil, nil, errors.New(strings.Join(notes, "; "))
	}
	return signers, notes, nil
}

func repositoriesOf(s trustpolicy.TrustPolicy) (all []string) {
	for _, scope := range s.RegistryScopes {
		if _, repository, ok := strings.Cut(scope, "/"); ok {
			all = append(all, repository)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func signerOf(statement trustpolicy.TrustPolicy, store fs.FS) (*metav1.Signer, error) {
	repositories := repositoriesOf(statement)
	statement.RegistryScopes = []string{"*"} // A change of scope must not change the signer's ID, which would invalidate stored results.
	text, err := json.Marshal(statement)
	if err != nil {
		return nil, fmt.Errorf("write statement %q: %w", statement.Name, err)
	}
	n := &metav1.NotationSigner{Statement: string(text)}
	for _, name := range statement.TrustStores {
		pem, err := readStore(store, path.Join("x509", strings.Replace(name, ":", "/", 1)))
		if err != nil {
			return nil, fmt.Errorf("trust store %q: %w", name, err)
		}
		n.Stores = append(n.Stores, &metav1.TrustStore{Name: name, Pem: pem})
	}
	s := &metav1.Signer{Name: statement.Name, Repositories: repositories, Kind: &metav1.Signer_Notation{Notation: n}}
	return s, Check(s)
}

// readStore returns the certificates in a folder as PEM. It skips names that begin with a dot, which file managers and
// Kubernetes create.
func readStore(store fs.FS, folder string) (string, error) {
	entries, err := fs.ReadDir(store, folder)
	if err != nil {
		return "", fmt.Errorf("expected its certificates in %s of the folder truststore: %w", folder, err)
	}
	var all strings.Builder
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), ".") {
			continue
		}
		name := path.Join(folder, entry.Name())
		file, err := store.Open(name)
		if err != nil {
			return "", err
		}
		body, err := io.ReadAll(io.LimitReader(file, maxFile+1))
		if err := errors.Join(err, file.Close()); err != nil {
			return "", err
		}
		certificates, err := readCertificates(string(body))
		if err != nil {
			return "", fmt.Errorf("%s: %w", name, err)
		}
		for _, c := range certificates {
			all.WriteString(writePEM(pemCertificate, c.Raw))
		}
	}
	return all.String(), nil
}
